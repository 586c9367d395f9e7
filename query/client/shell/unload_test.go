package shell

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/unload"
)

func TestUnloadWhileColumnsChange(t *testing.T) {
	const rows = 501 // more than the first page
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.t (k int, n int, b text, c text, PRIMARY KEY (k, n))`)
	for first := 0; first < rows; first += 50 {
		var batch strings.Builder
		for n := first; n < min(first+50, rows); n++ {
			fmt.Fprintf(&batch, "INSERT INTO ks.t (k, n, b, c) VALUES (1, %d, 'B', 'C') ", n)
		}
		db.Exec("BEGIN UNLOGGED BATCH " + batch.String() + "APPLY BATCH")
	}
	for _, c := range []struct{ change, each string }{ // without each, the unload fails
		{"RENAME n TO m", ",B,C"},
		{"ADD bb text", ",B,C"},
		{"ADD z text", ",B,,C"},
		{"DROP z; ALTER TABLE ks.t ADD y text", ""},
		{"RENAME COLUMN b TO b1; ALTER TABLE ks.t RENAME COLUMN c TO c1", ",B,,C"},
		{"RENAME COLUMN b1 TO d", ",B,,C"}, // moves behind c1
		{"RENAME COLUMN d TO b; ALTER TABLE ks.t RENAME COLUMN c1 TO d", ",,C,B"},
		{"DROP y; ALTER TABLE ks.t ADD y text", ",B,,C"},
		{"RENAME COLUMN y TO x", ",B,,C"}, // y was dropped before
		{"RENAME COLUMN x TO w; ALTER TABLE ks.t DROP w; ALTER TABLE ks.t ADD v text", ""},
		{"DROP bb; ALTER TABLE ks.t RENAME COLUMN d TO bb; ALTER TABLE ks.t ADD d text", ""},
		{"DROP b", ""},
	} {
		alter := sync.OnceFunc(func() { db.Exec("SET language = 'sql'; ALTER TABLE ks.t " + c.change) })
		o := unload.Options{Query: "SELECT * FROM ks.t", Format: "csv", Progress: func(int64) { alter() }}
		o.To.Hosts = db.Hosts()
		var out strings.Builder
		_, err := unload.Run(t.Context(), o, &out)
		if c.each == "" {
			if err == nil || !strings.Contains(err.Error(), "columns changed") {
				t.Errorf("%s: %v", c.change, err)
			}
		} else if right := strings.Count(out.String(), c.each); err != nil || right != rows {
			t.Errorf("%s: %d of %d rows are right: %v", c.change, right, rows, err)
		}
	}
}

func TestUnloadWhileNamesMove(t *testing.T) {
	const (
		replace = "RENAME COLUMN b TO b_old; ADD b text"
		swap    = "RENAME COLUMN b TO x; RENAME COLUMN c TO b; RENAME COLUMN x TO c"
		rows    = 550 // more than the first page, but not in any one token range
	)
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	for i, c := range []struct {
		query, change, each string // without each, the unload fails
		times               bool
	}{
		{change: replace},
		{change: swap, times: true},
		{change: "DROP b; ADD b text"},
		{change: "ADD a text", each: ",B,C"},
		{query: "SELECT b AS v, c FROM %s", change: swap},
		{query: "SELECT k, writetime(b) FROM %s", change: replace},
		{query: "SELECT * FROM %s WHERE b = 'B' ALLOW FILTERING", change: swap},
		{query: "SELECT JSON * FROM %s", change: swap},
		{query: "SELECT JSON * FROM %s", change: "ADD a text", each: "B"},
		{query: "SELECT c, c AS b FROM %s", change: replace, each: "C,C"},
	} {
		name := fmt.Sprint("t", i)
		db.Exec("CREATE TABLE ks." + name + " (k int PRIMARY KEY, b text, c text)")
		db.Exec(fmt.Sprintf("SET language = 'sql'; "+
			"INSERT INTO ks.%s (k, b, c) SELECT g, 'B', 'C' FROM generate_series(1, %d) g", name, rows))
		alter := sync.OnceFunc(func() {
			db.Exec(strings.ReplaceAll("SET language = 'sql'; "+c.change, ";", "; ALTER TABLE ks."+name))
		})
		o := unload.Options{Format: "csv", Times: c.times, Parallel: 1, Progress: func(int64) { alter() }}
		o.To.Hosts = db.Hosts()
		if c.query == "" {
			o.Keyspace, o.Table = "ks", name
		} else {
			o.Query = fmt.Sprintf(c.query, "ks."+name)
		}
		var out strings.Builder
		_, err := unload.Run(t.Context(), o, &out)
		if c.each == "" {
			if err == nil || !strings.Contains(err.Error(), "columns changed") {
				t.Errorf("%+v: %v", c, err)
			}
		} else if right := strings.Count(out.String(), c.each); err != nil || right != rows {
			t.Errorf("%+v: %d of %d rows are right: %v", c, right, rows, err)
		}
	}
}
