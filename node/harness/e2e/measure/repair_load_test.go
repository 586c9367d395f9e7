package measure

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

const (
	repairLoadRows = 300_000
	repairLoadRate = 1000             // requests a second, on all nodes together
	repairLoadLong = 30 * time.Second // of each half of a pair
	repairPairs    = 5

	// mostComparisonCosts is what the p99 of requests may rise to while replicas are compared.
	mostComparisonCosts = 1.1
	// defaultTarget and defaultGrace are what a node has that is told nothing else. The grace is longer than warmUp.
	defaultTarget = 24 * time.Hour
	defaultGrace  = 10 * time.Second
)

// notComparing is what the halves without comparison start their nodes with.
var notComparing = map[string]string{"anti-entropy-target": "8760h", "anti-entropy-grace": "8760h"}

// purging is a setting with purge on or off. A round begins when warmUp is over.
func purging(setting map[string]string, purge string) map[string]string {
	setting = maps.Clone(setting)
	setting["purge"], setting["purge-interval"] = purge, "6s"
	return setting
}

// comparing is what the others start theirs with. At the default target a node with a gigabyte compares half a megabyte in half a minute;
// but each was just started, and so has all its ranges compared once, after the grace, while requests are measured. At 30 s they are compared 2,880 times as often.
func comparing(target time.Duration) map[string]string {
	if target >= defaultTarget {
		return map[string]string{"anti-entropy-target": target.String(), "anti-entropy-grace": defaultGrace.String()}
	}
	return map[string]string{"anti-entropy-target": target.String(), "anti-entropy-grace": "1s"}
}

// Three nodes, reads and writes of random rows at QUORUM and at a fixed rate: the p99 while replicas are compared and deleted rows purged against the p99 while they are not, in
// pairs that take turns in which half comes first. A latency counts from when its request was due.
func BenchmarkRepairUnderLoad(b *testing.B) {
	for _, target := range []time.Duration{30 * time.Second, defaultTarget} {
		b.Run(target.String(), func(b *testing.B) { repairUnderLoad(b, target) })
	}
}

func repairUnderLoad(b *testing.B, target time.Duration) {
	c := e2e.NewCluster(b, 3, map[string]string{"commitlog-sync": "periodic"})
	maps.Copy(c.Flags, notComparing)
	e2e.Start(b, c, c.Nodes...)
	e2e.Exec(b, e2e.Dial(b, c.Nodes[0]), "CREATE KEYSPACE big"+e2e.SimpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v text) WITH gc_grace_seconds = 0")
	var csv strings.Builder
	csv.WriteString("k,v\n")
	for n := range repairLoadRows {
		fmt.Fprintf(&csv, "%d,%s\n", n, e2e.LoadedValue)
	}
	e2e.LoadRows(b, c.Nodes[0], "big.t", csv.String())
	var ratios []float64
	freed := 0.0
	for pair := range repairPairs {
		var on, off e2e.Sample
		if pair%2 == 0 {
			on, off = measureHalf(b, c, purging(comparing(target), "on")), measureHalf(b, c, purging(notComparing, "off"))
		} else {
			off, on = measureHalf(b, c, purging(notComparing, "off")), measureHalf(b, c, purging(comparing(target), "on"))
		}
		ratio := float64(on.P99()) / float64(off.P99())
		ratios, freed = append(ratios, ratio), freed+on.Freed
		b.Logf("pair %d: p99 %.2f ms comparing, %.2f ms not: %.2fx; p50 %.2f and %.2f ms; CPU %.2f and %.2f cores; "+
			"%.1f%% and %.1f%% of the machine stolen by its host; %d requests, %d failed; %d comparisons of a range read %.1f MiB/s where they were driven",
			pair+1, e2e.Millis(on.P99()), e2e.Millis(off.P99()), ratio, e2e.Millis(on.At(0.5)), e2e.Millis(off.At(0.5)), on.Cores, off.Cores, on.Stolen, off.Stolen,
			len(on.Latencies)+len(off.Latencies), on.Failed+off.Failed, int(on.Sessions), on.Scanned/repairLoadLong.Seconds()/(1<<20))
		if on.Sessions == 0 || off.Sessions != 0 {
			b.Errorf("%d comparisons where there should be some, %d where there should be none", int(on.Sessions), int(off.Sessions))
		}
	}
	if b.Logf("%.0f bytes were purged", freed); freed == 0 {
		b.Error("no half has purged")
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	b.Logf("median of %d pairs: %.2fx, at most %.1fx is wanted; %d rows, %d requests/s, compared every %s", len(ratios), median, mostComparisonCosts, repairLoadRows,
		repairLoadRate, target)
	b.ReportMetric(median, "p99-ratio")
	if median > mostComparisonCosts {
		missedTarget(b, "comparing replicas costs requests too much: %.2f", ratios)
	}
}

// measureHalf starts the nodes anew with a setting and measures requests.
func measureHalf(t testing.TB, c *localcluster.Cluster, setting map[string]string) (h e2e.Sample) {
	t.Helper()
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	maps.Copy(c.Flags, setting)
	e2e.Start(t, c, c.Nodes...)
	l := e2e.NewSteadyLoad(t, c.Nodes, "big.t", repairLoadRows, repairLoadRate)
	defer l.Close()
	for range 1000 {
		e2e.Exec(t, l.Clients[0], fmt.Sprintf("DELETE FROM big.t WHERE k = %d", rand.IntN(l.Rows)))
	}
	l.Run(e2e.WarmUp)
	cpu, sessions, scanned := cpuOf(t, c), e2e.Counter(t, c, "nodedb_anti_entropy_sessions_total"), e2e.Counter(t, c, "nodedb_anti_entropy_scanned_bytes_total")
	stolen, all := stolenTicks(t)
	h.Latencies, h.Failed = l.Run(repairLoadLong)
	stolenNow, allNow := stolenTicks(t)
	h.Stolen = 100 * float64(stolenNow-stolen) / float64(max(1, allNow-all))
	h.Cores = (cpuOf(t, c) - cpu).Seconds() / repairLoadLong.Seconds()
	h.Sessions = e2e.Counter(t, c, "nodedb_anti_entropy_sessions_total") - sessions
	h.Scanned = e2e.Counter(t, c, "nodedb_anti_entropy_scanned_bytes_total") - scanned
	h.Freed = e2e.Counter(t, c, "nodedb_purge_freed_bytes_total")
	if len(h.Latencies) == 0 {
		t.Fatalf("no request was answered, %d failed", h.Failed)
	}
	return h
}

// stolenTicks is how much time the machine had since it started, and how much of it the host gave to others, in ticks.
func stolenTicks(t testing.TB) (stolen, all int64) {
	t.Helper()
	raw, err := os.ReadFile("/proc/stat")
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(raw), "\n")
	for i, f := range strings.Fields(line)[1:] {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		if all += n; i == 7 {
			stolen = n
		}
	}
	return stolen, all
}
