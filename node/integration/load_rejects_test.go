package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
)

// correctedRejects loads a text, and returns its rejects without their question marks.
func (n loadNode) correctedRejects(t *testing.T, table, text string, overwrite bool) string {
	t.Helper()
	file := writeLoadFile(t, filepath.Join(t.TempDir(), "in.csv"), text)
	_, err := load.Run(t.Context(), load.Options{Hosts: n.Hosts(), Table: table, File: file, Overwrite: overwrite})
	rejects, readErr := os.ReadFile(file + ".rejects")
	if err = errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(rejects), "?", "")
}

func TestACorrectedRejectReplacesNoLaterLine(t *testing.T) {
	db := startLoadNode(t)
	for i, c := range []struct{ in, definition, flags string }{
		{"ks", "(p int, c bigint, v int, PRIMARY KEY (p, c))", ""},
		{"ks", "(p int, c bigint, v int, PRIMARY KEY (p, c))", "overwrite"},
		{"ks", "(p int, c bigint, v int static, PRIMARY KEY (p, c))", ""},
		{"ks", "(p int, c bigint, v int, PRIMARY KEY (p, c)) WITH series = {'unit': 's'}", ""},
		{"db", "(p int, c bigint, v int, PRIMARY KEY (p, c))", "overwrite"},
	} {
		table := fmt.Sprint(c.in, ".t", i)
		db.Exec("CREATE TABLE " + table + " " + c.definition)
		db.load(t, table, "p,c,v\n3,0,9\n", "", "1 rows")
		rejects := db.correctedRejects(t, table, "p,c,v\n1,0,1?\n2?,0,1\n3,0,1?\n4,0,1?\n1,0,2\n2,0,2\n", c.flags != "")
		for range 2 {
			db.load(t, table, rejects, c.flags, "2 rows, 2 rejects")
			db.expect(t, "SELECT p, v FROM "+table, "1|2", "2|2", "3|1", "4|1")
		}
		db.load(t, table, db.correctedRejects(t, table, rejects, false), "overwrite", "2 rows, 0 rejects")
		db.expect(t, "SELECT p, v FROM "+table, "1|1", "2|1", "3|1", "4|1")
	}
	db.Exec("CREATE TABLE ks.nulls (p int PRIMARY KEY, v int); CREATE TABLE ks.counters (p int PRIMARY KEY, v counter)")
	db.load(t, "ks.nulls", db.correctedRejects(t, "ks.nulls", "p,v\n1,1?\n1,\n", false), "", "a later line")
	db.load(t, "ks.counters", db.correctedRejects(t, "ks.counters", "p,v\n1,1?\n1,2\n", false), "", "a later line")
}

func TestRejectsKeepTheirConventionsUnderAnyName(t *testing.T) {
	db := startLoadNode(t)
	db.Exec("CREATE TABLE ks.t (id int PRIMARY KEY, price decimal)")
	rejects := db.correctedRejects(t, "ks.t", "id\tprice\n1\t1.234,50\n2\t7,50\n4\t8,50\n3?\t1.250\n", false)
	saved := "\uFEFF" + strings.ReplaceAll(strings.Replace(rejects, "\n", "\t\n", 1), "\n", "\r\n") // as by a spreadsheet
	for _, input := range []string{rejects, writeLoadFile(t, filepath.Join(t.TempDir(), "fixed.txt"), saved)} {
		db.Exec("TRUNCATE ks.t")
		db.load(t, "ks.t", input, "", "1 rows, 0 rejects")
		db.expect(t, "SELECT id, price FROM ks.t", "3|1250")
	}
	db.load(t, "ks.t", strings.Replace(rejects, ": ", ": !", 1), "", "line 1 is damaged")
	db.load(t, "ks.t", `"`+strings.Replace(rejects, "\n", "\"\n", 1), "", "with their first line as it was")
}

// The other client writes after the load has found the table empty.
func TestALoadIntoAnEmptyTableMixesNoLineWithAnotherClientsRow(t *testing.T) {
	db := startLoadNode(t)
	db.Exec("CREATE TABLE ks.t (id int PRIMARY KEY, item text, n int)")
	for _, text := range []string{"id,item,n\n1,jam,\n", `{"id": 1, "item": "jam"}` + "\n" + `{"id": 2, "n": 3}`} {
		db.Exec("TRUNCATE ks.t")
		file := writeLoadFile(t, filepath.Join(t.TempDir(), "in"), text)
		o := load.Options{Hosts: db.Hosts(), Table: "ks.t", File: file}
		o.Connect.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return beforeRows{conn, func() { db.Exec("INSERT INTO ks.t (id, item, n) VALUES (1, 'tea', 2) USING TIMESTAMP 1") }}, err
		}
		if _, err := load.Run(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		db.expect(t, "SELECT item, n FROM ks.t WHERE id = 1", "jam|")
	}
}

// beforeRows calls a function before each request that has the text jam.
type beforeRows struct {
	net.Conn
	do func()
}

func (c beforeRows) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "jam") {
		c.do()
	}
	return c.Conn.Write(b)
}

func TestCountersAreResumedOnlyIfAllNodesAnswer(t *testing.T) {
	db := nodetest.Start(t, nodetest.Nodes(2))
	db.Exec("CREATE KEYSPACE ks; CREATE TABLE ks.t (id int PRIMARY KEY, n counter)")
	file := writeLoadFile(t, filepath.Join(t.TempDir(), "in.csv"), "id,n\n1,5\n2,x\n3,x\n4,6\n")
	o := load.Options{Hosts: db.Hosts()[:1], Table: "ks.t", File: file, MaxRejects: 1, Linger: 1}
	for _, want := range []string{"with --resume", "pass --resume"} {
		if _, err := load.Run(t.Context(), o); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	o.Resume, o.MaxRejects = true, 0
	o.Connect.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != o.Hosts[0] {
			return nil, io.ErrNoProgress
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	if _, err := load.Run(t.Context(), o); !strings.Contains(fmt.Sprint(err), "resume when all nodes are up") {
		t.Fatalf("a node doesn't answer: got %v", err)
	}
	o.Connect.Dial = nil
	if sum, err := load.Run(t.Context(), o); err != nil || sum.Rows != 2 {
		t.Fatalf("got %v, %v", sum, err)
	}
}
