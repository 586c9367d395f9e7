package shell

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// typeInto types lines into a new shell with the language auto and CSV output, and answers its questions. The command
// \cut ends the SQL session's connection.
func typeInto(t *testing.T, db *nodetest.Cluster, answers []bool, lines ...string) (y *typist, stdout, stderr string) {
	t.Helper()
	s, out, errs := sqlShell(db, Options{StdinTerminal: true, StdoutTerminal: true})
	y = &typist{answers: answers}
	for _, line := range lines {
		y.inputs = append(y.inputs, line)
	}
	s.o.Language, s.read, s.size = languageAuto, y, func() (int, int) { return 200, 50 }
	if s.run(t.Context()); len(y.answers) > 0 {
		t.Errorf("%q: a question was not asked: %s", lines, errs)
	}
	return y, out.String(), errs.String()
}

// sortedRows returns the rows of a query, with spaces between them.
func sortedRows(t *testing.T, db *nodetest.Cluster, query string) string {
	t.Helper()
	rows := strings.Fields(onNode(t, db, Options{Format: "csv", Execute: query}))[1:]
	slices.Sort(rows)
	return strings.Join(rows, " ")
}

func TestNoTypedWriteTakesEffectBeforeCommit(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks")
	for i, kind := range []string{"", "WITH transactional_mode = 'full'", "WITH ordered = true", "WITH memory = true", "WITH cdc = true"} {
		table := fmt.Sprint("ks.t", i)
		db.Exec(fmt.Sprintf("CREATE TABLE %s (k int PRIMARY KEY, v int) %s; INSERT INTO %[1]s (k) VALUES (1)", table, kind))
		for _, c := range []struct{ lines, keys string }{
			{"BEGIN;|DELETE FROM # WHERE k = 1;|ROLLBACK;", "1"},
			{"START TRANSACTION;|INSERT INTO # VALUES (2), (3);|TRUNCATE #;", "1"},
			{"BEGIN IMMEDIATE;|DELETE FROM # WHERE k = 1;|COMMIT;", "1"},
			{"BEGIN;|SELECT nope FROM #;|DELETE FROM # WHERE k = 1;|COMMIT;", "1"},
			{"SELECT nope FROM #; BEGIN;|DELETE FROM # WHERE k = 1;|ROLLBACK;", "1"},
			{`BEGIN;|\cut|DELETE FROM # WHERE k = 1;|COMMIT;`, "1"},
			{`BEGIN;|\language sql|COMMIT AND CHAIN;|BEGIN BATCH DELETE FROM # WHERE k = 1; APPLY BATCH;|ROLLBACK;`, "1"},
			{"BEGIN;|INSERT INTO # VALUES (2), (3);|DELETE FROM # WHERE k = 1;|COMMIT;|INSERT INTO # (k) VALUES (4);", "2 3 4"},
		} {
			_, _, stderr := typeInto(t, db, nil, strings.Split(strings.ReplaceAll(c.lines, "#", table), "|")...)
			if got := sortedRows(t, db, "SELECT k FROM "+table); got != c.keys {
				t.Errorf("%s %s has left %q, want %q: %s", kind, c.lines, got, c.keys, stderr)
			}
		}
	}
	db.Exec("CREATE TABLE ks.c (k int PRIMARY KEY, n counter)")
	y, _, _ := typeInto(t, db, nil, "BEGIN;", "UPDATE ks.c SET n = n + 1 WHERE k = 1;", "ROLLBACK;")
	want := []string{"nodedb> ", "nodedb (in transaction)> ", "nodedb (failed transaction)> ", "nodedb> "}
	if !slices.EqualFunc(y.prompts, want, strings.HasPrefix) || sortedRows(t, db, "SELECT k FROM ks.c") != "" {
		t.Errorf("the counter was written, or the prompts are wrong: %q", y.prompts)
	}
}

