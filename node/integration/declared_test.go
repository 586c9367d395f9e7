package integration

import (
	"bytes"
	"fmt"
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

const declaredData = `
CREATE SCHEMA s;
CREATE TABLE s.t (z int NOT NULL, a varchar(3) DEFAULT 'x', n int CHECK (n > 0), r real);
COMMENT ON COLUMN s.t.a IS 'note';
CREATE TABLE s.keyed (v int NOT NULL, k int PRIMARY KEY, d int DEFAULT 1, w int);
INSERT INTO s.keyed (k, v, d, w) VALUES (1, 1, null, 1) USING TIMESTAMP 10;
UPDATE s.keyed USING TIMESTAMP 20 SET v = 2 WHERE k = 1;
CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE k.u (z int, k int PRIMARY KEY, a int);
INSERT INTO k.u (k, z, a) VALUES (1, 26, 2);`

// unloaded returns a table's header and its sorted lines.
func unloaded(t *testing.T, db *nodetest.Cluster, o unload.Options) string {
	t.Helper()
	var out bytes.Buffer
	o.To, o.Format = session.Options{Hosts: db.Hosts()}, formats.CSV
	if _, err := unload.Run(t.Context(), o, &out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Fields(out.String())
	slices.Sort(lines[1:])
	return strings.Join(lines, " ")
}

func TestLoadAndUnloadFollowDeclarations(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(declaredData)
	for _, file := range []string{"z,n\n1,5\n1,5\n", "z,a\n2,\n3,long\n,b\n"} {
		o := load.Options{Hosts: db.Hosts(), Table: "s.t", Name: "t.csv", Input: strings.NewReader(file), MaxRejects: 10,
			Rejects: t.TempDir() + "/rejects"}
		if summary, err := load.Run(t.Context(), o); err != nil {
			t.Fatalf("%+v, %v", summary, err)
		}
	}
	for want, o := range map[string]unload.Options{
		"z,a,n,r 1,x,5, 1,x,5, 2,,,": {Keyspace: "s", Table: "t"},
		"k,a,z 1,2,26":               {Keyspace: "k", Table: "u"},
		"z,k,a 26,1,2":               {Keyspace: "k", Table: "u", Declared: true},
	} {
		if got := unloaded(t, db, o); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLoadCreatesARealColumnInASchema(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY, r real); INSERT INTO s.t (k, r) VALUES (1, 1.5);")
	var file bytes.Buffer
	from := unload.Options{To: session.Options{Hosts: db.Hosts()}, Keyspace: "s", Table: "t", Format: formats.Parquet}
	if _, err := unload.Run(t.Context(), from, &file); err != nil {
		t.Fatal(err)
	}
	into := load.Options{Hosts: db.Hosts(), Table: "s.u", Name: "t.parquet", Input: &file, Create: true, Key: []string{"k"}}
	if summary, err := load.Run(t.Context(), into); err != nil {
		t.Fatalf("%+v, %v", summary, err)
	}
	if got := unloaded(t, db, unload.Options{Keyspace: "s", Table: "u"}); got != "k,r 1,1.5" {
		t.Error(got)
	}
}

func TestImportKeepsDeclarations(t *testing.T) {
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	from.Exec(declaredData + "INSERT INTO s.t (z, a) VALUES (1, null);")
	summary, err := migrate.Run(t.Context(), migrate.Options{From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}})
	if err != nil || summary.Rejected > 0 {
		t.Fatalf("%+v, %v", summary, err)
	}
	state := func(db *nodetest.Cluster) string {
		res, err := dial(t, db.Hosts()[0], false).Query(t.Context(), "SELECT * FROM system_views.declared_columns WHERE keyspace_name IN ('k', 's')", nil)
		if err != nil {
			t.Fatal(err)
		}
		rows, err := res.All()
		return fmt.Sprintf("%q %v %s %s", rows, err, unloaded(t, db, unload.Options{Keyspace: "s", Table: "t", Times: true}),
			unloaded(t, db, unload.Options{Keyspace: "s", Table: "keyed", Times: true}))
	}
	if got, want := state(to), state(from); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestImportReportsSkippedConstraintsAndViews(t *testing.T) {
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	from.Exec("CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY, up int REFERENCES s.t, CHECK (up < k)); " +
		"CREATE VIEW s.v AS SELECT k FROM s.t")
	o := migrate.Options{From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}}
	for _, want := range []int{3, 0} {
		summary, err := migrate.Run(t.Context(), o)
		got := 0
		for _, note := range summary.Notes {
			if _, statement, found := strings.Cut(note, "after the import, run "); found {
				to.Exec(statement)
				got++
			}
		}
		if err != nil || got != want {
			t.Fatalf("want %d statements, got %q, %v", want, summary.Notes, err)
		}
	}
}

func TestLoadKeepsRowsOfNullsInATableWithoutKey(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t)
	db.Exec("CREATE SCHEMA s; CREATE TABLE s.two (a text, b int); CREATE TABLE s.one (b int); CREATE TABLE s.keyed (a text PRIMARY KEY, b int)")
	for _, c := range []struct{ table, file, want string }{
		{"s.two", "a,b\n,\nx,1\n\n,\ny,2\n,\n", "5"},
		{"s.two", "a,b\n" + strings.Repeat(strings.Repeat("x", 1000)+",1\n,\n", 2000), "4000"},
		{"s.one", "b\n\n1\n\n2\n\n", "5"},
		{"s.keyed", "a,b\nx,1\n,\n", "1"},
	} {
		db.Exec("TRUNCATE " + c.table)
		o := load.Options{Hosts: db.Hosts(), Table: c.table, Name: "t.csv", Input: strings.NewReader(c.file)}
		if summary, err := load.Run(t.Context(), o); err != nil {
			t.Fatalf("%+v, %v", summary, err)
		}
		if got := unloaded(t, db, unload.Options{Query: "SELECT count(*) AS n FROM " + c.table}); got != "n "+c.want {
			t.Errorf("%.30q: got %s, want %s rows", c.file, got, c.want)
		}
	}
}

func TestTimestampsOfADatabaseAreDatesInFiles(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE d; CREATE TABLE d.t (k int PRIMARY KEY, at timestamptz, plain timestamp);")
	const file = "k,at,plain\n1,2024-01-01 02:00:00.123456+02,1969-12-31 23:59:59.999999\n" +
		"2,infinity,-infinity\n3,,12345-01-01 00:00:00.000001\n"
	const want = "k,at,plain 1,1704067200123456,-1 2,9223372036854775807,-9223372036854775808 3,,327403382400000001"
	into := load.Options{Hosts: db.Hosts(), Table: "d.t", Name: "t.csv", Input: strings.NewReader(file), Rejects: t.TempDir() + "/rejects"}
	for _, format := range []formats.Format{formats.CSV, formats.NDJSON, formats.Parquet, formats.Workbook, formats.CSV} {
		db.Exec("TRUNCATE d.t;")
		if summary, err := load.Run(t.Context(), into); err != nil || summary.Rounded > 0 {
			t.Fatalf("%s: %+v, %v", into.Name, summary, err)
		}
		stored := unloaded(t, db, unload.Options{Query: "SELECT k, at, plain FROM d.t"})
		if stored != want {
			t.Errorf("from %s, the table has %s", into.Name, stored)
		}
		var out bytes.Buffer
		from := unload.Options{To: session.Options{Hosts: db.Hosts()}, Keyspace: "d", Table: "t", Format: format}
		if summary, err := unload.Run(t.Context(), from, &out); err != nil || summary.Note != "" {
			t.Fatalf("%+v, %v", summary, err)
		}
		if format == formats.CSV && !strings.Contains(out.String(), "2024-01-01 00:00:00.123456+0000") {
			t.Errorf("the file has %s", &out)
		}
		into.Name, into.Input = "t."+string(format), &out
	}
}

func TestLoadWritesChildrenThatComeBeforeTheirParents(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE SCHEMA s; CREATE TABLE s."Tree" (id int PRIMARY KEY, up int REFERENCES s."Tree");`)
	var rejected []load.Reject
	o := load.Options{
		Hosts: db.Hosts(), Table: `s."Tree"`, Name: "t.csv", Input: strings.NewReader("id,up\n4,3\n9,8\n3,2\n2,1\n1,\n"), InFlight: 1,
		Rejected: func(r load.Reject) { rejected = append(rejected, r) },
	}
	summary, err := load.Run(t.Context(), o)
	if err != nil || summary.Rows != 4 || len(rejected) != 1 || !strings.Contains(rejected[0].Reason, "(up)=(8)") {
		t.Errorf("%+v, %v, %+v", summary, err, rejected)
	}
}
