package measure

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/bench"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

var enduranceMinutes = flag.Int("minutes", 60, "length of BenchmarkEndurance")

const (
	enduranceRows = 100_000
	enduranceRate = 1000 // reads and overwrites a second
	// A minute has a burst at full speed, a steady load while a node is down, and one after it has returned.
	burstFor, downFor, steadyFor = 2 * time.Second, 15 * time.Second, 25 * time.Second
	// mostDrift is by how much a figure may get worse between the first and the last sixth of the run.
	mostDrift = 1.3
)

// minute has the figures of one minute. Memory and goroutines are those of the node that is never killed.
type minute struct{ throughput, p99, residentMiB, goroutines float64 }

// Three nodes serve inserts, overwrites, reads, transactions, counters and SQL at QUORUM. Every minute, the second
// or the third is killed. The last sixth of the run has the throughput, p99, memory and goroutines of the first, and
// every acknowledged insert is there in the end.
func BenchmarkEndurance(b *testing.B) {
	b.Setenv("GOMEMLIMIT", "1GiB")
	c := e2e.StartCluster(b, 3)
	admin := e2e.Dial(b, c.Nodes[0])
	e2e.Exec(b, admin, "CREATE KEYSPACE big"+e2e.SimpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v text)")
	var csv strings.Builder
	csv.WriteString("k,v\n")
	for n := range enduranceRows {
		fmt.Fprintf(&csv, "%d,%s\n", n, e2e.LoadedValue)
	}
	e2e.LoadRows(b, c.Nodes[0], "big.t", csv.String())
	inserts := &localcluster.Workload{Table: "big.inserts", Nodes: c.Nodes, Writers: 3, Window: 8, Pause: 5 * time.Millisecond}
	if err := inserts.Setup(b.Context(), admin); err != nil {
		b.Fatal(err)
	}
	burst(b, c, false)
	inserts.Start(b.Context())
	var minutes []minute
	for i, tick := 0, time.Tick(time.Minute); i < *enduranceMinutes; i++ {
		m := oneMinute(b, c, c.Nodes[1+i%2])
		b.Logf("minute %d: %.0f requests/s, p99 %.1f ms, %.0f MiB, %.0f goroutines", i+1, m.throughput, m.p99, m.residentMiB, m.goroutines)
		minutes = append(minutes, m)
		<-tick
	}
	inserts.Stop()
	acked, unknown := inserts.Counts()
	for _, n := range c.Nodes {
		lost, examples, err := inserts.Verify(b.Context(), n)
		if err != nil || lost > 0 {
			b.Errorf("through node %d: %d acknowledged inserts are lost, for example %v: %v", n.Index, lost, examples, err)
		}
	}
	b.Logf("%d inserts were acknowledged, and %d ended in an error", acked, unknown)
	compareEnds(b, minutes)
}

// burst runs several workloads at full speed, and returns the rate of YCSB A. No request may fail.
func burst(b *testing.B, c *localcluster.Cluster, loaded bool) float64 {
	o := bench.Options{Workloads: []string{"a", "bank", "counter"}, Rows: 10_000, Seconds: burstFor, Keep: loaded}
	for _, n := range c.Nodes {
		o.Hosts, o.Pids = append(o.Hosts, n.CQL()), append(o.Pids, n.Pid())
	}
	report, err := bench.Run(b.Context(), o)
	if err != nil {
		b.Fatal(err)
	}
	return report.Results[0].OpsPerSec
}

func oneMinute(b *testing.B, c *localcluster.Cluster, victim *localcluster.Node) (m minute) {
	m.throughput = burst(b, c, true)
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *localcluster.Node) bool { return n == victim })
	load := e2e.NewSteadyLoad(b, others, "big.t", enduranceRows, enduranceRate)
	defer load.Close()
	e2e.Kill(b, victim)
	_, failedWhileDown := load.Run(downFor)
	e2e.Start(b, c, victim)
	var steady e2e.Sample
	steady.Latencies, steady.Failed = load.Run(steadyFor)
	if failed := failedWhileDown + steady.Failed; failed > 0 {
		b.Errorf("%d requests failed on the nodes that stayed up", failed)
	}
	m.p99 = e2e.Millis(steady.P99())
	m.residentMiB, m.goroutines = float64(residentMiB(b, c.Nodes[0])), e2e.CounterOf(b, c.Nodes[0], "go_goroutines")
	got := e2e.Ask(b, c.Nodes[0], consistency.Quorum, "SELECT count(DISTINCT k) FROM big.t")
	if !slices.Equal(got, []string{e2e.Itoa(enduranceRows)}) {
		b.Errorf("SQL counts %v rows, want %d", got, enduranceRows)
	}
	return m
}

// compareEnds reports the medians of the first and the last sixth.
func compareEnds(b *testing.B, minutes []minute) {
	n := max(1, len(minutes)/6)
	for _, figure := range []struct {
		name         string
		of           func(minute) float64
		moreIsBetter bool
	}{
		{"requests/s", func(m minute) float64 { return m.throughput }, true},
		{"p99 in ms", func(m minute) float64 { return m.p99 }, false},
		{"resident MiB", func(m minute) float64 { return m.residentMiB }, false},
		{"goroutines", func(m minute) float64 { return m.goroutines }, false},
	} {
		median := func(some []minute) float64 {
			var values []float64
			for _, m := range some {
				values = append(values, figure.of(m))
			}
			slices.Sort(values)
			return values[len(values)/2]
		}
		first, last := median(minutes[:n]), median(minutes[len(minutes)-n:])
		b.Logf("%s: %.1f in the first %d minutes, %.1f in the last", figure.name, first, n, last)
		if figure.moreIsBetter && first > mostDrift*last || !figure.moreIsBetter && last > mostDrift*first {
			missedTarget(b, "%s got worse", figure.name)
		}
	}
}
