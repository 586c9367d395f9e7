package measure

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// orderedPairs is the number of pairs of measurements.
const orderedPairs = 5

const (
	costRows     = 60_000
	costInFlight = 32
	scannedKeys  = 100
)

// BenchmarkOrderedCost compares the nodes' CPU time for an ordered table with that for a hashed one, and its scans with slices
// of one partition. All requests are prepared, and at QUORUM.
func BenchmarkOrderedCost(b *testing.B) {
	for _, nodes := range []int{3, 6} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) { measureOrdered(b, e2e.StartCluster(b, nodes)) })
	}
}

// costRunner sends statements that have a key as their first value. A second value is the end of a scan from that key.
type costRunner struct {
	b       *testing.B
	c       *localcluster.Cluster
	clients []*wire.Client
}

// run sends a statement for count keys all over the table, and returns the nodes' CPU time for each.
func (r *costRunner) run(statement string, count, wantRows int) time.Duration {
	var all errgroup.Group
	markers, before := strings.Count(statement, "?"), cpuOf(r.b, r.c)
	for lane := range costInFlight {
		all.Go(func() error {
			client := r.clients[lane%len(r.clients)]
			prepared, err := client.Prepare(r.b.Context(), statement)
			for i := lane; i < count && err == nil; i += costInFlight {
				k := int64(i * 7919 % costRows)
				if wantRows == scannedKeys {
					k = min(k, costRows-scannedKeys)
				}
				values := [][]byte{types.AppendInt64(nil, k), types.AppendInt64(nil, k+scannedKeys)}
				params := &wire.Params{Consistency: uint16(consistency.Quorum), Values: values[:markers]}
				var result *wire.Result
				result, err = client.Execute(r.b.Context(), prepared, params)
				rows := 0
				for err == nil && wantRows > 0 && result.Next() {
					rows++
				}
				if err == nil && rows != wantRows {
					err = fmt.Errorf("key %d gives %d rows, want %d", k, rows, wantRows)
				}
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		r.b.Fatalf("%s: %v", statement, err)
	}
	return (cpuOf(r.b, r.c) - before) / time.Duration(count)
}

// compare logs the median ratio of the CPU times of two statements, which take turns at being first.
func (r *costRunner) compare(name, ordered, other string, count, wantRows int) {
	var ratios []float64
	took := map[string]time.Duration{}
	for pair := range orderedPairs {
		turns := []string{ordered, other}
		for _, statement := range []string{turns[pair%2], turns[1-pair%2]} {
			took[statement] = r.run(statement, count, wantRows)
		}
		ratios = append(ratios, float64(took[ordered])/float64(took[other]))
	}
	slices.Sort(ratios)
	r.b.ReportMetric(ratios[len(ratios)/2], name+"-cpu-ratio")
	r.b.Logf("%s: the median ratio is %.2f, from %.2f to %.2f; the last pair took %v and %v", name, ratios[len(ratios)/2],
		ratios[0], ratios[len(ratios)-1], took[ordered], took[other])
}

func measureOrdered(b *testing.B, c *localcluster.Cluster) {
	r := &costRunner{b: b, c: c}
	for _, n := range c.Nodes {
		r.clients = append(r.clients, e2e.Dial(b, n))
	}
	var cuts []string
	for k := costRows / 24; k < costRows; k += costRows / 24 {
		cuts = append(cuts, fmt.Sprintf("(%d)", k))
	}
	e2e.Exec(b, r.clients[0], "CREATE KEYSPACE cost"+e2e.SimpleRF3, "CREATE TABLE cost.hashed (p int, k bigint PRIMARY KEY, v text)",
		"CREATE TABLE cost.ordered (p int, k bigint PRIMARY KEY, v text) WITH ordered = true",
		"CREATE TABLE cost.sliced (p int, k bigint, v text, PRIMARY KEY (p, k))",
		"ALTER TABLE cost.ordered SPLIT AT VALUES "+strings.Join(cuts, ", "))
	insert := func(table string) string {
		return fmt.Sprintf("INSERT INTO cost.%s (p, k, v) VALUES (0, ?, '%0100d')", table, 0)
	}
	for _, table := range []string{"hashed", "sliced", "ordered"} {
		r.run(insert(table), costRows, 0)
	}
	for _, n := range c.Nodes {
		for _, verb := range []string{"flush", "compact"} {
			if out, status := e2e.Run(b, nil, "nodetool", "-h", n.Address, verb); status != 0 {
				b.Fatal(out)
			}
		}
	}
	r.compare("reads", "SELECT k, v FROM cost.ordered WHERE k = ?", "SELECT k, v FROM cost.hashed WHERE k = ?", costRows/3, 1)
	r.compare("scans", "SELECT k, v FROM cost.ordered WHERE k >= ? AND k < ?",
		"SELECT k, v FROM cost.sliced WHERE p = 0 AND k >= ? AND k < ?", 4000, scannedKeys)
	r.compare("writes", insert("ordered"), insert("hashed"), costRows/6, 0)
}