func TestBeginFailsWithoutSQL(t *testing.T) {
	db := nodetest.Start(t, nodetest.Setting("sql_enabled", "false"))
	db.Exec("CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY)")
	_, _, stderr := typeInto(t, db, nil, "BEGIN;", "INSERT INTO ks.t (k) VALUES (1);", "ROLLBACK;", "INSERT INTO ks.t (k) VALUES (2);")
	if got := sortedRows(t, db, "SELECT k FROM ks.t"); got != "2" || !strings.Contains(stderr, "skipped until ROLLBACK") {
		t.Errorf("the keys are %q: %s", got, stderr)
	}
}

func TestTerminalAsksBeforeAChangeWithoutAKey(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, v int)")
	inFolder(t, map[string]string{"all.sql": "DELETE FROM ks.t;"})
	for _, c := range []struct {
		lines   string
		answers []bool
		rows    string
	}{
		{"DELETE FROM ks.t; DELETE FROM ks.t WHERE k = 1;", []bool{false}, "1,1 2,2"},
		{"DELETE FROM ks.t WHERE v = 1;|DELETE FROM ks.t;", []bool{true, false}, "2,2"},
		{"UPDATE ks.t SET v = v + 4 WHERE k = 1;", nil, "1,5 2,2"},
		{`\i all.sql`, nil, "1,1 2,2"},
		{"BEGIN;|DELETE FROM ks.t;|ROLLBACK;", []bool{true}, "1,1 2,2"},
		{"BEGIN;|DELETE FROM ks.t;|DELETE FROM ks.t;|DELETE FROM ks.t;|COMMIT;", []bool{true, false}, "1,1 2,2"},
		{"BEGIN;|DELETE FROM ks.t;|SAVEPOINT a;|DELETE FROM ks.t;|ROLLBACK TO a;|COMMIT;", []bool{true, false}, ""},
		{"INSERT INTO ks.t (k, v) SELECT k, 7 FROM ks.t;", []bool{false}, "1,1 2,2"},
		{"USE ks;|WITH a AS (SELECT k FROM t) INSERT INTO ks.t (k, v) SELECT k, 7 FROM a;", []bool{true}, "1,7 2,7"},
		{"INSERT INTO ks.t SELECT * FROM ks.t ON CONFLICT (k) DO UPDATE SET v = 7;", []bool{false}, "1,1 2,2"},
		{"INSERT INTO ks.t SELECT * FROM ks.t ON CONFLICT DO NOTHING; INSERT INTO ks.t (k, v) SELECT 1, 7;", nil, "1,7 2,2"},
		{`\language sql|DELETE FROM ks.t;|UPDATE ks.t SET v = 0;|DELETE FROM ks.t WHERE k < 2;`, []bool{false, true}, "2,0"},
		{`\language sql|WITH d AS (DELETE FROM ks.t RETURNING k) SELECT * FROM d;`, []bool{false}, "1,1 2,2"},
		{`\language sql|BEGIN;|DELETE FROM ks.t WHERE k = 1;|UPDATE ks.t SET v = 0;|COMMIT;`, []bool{false}, "1,1 2,2"},
		{`\language sql|\i all.sql`, nil, ""},
		{"BEGIN;|RESET ALL;|COMMIT AND CHAIN;|DELETE FROM ks.t;|COMMIT;", []bool{false}, "1,1 2,2"},
	} {
		onNode(t, db, Options{Execute: "INSERT INTO ks.t VALUES (1, 1), (2, 2)"})
		_, _, stderr := typeInto(t, db, c.answers, strings.Split(c.lines, "|")...)
		if got := sortedRows(t, db, "SELECT k, v FROM ks.t"); got != c.rows {
			t.Errorf("%s has left %q, want %q: %s", c.lines, got, c.rows, stderr)
		}
	}
	for _, script := range []string{"DELETE FROM ks.t", "BEGIN; INSERT INTO ks.t VALUES (3, 3); DELETE FROM ks.t; COMMIT"} {
		exit := Run(t.Context(), Options{Hosts: db.Hosts(), Execute: script, Stderr: io.Discard})
		if got := sortedRows(t, db, "SELECT k FROM ks.t"); exit != ExitFailed || got != "1 2" {
			t.Errorf("the script %s has exited with %d, and left %q", script, exit, got)
		}
	}
}

