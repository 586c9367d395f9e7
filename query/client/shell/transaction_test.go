package shell

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sqlShell returns a shell in the language sql with CSV output. Its command \cut ends the SQL session's connection.
func sqlShell(db *nodetest.Cluster, o Options) (s *shell, stdout, stderr *strings.Builder) {
	stdout, stderr = &strings.Builder{}, &strings.Builder{}
	o.Hosts, o.Stdout, o.Stderr, o.Language, o.Format, o.NoColor = db.Hosts(), stdout, stderr, languageSQL, "csv", true
	o.Commands = []Command{
		{Name: `\cut`, Run: func(context.Context, io.Writer, []string) error { return s.sql.conn.Close() }},
		{Name: `\await`, Run: func(context.Context, io.Writer, []string) error { <-s.sql.conn.Done(); return nil }},
	}
	s = newShell(o)
	return s, stdout, stderr
}

func TestSQLScripts(t *testing.T) {
	db := nodetest.Start(t)
	onNode(t, db, Options{Language: languageSQL, Execute: "CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY, v text)"})
	for _, c := range []struct {
		script, stdout, stderr string // stdout has spaces for line ends; stderr is a part
		keys                   string // in the table afterwards
		exit                   int
	}{
		{script: `INSERT INTO t VALUES (1, E'a\';'), (2, $x$;$$$x$) RETURNING v`, stdout: "v a'; ;$$", keys: "1 2"},
		{script: "WITH n AS (SELECT 3 AS k) INSERT INTO t SELECT k, 'x' FROM n; DELETE FROM t WHERE v = 'y'", keys: "3"},
		{script: "INSERT INTO t (k) VALUES (1); INSERT INTO t (k) VALUES (1)", stderr: "(SQLSTATE 23505)", keys: "1", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1); SELECT count(*) FROM t; ROLLBACK", stdout: "count 1"},
		{script: "BEGIN; INSERT INTO t VALUES (1); SAVEPOINT a; INSERT INTO t VALUES (2); SELECT 1/0; ROLLBACK TO a; END",
			stderr: "22012", keys: "1", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1); SELECT nope; COMMIT", stderr: "COMMIT has rolled it back", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1)", stderr: "the shell has ended before COMMIT", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1);\n\\cut\nINSERT INTO t VALUES (2); COMMIT AND CHAIN; INSERT INTO t VALUES (3); " +
			"COMMIT; INSERT INTO t VALUES (4)", stderr: "its connection has ended", keys: "4", exit: ExitFailed},
		{script: "PREPARE p AS SELECT 1; SET idle_in_transaction_session_timeout = 1; BEGIN;\n\\await\nINSERT INTO t VALUES (1); ROLLBACK",
			stderr: "its prepared statements and cursors are gone", exit: ExitFailed},
		{script: "SET search_path = system, s; SET a.b = 'it''s'; BEGIN; SET a.b = 'no'; ROLLBACK;\n\\cut\n" +
			"INSERT INTO t VALUES (1, current_setting('a.b')) RETURNING v", stdout: "v it's", keys: "1"},
		{script: "SELECT pg_advisory_lock(1);\n\\cut\nINSERT INTO t VALUES (1); INSERT INTO t VALUES (2)",
			stdout: "*", stderr: "the script ends here", exit: ExitFailed},
		{script: "CREATE TEMP TABLE t (k int);\n\\cut\nINSERT INTO t VALUES (1)", stderr: "the script ends here", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1); INSERT INTO t VALUES (2, '" + strings.Repeat("x", 17<<20) + "'); COMMIT",
			stderr: "nothing was committed", exit: ExitFailed},
		{script: "\\language auto\nBEGIN; INSERT INTO t (k) VALUES (1); COMMIT", keys: "1"},
		{script: "\\language auto\nBEGIN BTACH INSERT INTO t (k) VALUES (1); INSERT INTO t (k) VALUES (2); APPLY BATCH; " +
			"INSERT INTO t (k) VALUES (3)", stderr: "not run", keys: "3", exit: ExitFailed},
		{script: "\\language auto\nINSERT INTO t (k) VALUES (1), (2)", stdout: "rows 2", keys: "1 2"},
		{script: "\\language auto\nINSERT INTO t (k, v) VALUES (1, tea)", stderr: `at "tea" (syntax error`, exit: ExitFailed},
		{script: "BEGIN;\n\\language auto\nINSERT INTO t VALUES (1); ROLLBACK", stderr: "cannot change the language", exit: ExitFailed},
		{script: "BEGIN; COPY t FROM STDIN; ROLLBACK", stderr: "COPY cannot be part of a transaction", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1); COPY t FROM 'f'; COMMIT", stderr: "nothing was committed", exit: ExitFailed},
		{script: "BEGIN; INSERT INTO t VALUES (1); SOURCE 'none'; COMMIT", stderr: "nothing was committed", exit: ExitFailed},
		{script: "COPY t (k, v) FROM stdin;\n1\tx; INSERT INTO t VALUES (2);\n3\tit's\n\\.\nINSERT INTO t VALUES (4)",
			stderr: "pg_dump --inserts", keys: "4", exit: ExitFailed},
		{script: "SELECT 1,\n  2 +;", stderr: "line 2:5: ", exit: ExitFailed},
		{script: "SET TIME ZONE 'Asia/Tokyo'; SHOW timezone; SELECT '2026-01-01'::date::timestamptz AS at",
			stdout: "TimeZone Asia/Tokyo at 2025-12-31 15:00:00.000000+0000"},
		{script: "CONSISTENCY ALL\nBEGIN; SET LOCAL consistency = 'quorum'; SHOW consistency; COMMIT; SHOW consistency",
			stdout: "consistency QUORUM consistency ALL"},
		{script: "SHOW consistency; BEGIN; COMMIT; SHOW consistency", stdout: "consistency LOCAL_QUORUM consistency LOCAL_QUORUM"},
		{script: "SET search_path = system;\n\\language auto\nSELECT key FROM local", stdout: "key local"},
		{script: "PREPARE p (int) AS INSERT INTO t VALUES ($1); EXECUTE p (7)", keys: "7"},
		{script: "PAGING 2\nINSERT INTO t SELECT * FROM generate_series(1, 5); SELECT k FROM t ORDER BY k; " +
			"BEGIN; DECLARE c CURSOR FOR SELECT k FROM t ORDER BY k; FETCH 1 c; FETCH ALL c; COMMIT",
			stdout: "k 1 2 3 4 5 k 1 k 2 3 4 5", keys: "1 2 3 4 5"},
		{script: "BEGIN BATCH INSERT INTO t (k) VALUES (1); APPLY BATCH; INSERT INTO t (k) VALUES (2) IF NOT EXISTS",
			stdout: "[applied] True", keys: "1 2"},
		{script: "TRACING ON\nINSERT INTO t VALUES (1), (2)", stdout: "*", keys: "1 2"},
	} {
		s, stdout, stderr := sqlShell(db, Options{Execute: c.script, Keyspace: "s", ContinueOnError: true})
		exit, got := s.run(t.Context()), strings.Join(strings.Fields(stdout.String()), " ")
		if exit != c.exit || got != c.stdout && c.stdout != "*" || !strings.Contains(stderr.String(), c.stderr) {
			t.Errorf("%.200s\nexit %d, stdout %q, stderr %.600s", c.script, exit, got, stderr)
		}
		left := onNode(t, db, Options{Language: languageSQL, Format: "csv", Execute: "DELETE FROM s.t RETURNING k"})
		keys := strings.Fields(strings.TrimPrefix(left, "k"))
		if slices.Sort(keys); strings.Join(keys, " ") != c.keys {
			t.Errorf("%.200s\nhas left the keys %v, want %s", c.script, keys, c.keys)
		}
	}
}

