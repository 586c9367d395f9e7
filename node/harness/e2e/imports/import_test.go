package imports

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

var importSource = flag.String("import-source", "", "`ADDRESS` of a node of Cassandra's or ScyllaDB's that TestImport imports from; default: one of nodedb. It makes and drops the keyspace shop there")

// importRows is how many statements write what TestImport imports.
func importRows() int { return testscale.Count(1500, 1500, 15_000) }

// importValues are literals of every type, some of them odd.
var importValues = map[string][]string{
	"s1": {"1", "-7"}, "s2": {"{'a': 1}", "{'b': 2, 'a': 3}", "{}"}, "s3": {"[1, 2]", "[3]"},
	"ascii1": {"'abc'", "''"}, "bigint1": {"9007199254740993", "-9223372036854775808"}, "blob1": {"0xcafe", "0x"}, "boolean1": {"true", "false"},
	"date1": {"'2024-02-29'", "'1969-12-31'"}, "decimal1": {"12.50", "-7.25", "1E10"}, "double1": {"2.5", "NaN", "-0.0"}, "duration1": {"1mo2d3h", "-1d"},
	"float1": {"1.1", "Infinity"}, "inet1": {"'127.0.0.1'", "'::1'"}, "int1": {"7", "-2147483648"}, "smallint1": {"300", "-32768"}, "text1": {"'tëxt'", "''", "'it''s'"},
	"time1": {"'12:34:56.789'", "'00:00:00'"}, "timestamp1": {"'2024-02-29T12:34:56.789Z'", "-1"}, "timeuuid1": {"6ba7b810-9dad-11d1-80b4-00c04fd430c8"}, "tinyint1": {"100", "-128"},
	"uuid1": {"6ba7b810-9dad-41d1-80b4-00c04fd430c8"}, "varint1": {"123456789012345678901234567890", "-128"}, "list1": {"[3, 1, 2]", "[7]", "[]"},
	"set1": {"{'b', 'a'}", "{'c'}"}, "map1": {"{'x': 1.5, 'a': 2.5}", "{'z': -0.0}"}, "place1": {"{street: 'Main', zip: 7}", "{zip: 8}"},
	"person1": {"{name: 'Ann', home: {street: 'Main', zip: 7}, tags: {1, 2}}", "{name: ''}"}, "frozen1": {"{1: ['a', 'b'], 2: []}", "{}"}, "tuple1": {"(1, 'a')", "(2, null)"},
	"vector1": {"[1, 2, 3]"}, `"Quoted name"`: {"'x'", "'NA'", "'Total'", "' a,\"b\" '", "'two\nlines'", `'\N'`, "'--'", "'[1]'"},
}

