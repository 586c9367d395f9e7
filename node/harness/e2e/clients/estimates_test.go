package clients

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestSizeEstimates: Spark and Trino cut a table into as many parts as its size asks for. They read that from one node, whose ranges stand for the others.
func TestSizeEstimates(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.StartCluster(t, 3)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE ks"+e2e.SimpleRF3, "CREATE TABLE ks.t (k int PRIMARY KEY, v text)")
	const rows, bytes = 20_000, 500
	var csv strings.Builder
	for i := range rows {
		fmt.Fprintf(&csv, "%d,%0*d\n", i, bytes, i)
	}
	e2e.LoadRows(t, c.Nodes[0], "ks.t", "k,v\n"+csv.String())
	ring := 0.0
	for _, n := range c.Nodes {
		var size, count, share float64
		for _, r := range e2e.Ask(t, n, consistency.One, "SELECT range_start, range_end, partitions_count, mean_partition_size FROM system.size_estimates WHERE keyspace_name = 'ks' AND table_name = 't'") {
			var values [4]int64
			for i, text := range strings.Split(r, "|") {
				v, err := strconv.ParseInt(text, 10, 64)
				if err != nil {
					t.Fatal(r, err)
				}
				values[i] = v
			}
			share += float64(uint64(values[1]-values[0])) / (1 << 64)
			count += float64(values[2])
			size += float64(values[2] * values[3])
		}
		ring += share
		if got := count / share; math.Abs(got-rows) > rows/5 {
			t.Errorf("%s: %.0f partitions, want about %d", n.Address, got, rows)
		}
		if got := size / share; math.Abs(got-rows*bytes) > rows*bytes/4 {
			t.Errorf("%s: %.0f bytes, want about %d", n.Address, got, rows*bytes)
		}
	}
	if math.Abs(ring-1) > 1e-9 {
		t.Errorf("the nodes' primary ranges make up %f of the ring", ring)
	}
}
