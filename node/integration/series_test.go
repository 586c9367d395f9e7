package integration

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
)

const seriesSchema = `
CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE k.cpu (host text, at timestamp, v double, rack text STATIC, PRIMARY KEY (host, at)) WITH series = {'keep': '30d'};
CREATE TABLE k.log (level text, n int) WITH series = {'keep': '7d'};`

// answer returns a statement's rows, or its error.
func answer(t *testing.T, c *wire.Client, statement string) string {
	t.Helper()
	rows, err := localcluster.Ask(t.Context(), c, consistency.Quorum, statement)
	if err != nil {
		return "error: " + err.Error()
	}
	return "[" + strings.Join(rows, " ") + "]"
}

func expectAnswers(t *testing.T, c *wire.Client, steps [][2]string) {
	t.Helper()
	for _, step := range steps {
		if got := answer(t, c, step[0]); !strings.Contains(got, step[1]) || strings.HasPrefix(step[1], "[") && got != step[1] {
			t.Errorf("%s:\n got %s\nwant %s", step[0], got, step[1])
		}
	}
}

// awaitAnswer repeats a statement until its answer has a text.
func awaitAnswer(t *testing.T, c *wire.Client, statement, want string) {
	t.Helper()
	poll, giveUp := time.NewTicker(10*time.Millisecond), time.After(time.Minute)
	defer poll.Stop()
	for got := answer(t, c, statement); !strings.Contains(got, want); got = answer(t, c, statement) {
		select {
		case <-poll.C:
		case <-giveUp:
			t.Fatalf("%s:\n got %s\nwant %s", statement, got, want)
		}
	}
}

func TestSeriesTableRefusesWhatItCannotKeep(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(seriesSchema)
	const insert = "INSERT INTO k.cpu (host, at, v) VALUES ('a', "
	expectAnswers(t, dial(t, db.Hosts()[0], false), [][2]string{
		{insert + "currentTimestamp(), 1) USING TTL 5", "A TTL cannot be set in series table k.cpu"},
		{"UPDATE k.cpu USING TTL 5 SET rack = 'r' WHERE host = 'a'", "A TTL cannot be set"},
		{insert + "currentTimestamp() + 400d, 1)", "more than 366 days in the future"},
		{insert + "'2001-01-01', 1)", "older than the table's 'keep' of 30d"},
		{insert + "'2001-01-01', 1) IF NOT EXISTS", "older than the table's 'keep' of 30d"},
		{insert + "blobAsTimestamp(0x), 1)", "cannot be empty"},
		{`INSERT INTO k.cpu JSON '{"host": "a", "at": "2001-01-01"}'`, "older than"},
		{"BEGIN BATCH " + insert + "currentTimestamp(), 1) " + insert + "'2001-01-01', 1) APPLY BATCH", "older than"},
		{"SET language = 'sql'", "[]"},
		{insert + "now(), 1), ('a', '2001-01-01', 2)", "older than"},
		{"SET language = 'auto'", "[]"},
		{"DELETE FROM k.cpu WHERE host = 'a' AND at = '2001-01-01'", "[]"},
		{"SELECT count(*) FROM k.cpu", "[0]"},
		{insert + "currentTimestamp(), 1) USING TTL 0", "[]"},
		{"SELECT blobAsText(extensions['series']) FROM system_schema.tables WHERE keyspace_name = 'k' AND table_name = 'cpu'",
			`[{"keep":"30d","window":"1d"}]`},
		{"CREATE TABLE k.t (k int, at timestamp, PRIMARY KEY (k, at)) WITH series = {} AND transactional_mode = 'full'", "series"},
		{"CREATE TABLE k.t (v int)", "No PRIMARY KEY specified"},
	})
}

