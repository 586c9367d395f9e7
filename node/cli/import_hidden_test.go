package cli

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
)

// hidingSource returns the arguments of an import from a source like an early Cassandra 3.11. The source refuses
// writetime() of columns whose names begin with hidden. For those named blank and plain, it answers as for unset.
func hidingSource(t *testing.T, tables string) (source, target *nodetest.Cluster, args string) {
	source, target = nodetest.Start(t), nodetest.Start(t)
	source.Exec(importKeyspace + tables)
	relay := relayAsCassandra(t, source, func(_ wire.Header, body []byte) *wire.Error {
		if bytes.Contains(body, []byte("writetime(hidden")) {
			return wire.Errorf(wire.CodeInvalid, "Cannot use selection function writeTime on collections")
		}
		for _, name := range []string{"(blank)", "(plain)"} {
			copy(body, bytes.ReplaceAll(body, []byte(name), []byte("(unset)")))
		}
		return nil
	})
	return source, target, relay + " " + target.Hosts()[0]
}

// wantJSON checks the first row of a query, whose selectors are given without SELECT.
func wantJSON(t *testing.T, db *nodetest.Cluster, query, pattern string) {
	t.Helper()
	got, err := firstValue(t, db, "", "SELECT JSON "+query)
	if err != nil || !bytes.Contains(got, []byte(pattern)) {
		t.Errorf("%s: got %s (%v), want %s in it", query, got, err, pattern)
	}
}

func wantExpiring(t *testing.T, db *nodetest.Cluster) {
	t.Helper()
	if got, err := firstValue(t, db, "", "SELECT JSON ttl(hidden) FROM ks.t"); got == nil || bytes.Contains(got, []byte("null")) {
		t.Errorf("got %s (%v), want a TTL", got, err)
	}
}

func TestImportKeepsValuesWithHiddenTTLs(t *testing.T) {
	_, target, args := hidingSource(t, `CREATE TABLE ks.t (k int PRIMARY KEY, hidden list<int>, code int);
		INSERT INTO ks.t (k, hidden) VALUES (1, [1]); UPDATE ks.t USING TTL 9000 SET code = 1 WHERE k = 1`)
	wantImport(t, args, 0, "ks.t: the source does not report the write time and TTL of the columns hidden", "never expire")
	wantJSON(t, target, "ttl(hidden) AS left FROM ks.t", "null")
	wantImport(t, args+" --verify", 0, "columns hidden, so these were not compared")

	wantImport(t, args+" --hidden-ttl row", 0, " 1 written", "a row expires here with its last value")
	wantExpiring(t, target)
	wantImport(t, args+" --verify --write-delay=0", exitDiffers, " 1 differ")
	wantImport(t, args, 0, " 1 written") // The same repairs the import of an earlier release.
	wantJSON(t, target, "hidden, ttl(hidden) AS left FROM ks.t", `[1], "left": [null]`)
}

func TestImportFollowsColumnsWithHiddenTimestamps(t *testing.T) {
	source, target, args := hidingSource(t, `CREATE TYPE ks.pair (a int);
		CREATE TABLE ks.t (k int PRIMARY KEY, hidden frozen<list<int>>, blank pair, plain int, unset int)`)
	for _, n := range []int{3, 2, 1} { // A lower value loses if the timestamps are equal.
		source.Exec(fmt.Sprintf("UPDATE ks.t SET hidden = [%d], blank = {a: %[1]d}, plain = %[1]d WHERE k = 1", n))
		wantImport(t, args+" --json", 0, `"hidden_columns":["ks.t.blank","ks.t.hidden","ks.t.plain"]`)
		wantJSON(t, target, "hidden, blank, plain FROM ks.t", fmt.Sprintf(`[%d], "blank": {"a": %[1]d}, "plain": %[1]d`, n))
	}
	wantImport(t, args, 0, " 0 written")
}

func TestImportAsksWhenNoRowWouldExpire(t *testing.T) {
	_, target, args := hidingSource(t, `CREATE TABLE ks.t (k int PRIMARY KEY, hidden set<int>)
		WITH default_time_to_live = 9000; INSERT INTO ks.t (k, hidden) VALUES (1, {1})`)
	port := vnodes.ParseAddress(target.Nodes[0].Endpoints().HTTP).Port()
	wantImport(t, fmt.Sprint(args, " --check --json --http-port ", port), exitFault, "--hidden-ttl is required", "ks.t.hidden")
	wantImport(t, args+" --hidden-ttl never", exitUsage, "keep or row")
	wantImport(t, args, exitFailed, "--hidden-ttl is required")
	if _, err := firstValue(t, target, "", "SELECT k FROM ks.t"); err == nil {
		t.Error("the import has created the table before it stopped")
	}
	wantImport(t, args+" --schema-only", 0, "1 tables exist")
	wantImport(t, args+" --hidden-ttl keep", 0, "despite default_time_to_live")
	wantJSON(t, target, "ttl(hidden) AS left FROM ks.t", "null")
	wantImport(t, args+" --hidden-ttl row", 0, " 1 written")
	wantExpiring(t, target)
	wantImport(t, args+" --hidden-ttl row --verify", 0, " 0 differ")
}

func TestImportReportsRowsWithAPartialClusteringKey(t *testing.T) {
	source, target := nodetest.Start(t), nodetest.Start(t)
	source.Exec(importKeyspace + `CREATE TABLE ks.t (k int, c int, d int, v int, PRIMARY KEY (k, c, d))
		WITH COMPACT STORAGE AND CLUSTERING ORDER BY (c ASC, d DESC);
		INSERT INTO ks.t (k, c, v) VALUES (1, 1, 1); INSERT INTO ks.t (k, c, d, v) VALUES (1, 1, 1, 2)`)
	args := source.Hosts()[0] + " " + target.Hosts()[0]
	wantImport(t, args, exitRejects, "requires COMPACT STORAGE", " 1 written")
	wantImport(t, args+" --verify --write-delay=0", exitDiffers, "d = null", "2 rows compared", " 1 differ")
}