// importChange gives a random statement on the tables of importSchema. Times to live are the shortest, in seconds, or so long that nothing ends within a test.
func importChange(random *rand.Rand, now int64, shortest int) string {
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	partition := fmt.Sprintf("a = %d AND b = '%s'", random.IntN(40), pick("", "x", "yy"))
	row := fmt.Sprintf("%s AND c = 00000000-0000-1000-8080-8080808080%02d AND d = %s", partition, random.IntN(4), pick("1", "-2.5"))
	using := pick("", "", fmt.Sprintf(" USING TIMESTAMP %d", now-int64(random.IntN(1e9))), fmt.Sprintf(" USING TTL %d", shortest), " USING TTL 90000")
	switch random.IntN(20) {
	case 0:
		return "DELETE FROM shop.every WHERE " + row
	case 1:
		return "DELETE FROM shop.every WHERE " + partition + pick("", " AND c > 00000000-0000-1000-8080-808080808001")
	case 2:
		return "DELETE " + pick("text1", "list1", "map1['x']", "set1['b']", "place1.zip", "frozen1") + " FROM shop.every WHERE " + row
	case 3, 4:
		return "UPDATE shop.every" + using + " SET " + pick("list1 = list1 + [4, 5]", "list1 = [6] + list1", "set1 = set1 + {'d'}", "map1['x'] = 3", "place1.zip = 9", "map1 = map1 - {'a'}") + " WHERE " + row
	case 5, 6:
		return "UPDATE shop.every" + using + " SET " + pick("s1 = 4", "s1 = null", "s2['c'] = 7", "s3 = s3 + [9]", "s2 = {}") + " WHERE " + partition
	case 7, 8:
		return fmt.Sprintf("INSERT INTO shop.short (k, v, w) VALUES (%d, 'v', %d)%s", random.IntN(200), random.IntN(9), using)
	case 9:
		return fmt.Sprintf("DELETE %s FROM shop.short WHERE k = %d", pick("", "v"), random.IntN(200))
	case 10:
		return fmt.Sprintf("INSERT INTO shop.keys (k, c) VALUES (%d, '%s')", random.IntN(50), pick("", "a", "b"))
	case 11:
		return fmt.Sprintf("DELETE FROM shop.keys WHERE k = %d", random.IntN(50))
	case 12, 13:
		return fmt.Sprintf("UPDATE shop.hits SET %s WHERE k = %d AND c = %d", pick("n = n + 3", "m = m - 1", "n = n + 1, m = m + 2"), random.IntN(30), random.IntN(3))
	case 14:
		return fmt.Sprintf("UPDATE shop.hits SET s = s + 2 WHERE k = %d", random.IntN(30))
	}
	names, values := "a, b, c, d", strings.NewReplacer(" AND", ",", "a = ", "", "b = ", "", "c = ", "", "d = ", "").Replace(row)
	for name, all := range importValues {
		if random.IntN(3) == 0 {
			names, values = names+", "+name, values+", "+pick(append(all, "null")...)
		}
	}
	return "INSERT INTO shop.every (" + names + ") VALUES (" + values + ")" + using
}

// importRun runs `nodedb import` to its end, or until stop kills it.
func importRun(t *testing.T, stop <-chan struct{}, args ...string) (summary map[string]any, status int) {
	t.Helper()
	cmd := exec.Command(e2e.Binary(), append([]string{"import", "--json"}, args...)...)
	var out, notes bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &notes
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var err error
	select {
	case err = <-ended:
	case <-stop:
		_, _ = cmd.Process.Kill(), <-ended
		return nil, -1
	}
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		status = exit.ExitCode()
	} else if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(out.Bytes(), &summary); err != nil || status == 1 {
		t.Fatalf("import %v: status %d: %s%s", args, status, out.Bytes(), notes.Bytes())
	}
	t.Logf("import %v: %s", args, notes.Bytes())
	return summary, status
}

// importChanges makes random changes in the source until the function that it gives is called, and at least some.
func importChanges(t *testing.T, client *wire.Client, seed uint64, least, shortest int) (stop func()) {
	t.Helper()
	random, now := rand.New(rand.NewPCG(29, seed)), time.Now().UnixMicro()
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for n := 0; ; n++ {
			select {
			case <-quit:
				if n >= least {
					return
				}
			default:
			}
			e2e.ExecIn(t, client, importChange(random, now, shortest))
		}
	}()
	stop = sync.OnceFunc(func() { close(quit); <-ended })
	t.Cleanup(stop)
	return stop
}