func TestDefaultsOfATerminal(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
		CREATE TABLE wide.t (k int, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC) AND comment = 'x';
		CREATE TABLE wide.p (k int PRIMARY KEY); CREATE DATABASE shop`)
	onNode(t, db, Options{Database: "shop", Execute: `CREATE SCHEMA sales;
		CREATE TABLE sales.o (id int PRIMARY KEY, at timestamptz, wall timestamp, l timestamptz[]);
		INSERT INTO sales.o VALUES (1, '2024-01-02 03:04:05.123456Z', '2024-01-02', '{2024-01-03}')`})
	inFolder(t, map[string]string{"p.csv": "7\n"})
	for _, c := range []struct{ lines, typed, script string }{
		{"CONSISTENCY", "level is LOCAL_QUORUM", "level is LOCAL_QUORUM"},
		{"INSERT INTO wide.p (k) VALUES (1);", "Cannot achieve", "Cannot achieve"},
		{"SELECT k FROM wide.p WHERE k = 1;", "Cannot achieve", "Cannot achieve"},
		{"COPY wide.p TO STDOUT;", "Cannot achieve", "Cannot achieve"},
		{`\language sql|SELECT k FROM wide.p WHERE k = 1;`, "Cannot achieve", "Cannot achieve"},
		{"CONSISTENCY ONE|COPY wide.p FROM 'p.csv';|SELECT k FROM wide.p;", "k\r\n7\r\n", "k\r\n7\r\n"},
		{"SELECT at, wall, l FROM shop__sales.o;",
			"2024-01-02 03:04:05.123456+0000,2024-01-02 00:00:00.000000,['2024-01-03 00:00:00.000000+0000']", "1704164645123456"},
		{"SELECT * FROM shop.sales.o;", "03:04:05.123456+0000", "03:04:05.123"},
		{"SELECT l FROM shop.sales.o WHERE id = 1;", "00:00:00.000000+0000", "2024-01-03"},
		{`\d wide.p`, "k int PRIMARY KEY\n);\n", "AND crc_check_chance"},
		{`\d wide.t`, ") WITH CLUSTERING ORDER BY (c DESC)\n    AND comment = 'x';\n", "AND crc_check_chance"},
		{`\d shop.sales.o`, "-- Name: shop.sales.o\n", "-- Kind: transactional"},
		{`\dt shop.sales`, "shop.sales,o,", "shop__sales,o,"},
		{`\c shop|\dt shop.sales.*`, "sales,o,", "sales,o,"},
		{"USE shop.sales;|SELECT id FROM o;", "id\r\n1\r\n", "id\r\n1\r\n"},
		{"DESCRIBE TABLE shop.sales.o", "AND crc_check_chance", "AND crc_check_chance"},
		{"COPY shop.sales.o (id) TO STDOUT", "1\r\n", "1\r\n"},
		{"UPDATE shop.sales.o SET wall = null WHERE id = 1 IF EXISTS;", "True", "True"},
	} {
		lines := strings.Split(c.lines, "|")
		if _, stdout, stderr := typeInto(t, db, nil, lines...); !strings.Contains(stdout+skipGreeting(stderr), c.typed) {
			t.Errorf("typed, %s has printed %q and %q, want %q", c.lines, stdout, stderr, c.typed)
		}
		var both strings.Builder
		Run(t.Context(), Options{Hosts: db.Hosts(), Execute: strings.Join(lines, "\n"), Format: "csv", Stdout: &both, Stderr: &both})
		if !strings.Contains(both.String(), c.script) {
			t.Errorf("as a script, %s has printed %q, want %q", c.lines, &both, c.script)
		}
	}
}

func TestTerminalAsksInADatabase(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE shop")
	onNode(t, db, Options{Database: "shop", Execute: "CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t VALUES (1)"})
	_, _, stderr := typeInto(t, db, []bool{false}, `\c shop`, "DELETE FROM t;", "INSERT INTO t SELECT k + 1 FROM t;")
	if got := sortedRows(t, db, "SELECT k FROM shop.t"); got != "1 2" {
		t.Errorf("the keys are %q: %s", got, stderr)
	}
}

func TestNoAdviceOfALevelThatCannotHelp(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
		CREATE TABLE wide.t (k int PRIMARY KEY, n int); CREATE TABLE wide.c (k int PRIMARY KEY, n counter)`)
	for statement, helps := range map[string]bool{
		"UPDATE wide.t SET n = n + 1 WHERE k = 1;":       false,
		"UPDATE wide.t SET n = 1 WHERE k = 1 IF EXISTS;": false,
		"UPDATE wide.c SET n = n + 1 WHERE k = 1;":       true,
	} {
		onNode(t, db, Options{Execute: "CONSISTENCY ONE; INSERT INTO wide.t (k, n) VALUES (1, 1)"})
		_, _, stderr := typeInto(t, db, nil, "CONSISTENCY ONE", statement)
		if strings.Contains(stderr, "lower") || strings.Contains(stderr, "at any consistency level") == helps {
			t.Errorf("%s: %s", statement, stderr)
		}
	}
}

