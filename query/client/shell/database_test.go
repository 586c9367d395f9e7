package shell

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/unload"
)

const shopScript = `CREATE DATABASE shop;
\c shop
CREATE SCHEMA sales;
CREATE TABLE t (id int PRIMARY KEY, at timestamptz, ok boolean, tags text[]);
CREATE TABLE sales.orders (id int PRIMARY KEY, t int REFERENCES t, note varchar(9) NOT NULL);
COPY t FROM stdin CSV;
1,2024-01-02 03:04:05.123456+00,t,"{a,b}"
\.
`

func TestInsideADatabase(t *testing.T) {
	db := nodetest.Start(t)
	onNode(t, db, Options{Execute: shopScript})
	file := t.TempDir() + "/t.csv"
	for _, c := range []struct{ format, script, out, errs string }{
		{"table", "TABLE t", "2024-01-02 03:04:05.123456+00 | t  | {a,b}", ""},
		{"ndjson", "TABLE t", `{"id": 1, "at": "2024-01-02T03:04:05.123456+00:00", "ok": true, "tags": ["a","b"]}`, ""},
		{"csv", "SET timezone = 'Asia/Tokyo'; SELECT at FROM t", "12:04:05.123456+09", ""},
		{"csv", "INSERT INTO t (id) VALUES (1)", "", "23505"},
		{"csv", "SET search_path = sales; SELECT count(*) FROM orders", "count\r\n0", ""},
		{"csv", `\dt sales.*`, "Owner\r\nsales,orders,table", ""},
		{"csv", `\dn`, "sales", ""},
		{"csv", `\l`, "shop", ""},
		{"csv", `\d sales.orders`, "note,character varying(9),not null", ""},
		{"table", `\d t`, "Referenced by:\n    sales.orders FOREIGN KEY (t)", ""},
		{"csv", `\copy (SELECT g FROM generate_series(2, 3) g) TO '` + file + `' CSV HEADER`, "", ""},
		{"csv", "BEGIN;\n\\copy t (id) FROM '" + file + "' CSV HEADER\nSELECT count(*) FROM t; ROLLBACK", "count\r\n3", ""},
		{"csv", "COPY (SELECT generate_series(1, 9000)) TO STDOUT", "8999\n9000\n", ""},
		{"csv", "COPY t (id) FROM stdin;\n7\n1\n\\.\n", "", "23505"},
		{"csv", "BEGIN; DELETE FROM t; COPY t FROM 'missing'; COMMIT", "", "nothing was committed"},
		{"csv", "\\c missing\nDELETE FROM t", "", `database "missing" does not exist`},
		{"csv", "BEGIN; DELETE FROM t;\n\\c nodedb\nCOMMIT", "", "in a transaction"},
		{"csv", "\\c nodedb\nSELECT count(*) FROM shop.t", "count\r\n1", ""},
	} {
		var out, errs strings.Builder
		code := Run(t.Context(), Options{
			Hosts: db.Hosts(), Database: "shop", Execute: c.script, Format: c.format, Stdout: &out, Stderr: &errs,
			ContinueOnError: true,
		})
		if (code == ExitDone) != (c.errs == "") || !strings.Contains(out.String(), c.out) || !strings.Contains(errs.String(), c.errs) {
			t.Errorf("%s: exit %d\n%.500s%s", c.script, code, &out, &errs)
		}
	}

	s := newShell(Options{Hosts: db.Hosts(), Database: "shop"})
	if err := s.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.conn.Close() }()
	defer s.sql.close()
	if err := s.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	for typed, want := range map[string]string{"TABLE sales.o": "sales.orders", "UPDATE t SET tag": "tags", `\c sh`: "shop"} {
		if got, _ := s.words.completion(s.words.catalogNow(t.Context()), typed, ""); !slices.Equal(got, []string{want}) {
			t.Errorf("%s is completed to %q", typed, got)
		}
	}
}

func TestFilesInsideADatabase(t *testing.T) {
	db := nodetest.Start(t)
	onNode(t, db, Options{Execute: shopScript})
	o := load.Options{Hosts: db.Hosts(), Database: "missing", Table: "sales.visits", Create: true}
	const file = "user,at\nann,2024-01-02 03:04:05.123456\n"
	o.Input = strings.NewReader(file)
	if _, err := load.Run(t.Context(), o); !errors.Is(err, load.ErrTable) {
		t.Fatalf("a load into a missing database: %v", err)
	}
	o.Database, o.Input = "shop", strings.NewReader(file)
	if _, err := load.Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	onNode(t, db, Options{Database: "shop", Keyspace: "sales", Execute: `INSERT INTO visits ("user") VALUES ('bob')`})

	var out strings.Builder
	export := unload.Options{Database: "shop", Query: "DELETE FROM sales.visits RETURNING *", Format: "csv"}
	export.To.Hosts = db.Hosts()
	if _, err := unload.Run(t.Context(), export, &out); err == nil {
		t.Error("unload has run a DELETE")
	}
	export.Query = "SELECT * FROM sales.visits ORDER BY 1"
	_, err := unload.Run(t.Context(), export, &out)
	if got := out.String(); err != nil || !strings.Contains(got, "1,ann,2024-01-02 03:04:05.123456") || !strings.Contains(got, "2,bob,") {
		t.Errorf("unloaded %q: %v", got, err)
	}
}