// TestImport brings a schema of every type from a cluster that is written to, killed twice on the way, follows it, and compares all cells afterwards.
func TestImport(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	target := e2e.StartCluster(t, 1).Nodes[0]
	source, client := importFrom(t)
	e2e.Exec(t, client, e2e.ImportSchema...)
	e2e.Exec(t, client, "CREATE MATERIALIZED VIEW shop.by_c AS SELECT * FROM shop.keys WHERE k IS NOT NULL AND c > '' PRIMARY KEY (c, k) WITH CLUSTERING ORDER BY (k DESC)")
	importChanges(t, client, 1, importRows(), 1)()
	args := []string{source, e2e.CQLHost(target), "--only", "shop"}

	stop := importChanges(t, client, 2, 100, 1)
	for n := range 2 { // killed while rows arrive
		enough := make(chan struct{})
		go func() { awaitRows(t, target, 20*int64(n+1)); close(enough) }()
		importRun(t, enough, append(args, "--rate", "300")...)
	}
	if summary, _ := importRun(t, nil, args...); summary["resumed"] != true {
		t.Error("the third run began anew")
	}
	stop()
	importChanges(t, client, 3, importRows()/3, 1)()
	if summary, status := importRun(t, nil, append(args, "--verify", "--write-delay=0")...); status != 3 || summary["different"].(float64) == 0 {
		t.Errorf("a verification of what has changed: status %d, %v", status, summary)
	}
	importFollow(t, func() { importChanges(t, client, 4, importRows()/3, 1)() }, append(args, "--counters", "--follow")...)
	if summary, status := importRun(t, nil, append(args, "--verify")...); status != 0 || summary["rows"].(float64) < 100 {
		t.Errorf("a verification of an import: status %d, %v", status, summary)
	}
	here, all := e2e.Dial(t, target), slices.Sorted(maps.Keys(importValues))
	for _, cql := range []string{"SELECT * FROM shop.every", "SELECT " + strings.Join(all, ", ") + ", writetime(s2), writetime(text1), writetime(list1), writetime(map1), writetime(place1) FROM shop.every",
		"SELECT k, v, w, writetime(v) FROM shop.short", "SELECT * FROM shop.keys", "SELECT * FROM shop.hits", "SELECT * FROM shop.by_c"} {
		want, err := localcluster.Ask(t.Context(), client, consistency.Quorum, cql)
		got, err2 := localcluster.Ask(t.Context(), here, consistency.Quorum, cql)
		if err != nil || err2 != nil || len(want) == 0 {
			t.Fatal(cql, len(want), err, err2)
		}
		e2e.WantRows(t, got, want)
	}
}