func TestSeriesTableRefusesWritesBelowItsHorizon(t *testing.T) {
	db := nodetest.Start(t, nodetest.Setting("purge_interval", "100ms"))
	db.Exec(seriesSchema + "ALTER TABLE k.cpu WITH gc_grace_seconds = 0; DELETE FROM k.cpu WHERE host = 'gone'")
	c := dial(t, db.Hosts()[0], false)
	table, _ := db.Nodes[0].MetadataState().Catalog.Table("k", "cpu")
	for giveUp := time.Now().Add(time.Minute); db.Nodes[0].MetadataState().Horizons.Of(table.Storage).Agreed < 0; {
		if <-time.After(10 * time.Millisecond); time.Now().After(giveUp) {
			t.Fatal("the table got no purge horizon")
		}
	}
	expectAnswers(t, c, [][2]string{
		{"INSERT INTO k.cpu (host, at, v) VALUES ('a', currentTimestamp(), 1) USING TIMESTAMP 5", "has dropped its write timestamps"},
		{"BEGIN BATCH USING TIMESTAMP 5 DELETE FROM k.cpu WHERE host = 'a' DELETE FROM k.cpu WHERE host = 'b' APPLY BATCH", "has dropped its write"},
		{"INSERT INTO k.cpu (host, at, v) VALUES ('a', currentTimestamp() - 9d, 2)", "[]"},
		{"SELECT v FROM k.cpu", "[2]"},
	})
	if db.Nodes[0].MetadataState().Horizons.Of(table.Storage).Stale(0) != row.NoDeletion {
		t.Error("the table was reopened")
	}
}

func TestRetentionFollowsKeep(t *testing.T) {
	db := nodetest.Start(t, nodetest.Setting("auto_snapshot", "true"))
	db.Exec(seriesSchema)
	c := dial(t, db.Hosts()[0], false)
	insert := func(days int) string {
		return fmt.Sprintf("INSERT INTO k.cpu (host, at, v) VALUES ('a', currentTimestamp() - %dd, %[1]d)", days)
	}
	expectAnswers(t, c, [][2]string{
		{insert(50), "older than"},
		{"ALTER TABLE k.cpu WITH series = {'keep': '60d'}", "[]"}, // nothing has expired yet
		{insert(50), "[]"}, {insert(20), "[]"}, {insert(1), "[]"},
		{"ALTER TABLE k.cpu WITH series = {'keep': '10d'}", "[]"},
	})
	awaitAnswer(t, c, insert(20), "have expired")
	expectAnswers(t, c, [][2]string{
		{"ALTER TABLE k.cpu WITH series = {'keep': 'none'}", "[]"},
		{insert(20), "a longer 'keep' does not reopen"},
		{"SELECT v FROM k.cpu WHERE host = 'a'", "[1]"},
		{"SELECT count(*) FROM k.cpu c", "[1]"},
		{"TRUNCATE k.cpu", "[]"},
		{insert(500), "[]"},
	})
	if got := overHTTP(t, db, http.MethodGet, "/v1/snapshots", ""); !strings.Contains(got, "shortened-k-") {
		t.Errorf("no snapshot was taken before the points expired: %s", got)
	}
}

func TestIndexesFindWholeSeries(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(seriesSchema + `
CREATE TABLE k.t (dc text, host int, at timestamp, rack text STATIC, v int, PRIMARY KEY ((dc, host), at)) WITH series = {};
CREATE INDEX ON k.t (dc) USING 'sai';
CREATE INDEX ON k.t (host) USING 'sai';
CREATE INDEX ON k.t (rack) USING 'sai';
INSERT INTO k.t (dc, host, at, rack, v) VALUES ('east', 1, 1, 'r1', 1);
INSERT INTO k.t (dc, host, at, rack, v) VALUES ('east', 2, 1, 'r2', 2);
INSERT INTO k.t (dc, host, at, v) VALUES ('east', 2, 2, 4);
INSERT INTO k.t (dc, host, at, rack, v) VALUES ('west', 2, 1, 'r2', 8)`)
	expectAnswers(t, dial(t, db.Hosts()[0], false), [][2]string{
		{"SELECT sum(v) FROM k.t WHERE dc = 'east'", "[7]"},
		{"SELECT sum(v) FROM k.t WHERE rack = 'r2'", "[14]"},
		{"SELECT sum(v) FROM k.t WHERE host > 1", "[14]"},
		{"SELECT sum(v) FROM k.t WHERE rack = 'r2' AND dc = 'east'", "[6]"},
		{"SELECT sum(v) FROM k.t t WHERE rack = 'r2' AND dc = 'west'", "[8]"},
		{"SELECT sum(v) FROM k.t WHERE host = 2 AND dc = 'east' AND rack = 'r2'", "[6]"},
		{"SELECT built FROM system_views.index_builds WHERE keyspace_name = 'k'", "[True True True]"},
	})
}

