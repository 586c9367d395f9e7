package integration

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const kindsSchema = `
CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE SCHEMA s;
CREATE TABLE s.serial (id serial PRIMARY KEY, v text);
CREATE TABLE s.plain (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v text) WITH (transactional_mode = off);
CREATE TABLE s.keyless (n int, v text);
CREATE TABLE s.single (v text);
CREATE TABLE k.log (n int, v text) WITH series = {};
CREATE TABLE k.ordered (k text PRIMARY KEY, n int) WITH ordered = {'shards': 2};
CREATE TABLE k.memory (k int PRIMARY KEY) WITH memory = true;
CREATE TABLE k.lookup (k int PRIMARY KEY) WITH replicated = 'everywhere' AND column_blocks = false;
CREATE TABLE k.past (k int PRIMARY KEY) WITH history = '1h' AND tablespace = 'cold';
CREATE TABLE k.items (pk text PRIMARY KEY, item json) WITH dynamodb = '{"version":1,"key":[{"name":"id","type":"S"}]}';
CREATE TABLE k.cpu (host text, at timestamp, v double, PRIMARY KEY (host, at))
  WITH series = {'keep': '2d', 'rollup': '1h', 'keep_rollup': '30d'};
CREATE TABLE IF NOT EXISTS k.cpu_1h (host text, at timestamp, at_count bigint, at_first timestamp, at_last timestamp,
  PRIMARY KEY (host, at)) WITH series = {'keep': '30d'};
CREATE TABLE k.bucket (shard int, kind text, key text, id text, number int, PRIMARY KEY (shard, kind, key, id, number));
CREATE TABLE k.bucket__chunks (part blob, number int, data blob, PRIMARY KEY ((part, number)));`

const kindsRows = `
INSERT INTO s.serial (v) SELECT 'old' FROM generate_series(1, 50);
INSERT INTO s.plain (v) SELECT 'old' FROM generate_series(1, 50);
INSERT INTO s.keyless (n, v) VALUES (1, 'a'); INSERT INTO s.keyless (n, v) VALUES (1, 'a');
INSERT INTO s.keyless (n) VALUES (null); INSERT INTO s.keyless (v) VALUES ('');
INSERT INTO s.single (v) VALUES (null); INSERT INTO s.single (v) VALUES (''); INSERT INTO s.single (v) VALUES ('a');
INSERT INTO k.log (n) VALUES (null); INSERT INTO k.log (n, v) VALUES (1, '');
INSERT INTO k.ordered (k, n) VALUES ('a', 1); INSERT INTO k.ordered (k) VALUES ('b');
INSERT INTO k.memory (k) VALUES (1); INSERT INTO k.lookup (k) VALUES (1);
INSERT INTO k.items (pk, item) VALUES ('a', '{"n": 1.50}');
INSERT INTO k.bucket__chunks (part, number, data) VALUES (0x01, 0, 0x00ff);`

func startKinds(t *testing.T) (from, to *nodetest.Cluster) {
	from, to = nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	from.Exec(kindsSchema + kindsRows)
	return from, to
}

// transfer unloads a table and loads it into another cluster. It returns the notes of both.
func transfer(t *testing.T, from, to *nodetest.Cluster, table, extension string) string {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "rows."+extension))
	if err != nil {
		t.Fatal(err)
	}
	o := unload.Options{To: session.Options{Hosts: from.Hosts()}}
	o.Keyspace, o.Table, _ = strings.Cut(table, ".")
	o.Format, _ = formats.Named(file.Name())
	unloaded, err := unload.Run(t.Context(), o, file)
	if closed := file.Close(); err != nil || closed != nil {
		t.Fatal(table, err, closed)
	}
	loaded, err := load.Run(t.Context(), load.Options{Hosts: to.Hosts(), Table: table, File: file.Name()})
	if err != nil || loaded.Rows != unloaded.Rows {
		t.Errorf("%s as %s: %d rows were unloaded, and then: %v, %v", table, extension, unloaded.Rows, loaded, err)
	}
	return unloaded.Note + strings.Join(loaded.Notes, "\n")
}

func expectSameRows(t *testing.T, from, to *nodetest.Cluster, table string) {
	t.Helper()
	rows := func(db *nodetest.Cluster) []string {
		text := answer(t, dial(t, db.Hosts()[0], false), "SELECT * FROM "+table+" t")
		return slices.Sorted(slices.Values(strings.Split(text[1:len(text)-1], " ")))
	}
	if want, got := rows(from), rows(to); !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", table, got, want)
	}
}

// expectNewNumbers checks that the tables with sequences keep their 50 rows when they get more.
func expectNewNumbers(t *testing.T, db *nodetest.Cluster) {
	t.Helper()
	for _, table := range []string{"s.serial", "s.plain"} {
		db.Exec("INSERT INTO " + table + " (v) SELECT 'new' FROM generate_series(1, 40)")
		expectAnswers(t, dial(t, db.Hosts()[0], false), [][2]string{{"SELECT count(*) FROM " + table + " t WHERE v = 'old'", "[50]"}})
	}
}