// A list's elements are taken away by their index. One that ends between the read and the write must not shift the others, or put an index out of bounds.
func TestImportOfAListThatEndsMeanwhile(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	n, ctx := e2e.StartCluster(t, 1).Nodes[0], t.Context()
	e2e.Exec(t, e2e.Dial(t, n), e2e.ImportSchema[0], "CREATE TABLE shop.t (k int PRIMARY KEY, l list<int>)")
	s, err := session.Open(ctx, session.Options{Hosts: []string{e2e.CQLHost(n)}, Consistency: uint16(consistency.One)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	tables, err := cells.Tables(ctx, s, "shop", "t")
	if err != nil {
		t.Fatal(err)
	}
	w, read := cells.NewWriter(tables[0]), time.Now().Unix()-10
	element := func(n int32, end int64) cells.Cell {
		return cells.Cell{Column: 1, Value: types.AppendInt32(nil, n), Time: read*1e6 + int64(n), End: end}
	}
	have := &cells.Row{Key: [][]byte{types.AppendInt32(nil, 1)}, Read: read, Cells: []cells.Cell{element(1, 0), element(2, read+1), element(3, 0)}}
	want := &cells.Row{Key: have.Key, Cells: []cells.Cell{element(1, 0), element(4, 0)}}
	for _, c := range have.Cells {
		put := fmt.Sprintf("UPDATE shop.t USING TIMESTAMP %d AND TTL %d SET l = l + [%d] WHERE k = 1", c.Time, max(0, c.End-read), types.Int32(c.Value))
		if err := s.Write(ctx, &session.Write{Statements: []session.Statement{{CQL: put}}, Now: read}); err != nil {
			t.Fatal(err)
		}
	}
	c := w.Change(want, have, have.Newest())
	if err := s.Write(ctx, &session.Write{Statements: c.Statements, Now: c.Now}); err != nil {
		t.Fatal(err)
	}
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT l FROM shop.t"), []string{"[1, 4]"})
}

// importFrom gives the cluster to import from.
func importFrom(t *testing.T) (string, *wire.Client) {
	t.Helper()
	if *importSource == "" {
		n := e2e.StartCluster(t, 1).Nodes[0]
		return e2e.CQLHost(n), e2e.Dial(t, n)
	}
	client, err := wire.Dial(t.Context(), *importSource, wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	e2e.Exec(t, client, "DROP KEYSPACE IF EXISTS shop")
	return *importSource, client
}

// awaitRows returns when a cluster has so many rows of what is imported.
func awaitRows(t *testing.T, n *localcluster.Node, count int64) {
	ctx := t.Context()
	client, err := n.Dial(ctx)
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = client.Close() }()
	for ctx.Err() == nil {
		if res, err := client.Query(ctx, "SELECT count(*) FROM shop.every", nil); err == nil && res.Next() && types.Int64(res.Row()[0]) >= count {
			return
		}
	}
}

// importFollow runs `nodedb import --follow` until what was done meanwhile has been brought.
func importFollow(t *testing.T, change func(), args ...string) {
	t.Helper()
	cmd := exec.Command(e2e.Binary(), append([]string{"import"}, args...)...)
	told, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	change()
	changed := time.Now().UTC().Format(time.DateTime)
	var said bytes.Buffer
	heard := io.TeeReader(told, &said)
	for lines := bufio.NewScanner(heard); lines.Scan(); {
		if _, since, ok := strings.Cut(lines.Text(), "caught up with "); ok && since[:len(changed)] > changed {
			break
		}
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, heard)
	if err := cmd.Wait(); err != nil {
		t.Fatalf("import --follow ended with %v: %s", err, said.Bytes())
	}
}

// TestImportFolder brings the files of a snapshot into a cluster that has something older already, and compares it with what the statements behind that snapshot make of another.
func TestImportFolder(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	const folder = "../../../../query/client/sstable/testdata/"
	command := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), e2e.Binary(), args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	for _, file := range []string{"data1.cql", "data2.cql", "data3.cql"} {
		command("shell", e2e.CQLHost(from), "-f", folder+file)
	}
	command("shell", e2e.CQLHost(to), "-f", folder+"data1.cql")
	for range 2 { // the second time changes nothing
		command("import", folder+"snapshot", e2e.CQLHost(to))
		if summary, status := importRun(t, nil, e2e.CQLHost(from), e2e.CQLHost(to), "--verify", "--only", "files.every,files.plain"); status != 0 || summary["rows"].(float64) < 100 {
			t.Errorf("the files have something else than the statements say: %v", summary)
		}
	}
	e2e.WantRows(t, e2e.Ask(t, to, consistency.Quorum, "SELECT k, v, writetime(v) FROM files.ends"), []string{"1|long|1790000000000000"})
	if ttl := e2e.Ask(t, to, consistency.Quorum, "SELECT ttl(v) FROM files.ends"); len(ttl) != 1 || ttl[0] == "null" {
		t.Errorf("its time to live is %v", ttl)
	}
}

// TestImportFormats: snapshots after formats.cql, with a flush where it says so, of Cassandra 5.0.6 (oa, da) and 3.11.17 (me, with LZ4 for Zstd, which it lacks).
func TestImportFormats(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	const folder = "../../../../query/client/sstable/testdata/"
	from := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Says(t, 0, "", "shell", e2e.CQLHost(from), "-f", folder+"formats.cql")
	for _, format := range []string{"oa", "da", "me"} {
		to := e2e.StartCluster(t, 1).Nodes[0]
		for range 2 { // the second time changes nothing
			e2e.Says(t, 0, "", "import", folder+format+".snapshot", e2e.CQLHost(to))
			for _, what := range []string{"* FROM wide", "c, writetime(v) FROM wide", "* FROM snappy", "* FROM deflate", "* FROM zstd", "* FROM old", "* FROM altered", "* FROM hits"} {
				cql := "SELECT " + strings.Replace(what, "FROM ", "FROM formats.", 1)
				e2e.WantRows(t, e2e.Ask(t, to, consistency.One, cql), e2e.Ask(t, from, consistency.One, cql))
			}
		}
		if ttl := e2e.Ask(t, to, consistency.One, "SELECT ttl(again) FROM formats.altered WHERE k = 2"); len(ttl) != 1 || ttl[0] == "null" {
			t.Errorf("%s: the time to live is %v", format, ttl)
		}
		e2e.WantRows(t, e2e.Ask(t, to, consistency.One, "SELECT view_name FROM system_schema.views"), []string{"by_c"})
	}
}