func TestLogTable(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(seriesSchema)
	c := dial(t, db.Hosts()[0], false)
	overHTTP(t, db, http.MethodPost, "/v1/query", `{"cql": "INSERT INTO k.log (level, n) VALUES ('http', 0)"}`)
	expectAnswers(t, c, [][2]string{
		{"SELECT * FROM k.log", "[http|0]"},
		{"INSERT INTO k.log (level, n) VALUES ('cql', 1)", "[]"},
		{"BEGIN BATCH INSERT INTO k.log (n) VALUES (2) INSERT INTO k.log (n) VALUES (2) APPLY BATCH", "[]"},
		{`INSERT INTO k.log JSON '{"n": 3}'`, "[]"},
		{"SET language = 'sql'", "[]"},
		{"INSERT INTO k.log VALUES ('sql', 4), ('sql', 5)", "[2]"},
		{"DELETE FROM k.log", "append-only"},
		{"SET language = 'auto'", "[]"},
		{"INSERT INTO k.log (arrival, n) VALUES (currentTimestamp() - 2d, -1)", "[]"},
		{"INSERT INTO k.log (arrival, n) VALUES ('2001-01-01', 9)", "older than"},
		{"SELECT n FROM k.log ORDER BY arrival, log_sequence", "[-1 0 1 2 2 3 4 5]"},
		{"SELECT * FROM k.log WHERE arrival < currentTimestamp() - 1d", "[null|-1]"},
		{"SELECT * FROM k.log l WHERE arrival < now() - interval '1 day'", "[null|-1]"},
		{"SELECT n FROM k.log WHERE level = 'cql'", "[1]"},
		{"UPDATE k.log SET n = 1 WHERE level = 'cql'", "append-only"},
		{"DELETE FROM k.log WHERE log_shard = 1", "append-only"},
		{"CREATE TABLE k.copy LIKE k.log", "[]"},
		{"INSERT INTO k.copy SELECT 'x', i FROM generate_series(1, 6400) i", "[6400]"},
		{"SELECT count(DISTINCT n), count(DISTINCT log_shard) >= 100 FROM k.copy", "[6400|True]"},
		{"ALTER TABLE k.log ADD more text", "[]"},
		{"SELECT * FROM k.log WHERE n = 1", "[cql|1|null]"},
	})
}

func TestSeriesTablesInSQLAndDescribe(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(seriesSchema + `CREATE SCHEMA s;
CREATE TABLE s.cpu (host varchar(9), at timestamptz, v double precision, PRIMARY KEY (host, at))
  WITH CLUSTERING ORDER BY (at DESC) AND series = {'keep': '1d'} AND gc_grace_seconds = 864000;
CREATE TABLE s.log (z integer NOT NULL, a text DEFAULT 'x') WITH series = {}`)
	c := dial(t, db.Hosts()[0], false)
	for _, name := range []string{"k.cpu", "k.log", "s.cpu", "s.log"} {
		described := answer(t, c, "DESCRIBE TABLE "+name)
		create := strings.TrimSuffix(described[strings.Index(described, "CREATE TABLE"):], "]")
		db.Exec("DROP TABLE " + name + ";" + create)
		if again := answer(t, c, "DESCRIBE TABLE "+name); again != described || !strings.Contains(create, "series = {") {
			t.Errorf("%s\nwas created as\n%s", described, again)
		}
	}
	expectAnswers(t, c, [][2]string{
		{"INSERT INTO s.log (z) VALUES (1)", "[]"},
		{"SELECT * FROM s.log", "[1|x]"},
		{"ALTER TABLE s.log ADD PRIMARY KEY (z)", "cannot get a primary key"},
		{"ALTER TABLE s.log ADD COLUMN b integer DEFAULT 2", "add the column without DEFAULT, and then use ALTER COLUMN b SET DEFAULT"},
		{"ALTER TABLE s.log ADD COLUMN b integer", "[]"},
		{"ALTER TABLE s.log ALTER COLUMN b SET DEFAULT 2", "[]"},
		{"INSERT INTO s.log (z) VALUES (2)", "[]"},
		{"SELECT z, b FROM s.log ORDER BY z", "[1|null 2|2]"},
		{"INSERT INTO s.cpu (host, at, v) VALUES ('a', currentTimestamp(), 1)", "[]"},
		{"ALTER TABLE s.cpu ADD COLUMN b integer DEFAULT 2", "[]"},
		{"ALTER TABLE s.cpu WITH series = {'keep': '2d'}", "[]"},
		{"SELECT v, b FROM s.cpu", "[1|2]"},
	})
}