func TestPromptShowsTheTransaction(t *testing.T) {
	s, _, stderr := sqlShell(nodetest.Start(t), Options{StdinTerminal: true, StdoutTerminal: true})
	y := &typist{inputs: []any{"BEGIN;", "SELECT 1/0;", "ROLLBACK;", "BEGIN;", `\cut`, "ROLLBACK;",
		"BEGIN;", `\d missing`, "COPY t FROM 'f';", "ROLLBACK;", "BEGIN;"}}
	s.read, s.size = y, func() (int, int) { return 80, 24 }
	s.run(t.Context())
	const open, failed = ", in transaction", ", failed transaction"
	for i, state := range []string{"", open, failed, "", open, failed, "", open, open, failed, "", open} {
		if want := "nodedb (sql" + state + ")> |"; !strings.HasPrefix(y.prompts[i], want) {
			t.Errorf("prompt %d is %q, want %q", i, y.prompts[i], want)
		}
	}
	if !strings.Contains(stderr.String(), "the shell has ended before COMMIT") {
		t.Error(stderr)
	}
}

func TestOnlyTheLastPageCountsRows(t *testing.T) {
	s, _, _ := sqlShell(nodetest.Start(t), Options{Execute: "CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY);\n\\page"})
	var tags []string
	s.o.Commands = []Command{{Name: `\page`, Run: func(ctx context.Context, _ io.Writer, _ []string) error {
		p := s.params()
		p.PageSize = 2
		for range 2 {
			res, err := s.page(ctx, "INSERT INTO s.t VALUES (1), (2), (3) RETURNING k", p)
			if err != nil {
				return err
			}
			tags, p.PageState = append(tags, string(res.Payload[wire.PayloadTag])), res.PageState
		}
		return nil
	}}}
	if s.run(t.Context()); !slices.Equal(tags, []string{"", "INSERT 0 3"}) {
		t.Errorf("the tags are %q", tags)
	}
}

