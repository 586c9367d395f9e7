package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
)

// lossyConn loses the response to its first write and to its first query for keys, after the node has run them.
type lossyConn struct {
	load.Conn
	write, query sync.Once
	beforeWrite  func()
}

var errResponseLost = wire.Errorf(wire.CodeServer, "the response was lost")

func (c *lossyConn) Send(req wire.Request, done func(wire.Response, error)) error {
	answer := done
	c.write.Do(func() {
		c.beforeWrite()
		answer = func(r wire.Response, _ error) { done(r, errResponseLost) }
	})
	return c.Conn.Send(req, answer)
}

func (c *lossyConn) Query(ctx context.Context, cql string, p *wire.Params) (*wire.Result, error) {
	res, err := c.Conn.Query(ctx, cql, p)
	if strings.Contains(cql, "nodedb_default") {
		c.query.Do(func() { err = errResponseLost })
	}
	return res, err
}

// loadLossily loads a file over a lossyConn, and calls meanwhile once the first rows have their keys.
func loadLossily(t *testing.T, o load.Options, file string, meanwhile func()) load.Summary {
	t.Helper()
	o.Input, o.Rejected = strings.NewReader(file), func(r load.Reject) { t.Logf("%s: %+v", o.Table, r) }
	o.Dial = func(ctx context.Context, addr string, with wire.ClientOptions) (load.Conn, error) {
		conn, err := wire.Dial(ctx, addr, with)
		return &lossyConn{Conn: conn, beforeWrite: meanwhile}, err
	}
	summary, err := load.Run(t.Context(), o)
	if err != nil || summary.Retries == 0 {
		t.Errorf("%+v, %v", summary, err)
	}
	return summary
}

func expectRowCount(t *testing.T, c *wire.Client, from string, want int) {
	t.Helper()
	res, err := c.Query(t.Context(), "SELECT * FROM "+from, &wire.Params{Consistency: 1})
	if err != nil {
		t.Fatal(err)
	}
	if rows, err := res.All(); err != nil || len(rows) != want {
		t.Errorf("%s has %d rows, want %d: %v", from, len(rows), want, err)
	}
}

func TestLoadGeneratesKeys(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE DATABASE d; CREATE SEQUENCE d.q;
		CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};`)
	c := dial(t, db.Hosts()[0], false)
	for table, key := range map[string]string{
		"d.a": "id serial PRIMARY KEY",
		"d.b": "id smallint GENERATED ALWAYS AS IDENTITY PRIMARY KEY",
		"d.c": "id text DEFAULT 'x' || nextval('q') PRIMARY KEY",
		"d.e": "id uuid DEFAULT gen_random_uuid(), at timestamptz DEFAULT now(), PRIMARY KEY (id, at)",
		"k.a": "shop text DEFAULT 'x', id timeuuid DEFAULT now(), PRIMARY KEY ((shop, n), id)",
	} {
		db.Exec(fmt.Sprintf("CREATE TABLE %s (item text, n int, %s);", table, key))
		o := load.Options{Hosts: db.Hosts(), Table: table}
		loadLossily(t, o, "item,n\ntea,1\ntea,1\ntea,1\n", func() {
			loadLossily(t, o, strings.Repeat(`{"item": "tea", "n": 1}`+"\n", 2), func() {})
		})
		expectRowCount(t, c, table, 5)
	}
	expectRowCount(t, c, "d.e WHERE extract(year FROM at) BETWEEN 2020 AND 2200", 5)

	db.Exec(`CREATE TABLE d.behind (id serial PRIMARY KEY, n int);
		INSERT INTO d.behind (n) VALUES (0); INSERT INTO d.behind (id) SELECT generate_series(2, 9);
		CREATE TABLE k.same (id int DEFAULT 1 PRIMARY KEY, n int);`)
	loadLossily(t, load.Options{Hosts: db.Hosts(), Table: "d.behind"}, "n\n1\n2\n", func() {})
	expectRowCount(t, c, "d.behind", 11)
	if s := loadLossily(t, load.Options{Hosts: db.Hosts(), Table: "k.same"}, "n\n1\n2\n", func() {}); s.Rejects != 1 {
		t.Errorf("a repeated default: %v", s)
	}
}

func TestGeneratedKeysReplaceNoRow(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE d;")
	c := dial(t, db.Hosts()[0], false)
	for table, key := range map[string]string{"d.single": "id", "d.batched": "(p), id"} {
		db.Exec(fmt.Sprintf(`CREATE TABLE %s (id serial, p int, price numeric(5,2), at timestamptz DEFAULT now(),
			state text DEFAULT 'new', twice int GENERATED ALWAYS AS (2 * p) STORED, PRIMARY KEY (%s));`, table, key))
		file := `{"p": 1, "price": 1.5}` + "\n" + `{"p": 1}` + "\n" + `{"p": 1, "state": null}` + "\n"
		s := loadLossily(t, load.Options{Hosts: db.Hosts(), Table: table}, file, func() {
			db.Exec("INSERT INTO " + table + " (id, p, state) VALUES (5, 1, 'theirs');") // 1 to 3 were lost
		})
		if s.Rows != 2 || s.Rejects != 1 {
			t.Error(s)
		}
		for _, state := range []string{"= 'theirs'", "= 'new'", "IS NULL"} {
			expectRowCount(t, c, table+" WHERE extract(year FROM at) BETWEEN 2020 AND 2200 AND state "+state, 1)
		}
	}
}

func TestCreateRejectsTotalsThatCouldBeRows(t *testing.T) {
	db := nodetest.Start(t)
	for i, last := range []string{"Total,,0.3", "Total,all,0.3", "\nTotal,,7"} {
		o := load.Options{Hosts: db.Hosts(), Table: fmt.Sprint("k.t", i), Create: true}
		s := loadLossily(t, o, "firm,city,share\nShell,London,0.1\nEni,Rome,0.2\n"+last+"\n", func() {})
		if s.Rows != 2 || s.Rejects != 1 || s.Skipped != 0 {
			t.Errorf("%q: %s", last, s)
		}
	}
}

func TestUploadOfKeysWithRowTimes(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE d; CREATE TABLE d.t (id int PRIMARY KEY);")
	s := loadLossily(t, load.Options{Hosts: db.Hosts(), Table: "d.t"}, "id,writetime(),expires()\n1,5,\n", func() {})
	if s.Rows != 1 || !strings.Contains(fmt.Sprint(s.Notes), "are ignored") {
		t.Errorf("%v: %q", s, s.Notes)
	}
}

func TestSecondFileLoadsWhileTheFirstCreatesItsTable(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE d;")
	c := dial(t, db.Hosts()[0], false)
	for table, file := range map[string]string{
		"k.sales": "item,n\ntea,1\ntea,1\n", "d.sales": "item,n\ntea,1\ntea,1\n", "k.bare": "tea,1\ntea,1\n",
		"k.nested": `{"v": {"a": 1}, "n": 1}` + "\n{malformed}\n" + `{"v": 2, "n": 1}` + "\n",
	} {
		second := load.Options{Hosts: db.Hosts(), Table: table}
		if table == "k.bare" {
			second.Header = formats.HeaderNo
		}
		first := second
		first.Create = true
		loadLossily(t, first, file, func() { loadLossily(t, second, file, func() {}) })
		expectRowCount(t, c, table, 4)
	}
}
