package reference

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// unsupportedSchema has the objects that the statements of testdata/unsupported.txt refer to.
var unsupportedSchema = []string{
	"CREATE TABLE t (k int PRIMARY KEY, s text, a int[])",
	"CREATE TABLE plain (k int PRIMARY KEY) WITH (transactional_mode = off)",
	"INSERT INTO plain VALUES (1)",
	"CREATE VIEW v AS SELECT k FROM t",
	"CREATE VIEW joined AS SELECT k FROM t JOIN t u USING (k)",
}

// The manual's table "Not supported" must list exactly the features of testdata/unsupported.txt, and a node must refuse
// each of them. In that file, "# AREA" starts a row of the table. Each feature is a paragraph of three lines: its name
// in the manual, a statement that uses it, and the SQLSTATE with the beginning of the error message.
func TestUnsupportedFeaturesAreRefused(t *testing.T) {
	run := startDatabase(t)
	for _, statement := range unsupportedSchema {
		if err := run(statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	table := newPage("| area | refused |\n|---|---|\n")
	for _, area := range strings.Split("\n"+readText(t, "testdata/unsupported.txt"), "\n# ")[1:] {
		paragraphs := strings.Split(strings.TrimSpace(area), "\n\n")
		var names []string
		for _, feature := range paragraphs[1:] {
			lines := strings.Split(feature, "\n")
			if len(lines) != 3 {
				t.Fatalf("this feature does not have three lines:\n%s", feature)
			}
			name, statement, want := lines[0], lines[1], lines[2]
			names = append(names, name)
			err := run(statement)
			if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.HasPrefix(e.Code+" "+e.Message, want) {
				t.Errorf("%s: got %v, want %s", statement, err, want)
			}
			if err := run("ROLLBACK"); err != nil {
				t.Fatal(err)
			}
		}
		table.row(paragraphs[0], strings.Join(names, ", "))
	}
	if !strings.Contains(readText(t, "../../../docs/reference/postgresql-differences.md"), table.String()+"\n") {
		t.Errorf("postgresql-differences.md should have this table under \"Not supported\":\n%s", table)
	}
}

// startDatabase starts a node, and returns a function that runs statements in a PostgreSQL session of a new database.
func startDatabase(t *testing.T) func(statements string) error {
	port := strconv.Itoa(loopback.Ports())
	cluster := nodetest.Start(t, nodetest.Setting("postgres_port", port))
	cluster.Exec("CREATE DATABASE app")
	host, _, err := net.SplitHostPort(cluster.Hosts()[0])
	if err != nil {
		t.Fatal(err)
	}
	conn, err := pgconn.Connect(t.Context(), "sslmode=disable user=postgres dbname=app host="+host+" port="+port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return func(statements string) error {
		_, err := conn.Exec(t.Context(), statements).ReadAll()
		return err
	}
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}