// lossy is a connection that ends instead of delivering the answer to one statement.
type lossy struct {
	session
	statement string
}

func (l lossy) Query(ctx context.Context, text string, p *wire.Params) (*wire.Result, error) {
	res, err := l.session.Query(ctx, text, p)
	if text == l.statement {
		_ = l.Close()
		return nil, io.ErrUnexpectedEOF
	}
	return res, err
}

func TestAnAnswerIsLost(t *testing.T) {
	db := nodetest.Start(t)
	onNode(t, db, Options{Language: languageSQL, Execute: "CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY)"})
	for _, c := range []struct{ statement, message, left string }{
		{"BEGIN", "not run", "k"},
		{"SELECT 1", "The transaction is rolled back", "k"},
		{"COMMIT", "unknown whether the transaction has committed", "k 1"},
	} {
		s, _, stderr := sqlShell(db, Options{Execute: "BEGIN; SELECT 1; INSERT INTO s.t VALUES (1); COMMIT", ContinueOnError: true})
		s.dial = func(ctx context.Context, addr string, sqlSession bool) (session, error) {
			conn, err := s.dialWire(ctx, addr, sqlSession)
			return lossy{conn, c.statement}, err
		}
		exit := s.run(t.Context())
		left := strings.Fields(onNode(t, db, Options{Format: "csv", Execute: "SELECT k FROM s.t"}))
		if exit != ExitFailed || !strings.Contains(stderr.String(), c.message) || strings.Join(left, " ") != c.left {
			t.Errorf("%s: exit %d, rows %v, stderr %s", c.statement, exit, left, stderr)
		}
	}
}

func TestKindsAreShown(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.t (k int PRIMARY KEY) WITH ordered = true AND transactional_mode = 'full' AND comment = 'x'`)
	const kind, options = "ordered, transactional", "ordered = true AND transactional_mode = 'full'"
	for script, want := range map[string]string{
		`\dt ks`:  fmt.Sprintf("ks,t,table,%q,%s\r\n", kind, options),
		`\d ks.t`: fmt.Sprintf(";\n\n-- Kind: %s\n-- Options: %s\n\n", kind, options),
	} {
		if got := onNode(t, db, Options{Execute: script, Format: "csv"}); !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
	s, stdout, _ := sqlShell(db, Options{StdinTerminal: true, StdoutTerminal: true})
	s.o.Format, s.read, s.size = "table", &typist{inputs: []any{`\d`}}, func() (int, int) { return 80, 24 }
	if s.run(t.Context()); !strings.Contains(stdout.String(), "…\n") {
		t.Errorf("the options are not cut to the terminal's width: %s", stdout)
	}
	for _, trait := range schema.Traits() {
		if purpose, ways := trait.Help(); purpose == "" || len(ways) == 0 || strings.HasSuffix(ways[0], "= ") {
			t.Errorf("HELP KINDS says %q and %q of %s", purpose, ways, trait)
		}
	}
}