func TestLogTableIsLoadedUnloadedAndImported(t *testing.T) {
	db, other := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	db.Exec(seriesSchema + "CREATE TABLE k.copy LIKE k.log; INSERT INTO k.cpu (host, at, v) VALUES ('a', currentTimestamp(), 1)")
	loadInto := func(table, name, file string) {
		o := load.Options{Hosts: db.Hosts(), Table: table, Name: name, Input: strings.NewReader(file)}
		if summary, err := load.Run(t.Context(), o); err != nil {
			t.Fatalf("%s: %+v, %v", name, summary, err)
		}
	}
	yesterday := time.Now().Add(-24 * time.Hour).UTC().Format(time.RFC3339)
	loadInto("k.log", "a.csv", "level,n\nx,1\nx,1\n")
	loadInto("k.log", "b.csv", "arrival,n\n"+yesterday+",2\n,3\n")
	loadInto("k.log", "c.ndjson", `{"n": 4, "arrival": "`+yesterday+`"}`+"\n"+`{"n": 5}`)
	expectAnswers(t, dial(t, db.Hosts()[0], false), [][2]string{
		{"SELECT n, arrival < now() - interval '1 hour' FROM k.log ORDER BY n", "[1|False 1|False 2|True 3|False 4|True 5|False]"},
	})
	file := unloadedLines(t, db, "log")
	loadInto("k.copy", "d.csv", strings.Join(file, "\n"))
	if again := unloadedLines(t, db, "copy"); file[0] != "level,n,arrival" || !slices.Equal(file, again) {
		t.Errorf("%q was loaded as %q", file, again)
	}

	summary, err := migrate.Run(t.Context(), migrate.Options{From: session.Options{Hosts: db.Hosts()}, To: session.Options{Hosts: other.Hosts()}})
	if err != nil || summary.Rejected > 0 {
		t.Fatalf("%+v, %v", summary, err)
	}
	for _, name := range []string{"cpu", "log"} {
		want, _ := db.Nodes[0].MetadataState().Catalog.Table("k", name)
		got, _ := other.Nodes[0].MetadataState().Catalog.Table("k", name)
		if got.Create(false) != want.Create(false) || !slices.Equal(unloadedLines(t, db, name), unloadedLines(t, other, name)) {
			t.Errorf("%s was imported as %s with %q", name, got.Create(false), unloadedLines(t, other, name))
		}
	}
}

// unloadedLines returns the header and the sorted rows of a table of keyspace k.
func unloadedLines(t *testing.T, db *nodetest.Cluster, table string) []string {
	t.Helper()
	var out strings.Builder
	o := unload.Options{To: session.Options{Hosts: db.Hosts()}, Keyspace: "k", Table: table, Format: formats.CSV}
	if _, err := unload.Run(t.Context(), o, &out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\r\n")
	slices.Sort(lines[1:])
	return lines
}

// overHTTP sends an HTTP request that has to succeed, and returns the answer.
func overHTTP(t *testing.T, db *nodetest.Cluster, method, path, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, db.URL()+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %s, %v", path, response.Status, text, err)
	}
	return string(text)
}