func TestMistypedCQLChangesNothing(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, a boolean, b boolean, v text, w text, d date);
		CREATE TABLE ks.x (k int PRIMARY KEY, v text) WITH transactional_mode = 'full'`)
	for _, c := range []struct{ statement, says string }{
		{"UPDATE t SET a = true AND b = true WHERE k = 1", "with commas"},
		{"UPDATE t SET v = 'x', a = (true) and b = true AND k = 1", "with commas"},
		{"UPDATE t SET v = user WHERE k = 1", "write 'user'"},
		{"INSERT INTO t (k, v) VALUES (1, user)", "write 'user'"},
		{"INSERT INTO t (k, v) VALUES (2, 'a'), (1, USER)", "write 'user'"},
		{`UPDATE t SET v = "w" WHERE k = 1`, "write 'w'"},
		{"DELETE FROM t v WHERE k = 1", "DELETE v FROM"},
		{"WITH i AS (INSERT INTO x (k, v) SELECT k, 'x' FROM x RETURNING k) SELECT * FROM i", "only SQL allows"},
		{"WITH i AS (INSERT INTO x (k, v) SELECT k, 'x' FROM t RETURNING k) SELECT * FROM i", ""},
		{"CREATE TABLE forgot (k int, v text)", "hidden key"},
		{"BEGIN; CREATE TABLE forgot2 (k int); ROLLBACK", "hidden key"},
		{"CREATE TABLE IF NOT EXISTS copied AS SELECT 1 AS k; CREATE TABLE keyed (k varchar(9) PRIMARY KEY)", ""},
		{"UPDATE t SET a = (true AND b = true), b = a AND b WHERE k = 1", ""},
		{`UPDATE t SET v = t."w", "w" = "v", d = current_date, a = DEFAULT WHERE k = 1`, ""},
		{"UPDATE t SET v = current_user, w = v WHERE k = 1", ""},
		{"INSERT INTO t (k, v) SELECT k, 'x' FROM t", ""},
		{"DELETE FROM t AS v WHERE k = 1; DELETE FROM t v WHERE v.k = 1; DELETE FROM t x WHERE k = 1", ""},
	} {
		var stderr strings.Builder
		exit := Run(t.Context(), Options{Hosts: db.Hosts(), Keyspace: "ks", Execute: c.statement, Stderr: &stderr})
		runs := c.says == "" || c.says == "hidden key"
		if got := stderr.String(); (exit == ExitDone) != runs || !strings.Contains(got, c.says) ||
			c.says == "" && strings.Contains(got, "hidden key") {
			t.Errorf("%s has exited with %d, and said %q, want %q", c.statement, exit, got, c.says)
		}
	}
}

func skipGreeting(stderr string) string {
	_, rest, _ := strings.Cut(stderr, "Tab completes.\n")
	return rest
}
