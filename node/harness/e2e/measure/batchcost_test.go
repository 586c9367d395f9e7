package measure

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

// batchCost is the number of batches of each kind.
const batchCost = 6000

// BenchmarkBatchCost compares logged batches over two partitions with unlogged ones: latency and the nodes' CPU, in turns, for one client and for sixteen.
func BenchmarkBatchCost(b *testing.B) {
	c := e2e.StartCluster(b, 3)
	e2e.Exec(b, e2e.Dial(b, c.Nodes[0]), "CREATE KEYSPACE cost"+e2e.SimpleRF3, "CREATE TABLE cost.a (k int PRIMARY KEY, v text)", "CREATE TABLE cost.b (k int PRIMARY KEY, v text)")
	for _, clients := range []int{1, 16} {
		var took, cpu [2][]time.Duration // unlogged, logged
		for range 6 {
			for i, kind := range []string{"UNLOGGED ", ""} {
				before := cpuOf(b, c)
				took[i] = append(took[i], sendBatches(b, c, kind, clients, batchCost/6)...)
				cpu[i] = append(cpu[i], cpuOf(b, c)-before)
			}
		}
		var median, spent [2]time.Duration
		for i := range took {
			slices.Sort(took[i])
			median[i] = took[i][len(took[i])/2]
			for _, d := range cpu[i] {
				spent[i] += d / time.Duration(len(took[i]))
			}
		}
		b.ReportMetric(float64(median[1])/float64(median[0]), fmt.Sprintf("latency-ratio-%d-clients", clients))
		b.ReportMetric(float64(spent[1])/float64(spent[0]), fmt.Sprintf("cpu-ratio-%d-clients", clients))
		b.Logf("%d clients: median %v unlogged, %v logged (%.2fx); CPU of all nodes %v a batch unlogged, %v logged (%.2fx)", clients, median[0], median[1],
			float64(median[1])/float64(median[0]), spent[0], spent[1], float64(spent[1])/float64(spent[0]))
	}
}

// sendBatches sends n batches at QUORUM, over two partitions in two tables, and gives how long each took.
func sendBatches(t testing.TB, c *localcluster.Cluster, kind string, clients, n int) (took []time.Duration) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for i := range clients {
		client := e2e.Dial(t, c.Nodes[i%len(c.Nodes)])
		all.Go(func() {
			for k := range n / clients {
				begun := time.Now()
				e2e.ExecIn(t, client, fmt.Sprintf("BEGIN %sBATCH INSERT INTO cost.a (k, v) VALUES (%d, 'value'); INSERT INTO cost.b (k, v) VALUES (%d, 'value'); APPLY BATCH",
					kind, i*n+k, -i*n-k))
				mu.Lock()
				took = append(took, time.Since(begun))
				mu.Unlock()
			}
		})
	}
	all.Wait()
	return took
}
