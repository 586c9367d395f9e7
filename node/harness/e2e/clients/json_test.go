package clients

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// TestJSONColumn takes a json column through CQL, HTTP, a view, a mask, unload and load.
func TestJSONColumn(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	n := e2e.StartCluster(t, 1).Nodes[0]
	conn, ctx := e2e.Dial(t, n), e2e.Deadline(t, time.Minute)
	rows := func(cql string, want ...string) {
		t.Helper()
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, cql), want)
	}
	e2e.Exec(t, conn, "CREATE KEYSPACE js WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE js.t (k int PRIMARY KEY, v int, doc json)", "CREATE TABLE js.copy LIKE js.t",
		"CREATE MATERIALIZED VIEW js.by_v AS SELECT * FROM js.t WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
		`INSERT INTO js.t (k, v, doc) VALUES (1, 5, '{"b":[1.50,null], "a":"it''s"}')`,
		`INSERT INTO js.t JSON '{"k": 2, "doc": "NA"}'`, "INSERT INTO js.t (k) VALUES (3)")
	const first = `{"a": "it's", "b": [1.50, null]}`

	bind := func(text string) error {
		_, err := conn.Query(ctx, "INSERT INTO js.t (k, doc) VALUES (4, ?)", &wire.Params{Consistency: 1, Values: [][]byte{[]byte(text)}})
		return err
	}
	for _, text := range []string{"{", "", "\xF9\x05\x09"} {
		if err := bind(text); err == nil || !strings.Contains(err.Error(), "Invalid value of type json") {
			t.Errorf("binding %q: %v", text, err)
		}
	}
	if err := bind(" [1e2] "); err != nil {
		t.Fatal(err)
	}
	httpQuery(t, n, `{"cql": "INSERT INTO js.t (k, doc) VALUES (5, ?)", "params": [{"n": 12345678901234567890.1}]}`)
	all := []string{"1|" + first, `2|"NA"`, "3|null", "4|[100]", `5|{"n": 12345678901234567890.1}`}
	rows("SELECT k, doc FROM js.t", all...)
	if p, err := conn.Prepare(ctx, "SELECT doc FROM js.t"); err != nil || p.Columns[0].Type != types.VarcharType {
		t.Errorf("a driver is told %+v, %v", p, err)
	}
	rows("SELECT type FROM system_schema.columns WHERE keyspace_name = 'js' AND table_name = 't' AND column_name = 'doc'", "text")
	if described := e2e.Ask(t, n, consistency.One, "DESCRIBE TABLE js.t"); !strings.Contains(described[0], "doc json") {
		t.Errorf("DESCRIBE gives %s", described[0])
	}
	rows("SELECT doc FROM js.by_v WHERE v = 5", first)
	rows("SELECT JSON doc FROM js.t WHERE k = 4", `{"doc": [100]}`)
	rows("SELECT mask_default(doc), CAST(doc AS text) FROM js.t WHERE k = 4", `"****"|[100]`)
	rows("UPDATE js.t SET v = 1 WHERE k = 4 IF doc = '[]'", "False|[100]")
	rows("UPDATE js.t SET v = 1 WHERE k = 4 IF doc = '[100.0]'", "True")
	rows("SELECT doc -> 'b', doc ->> 'a', ARRAY[doc -> 'a'] FROM js.t WHERE doc ? 'a'", `[1.50, null]|it's|['"it''s"']`)
	if got := httpQuery(t, n, `{"cql": "SELECT doc FROM js.t WHERE k = 1"}`); !strings.Contains(got, first) {
		t.Errorf("over HTTP: %s", got)
	}

	for _, name := range []string{"t.ndjson", "t.csv", "t.parquet"} {
		file := filepath.Join(t.TempDir(), name)
		e2e.Exec(t, conn, "TRUNCATE js.copy")
		for _, args := range [][]string{{"unload", file, "--table", "js.t"}, {"load", file, "--table", "js.copy"}} {
			if out, status := e2e.Run(t, nil, append(args, e2e.CQLHost(n))...); status != 0 {
				t.Fatalf("%s: status %d: %s", args, status, out)
			}
		}
		rows("SELECT k, doc FROM js.copy", all...)
		if written, err := os.ReadFile(file); name == "t.ndjson" && !strings.Contains(string(written), `"doc":[100]`) {
			t.Errorf("the file has %s, %v", written, err)
		}
	}
}