const beginSequences = `INSERT INTO s.serial (v) VALUES ('first'); INSERT INTO s.plain (v) VALUES ('first');
TRUNCATE s.serial; TRUNCATE s.plain;`

func TestFilesKeepEveryKindOfTable(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, extension := range []string{"csv", "json", "parquet", "xlsx"} {
		t.Run(extension, func(t *testing.T) {
			from, to := startKinds(t)
			to.Exec(kindsSchema + beginSequences)
			for _, table := range strings.Fields("s.serial s.plain s.keyless s.single k.log k.ordered k.memory k.lookup k.bucket__chunks") {
				transfer(t, from, to, table, extension)
				expectSameRows(t, from, to, table)
			}
			expectNewNumbers(t, to)
			from.Exec(`INSERT INTO k.cpu (host, at, v) VALUES ('a', currenttimestamp(), 1);
				INSERT INTO k.bucket (shard, kind, key, id, number) VALUES (1, 'object', 'a', 'b', 0)`)
			for _, c := range [][2]string{
				{"k.items", "sets as arrays"}, {"k.items", "arrays as lists"}, {"k.cpu", "k.cpu_1h too"}, {"k.bucket", "k.bucket__chunks too"},
			} {
				if notes := transfer(t, from, to, c[0], extension); !strings.Contains(notes, c[1]) {
					t.Errorf("%s has the notes %q, want %q", c[0], notes, c[1])
				}
			}
		})
	}
}

func TestUnloadOfAQueryNotesItems(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(kindsSchema)
	o := unload.Options{To: session.Options{Hosts: db.Hosts()}, Query: "SELECT * FROM k.items", Format: formats.CSV}
	if summary, err := unload.Run(t.Context(), o, new(strings.Builder)); err != nil || !strings.Contains(summary.Note, "sets as arrays") {
		t.Errorf("%+v, %v", summary, err)
	}
}

func TestUnloadNotesZeroLengthValues(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE k.t (k int PRIMARY KEY, n int, missing int, s text, b blob);
		INSERT INTO k.t (k, n, s, b) VALUES (1, blobAsInt(0x), '', 0x)`)
	for columns, want := range map[string]bool{"n": true, "k, missing, s, b": false} {
		o := unload.Options{To: session.Options{Hosts: db.Hosts()}, Query: "SELECT " + columns + " FROM k.t", Format: formats.CSV}
		if summary, err := unload.Run(t.Context(), o, new(strings.Builder)); err != nil || strings.Contains(summary.Note, "zero-length") != want {
			t.Errorf("%s: %+v, %v", columns, summary, err)
		}
	}
}

func imported(t *testing.T, from, to *nodetest.Cluster, o migrate.Options) string {
	t.Helper()
	o.From, o.To = session.Options{Hosts: from.Hosts()}, session.Options{Hosts: to.Hosts()}
	summary, err := migrate.Run(t.Context(), o)
	if err != nil || summary.Rejected+summary.Different > 0 {
		t.Fatalf("%+v, %v", summary, err)
	}
	return strings.Join(summary.Notes, "\n")
}

func TestImportKeepsOrReportsOptionsAndCompanions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	from, to := startKinds(t)
	notes := imported(t, from, to, migrate.Options{Only: []string{"k.bucket", "k.cpu"}})
	expectSameRows(t, from, to, "k.bucket__chunks")
	expectSameRows(t, from, to, "k.cpu_1h")
	notes += imported(t, from, to, migrate.Options{})
	imported(t, from, to, migrate.Options{Verify: true})
	for _, name := range strings.Fields("s.serial s.plain s.keyless k.log k.ordered k.memory k.lookup k.cpu") {
		keyspace, table, _ := strings.Cut(name, ".")
		want, _ := from.Nodes[0].MetadataState().Catalog.Table(keyspace, table)
		if got, _ := to.Nodes[0].MetadataState().Catalog.Table(keyspace, table); got.Create(false) != want.Create(false) {
			t.Errorf("%s was imported as %s", want.Create(false), got.Create(false))
		}
		expectSameRows(t, from, to, name)
	}
	for _, want := range []string{"k.past WITH history = '1h'", "k.past WITH tablespace = 'cold'", "k.past WITH cdc = {", "table cpu_1h"} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes lack %q: %s", want, notes)
		}
	}
}

func TestImportAdvancesSequences(t *testing.T) {
	from, to := startKinds(t)
	to.Exec(kindsSchema + beginSequences)
	imported(t, from, to, migrate.Options{Only: []string{"s"}})
	imported(t, from, to, migrate.Options{Only: []string{"s"}, Verify: true})
	expectNewNumbers(t, to)
	expectAnswers(t, dial(t, to.Hosts()[0], false), [][2]string{
		{"ALTER TABLE s.missing ADVANCE SEQUENCES", "doesn't exist"},
		{"ALTER TABLE IF EXISTS s.missing ADVANCE SEQUENCES", "[]"},
		{"ALTER TABLE k.log ADVANCE SEQUENCES", "[]"},
	})
}
