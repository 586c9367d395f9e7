package integration

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// freshDatabase creates a database on the node, or on the PostgreSQL of -record, and returns its connection string.
func freshDatabase(t *testing.T, name string) string {
	server := "user=postgres sslmode=disable host=" + *record
	if *record == "" {
		open(t)
		server += address + " port=15432"
	}
	run := runnerOf(t, server+" dbname=postgres")
	run("DROP DATABASE IF EXISTS " + name + " WITH (FORCE)")
	run("CREATE DATABASE " + name)
	return server + " dbname=" + name
}

// runnerOf connects, and returns a function that gives the last result of some statements.
func runnerOf(t *testing.T, server string) func(string) *pgconn.Result {
	c := eval.Must(pgconn.Connect(t.Context(), server))
	t.Cleanup(func() { eval.Check(c.Conn().Close()) })
	return func(text string) *pgconn.Result {
		results, err := c.Exec(t.Context(), text).ReadAll()
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return results[len(results)-1]
	}
}

// With -record, this test checks its expectations against PostgreSQL.
func TestCallsAndLocksAreCountedAsInPostgreSQL(t *testing.T) {
	testscale.Require(t, testscale.CI)
	server := freshDatabase(t, "counted")
	run, other := runnerOf(t, server), runnerOf(t, server)
	run(`CREATE TABLE t (id int PRIMARY KEY, g int, v int); CREATE TABLE a (id int PRIMARY KEY, g int, v int);
		INSERT INTO t SELECT n, n % 2, n FROM generate_series(1, 6) n; INSERT INTO a SELECT * FROM t WHERE id <= 4;
		CREATE SEQUENCE s; CREATE VIEW numbered AS SELECT id, nextval('s') x FROM t`)
	if *record != "" { // some plans of PostgreSQL would share the results of a volatile LATERAL subquery
		run("ANALYZE; SET enable_memoize = off")
	}
	call := regexp.MustCompile(`\bN\b`)
	for line := range strings.Lines(string(eval.Must(os.ReadFile("testdata/pgwire/counted.list")))) {
		want, statement, ok := strings.Cut(strings.TrimSpace(line), " | ")
		if !ok {
			continue
		}
		run("BEGIN; SELECT setval('s', 1, false)")
		rows, locked := run(call.ReplaceAllString(statement, "nextval('s')")).CommandTag.RowsAffected(), 0
		if strings.Contains(statement, "FOR UPDATE") {
			free := func(table string) int { return len(other("SELECT id FROM " + table + " FOR UPDATE SKIP LOCKED").Rows) }
			locked = 10 - free("t") - free("a")
		}
		if got := fmt.Sprintf("%d %s %d", rows, run("SELECT nextval('s') - 1").Rows[0][0], locked); got != want {
			t.Errorf("%s: got %s rows, calls and locks, want %s", statement, got, want)
		}
		run("ROLLBACK")
	}
}

func TestWritesChangeTheRowsThatPostgreSQLChanges(t *testing.T) {
	replay(t, "testdata/pgwire/written_rows.txt", freshDatabase(t, "written"))
}

func TestResultThatIsTooLargeReportsItsCommit(t *testing.T) {
	cfg := config.Default()
	cfg.RequestMemoryLimit = 16 << 20
	startPostgreSQL(t, cfg)
	c := eval.Must(connectPostgreSQL(t, ""))
	says(t, c, "CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY)", "CREATE TABLE")
	for _, begin := range []string{"BEGIN; ", ""} {
		_, err := c.Exec(t.Context(), begin+"INSERT INTO s.t VALUES (1) RETURNING repeat('x', 4000000)")
		says(t, c, "ROLLBACK", "ROLLBACK")
		rows := eval.Must(c.Exec(t.Context(), "SELECT k FROM s.t")).RowsAffected()
		if err == nil || strings.Contains(err.Error(), "was committed") != (rows == 1) {
			t.Errorf("%sINSERT left %d rows, and reported %v", begin, rows, err)
		}
	}
}
