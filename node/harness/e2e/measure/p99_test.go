package measure

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// p99Seconds is the length of the load.
const p99Seconds = 30

// benchP99 runs inserts against a host, and returns their number and the p99 that the client measured, in seconds.
func benchP99(t testing.TB, host string) (count, p99 float64) {
	t.Helper()
	// A client on a machine of its own doesn't wait for the node's compactions. Real-time priority stands in for that.
	out, err := exec.CommandContext(t.Context(), "chrt", "--fifo", "1",
		e2e.Binary(), "bench", "--only", "insert", "--in-flight", "16", "--warmup", "0", "--seconds", fmt.Sprint(p99Seconds), "--json", "--quiet", host).Output()
	var report struct {
		Results []struct {
			Latency struct {
				Count float64
				P99   float64 `json:"p99_us"`
			}
		}
	}
	if err != nil || json.Unmarshal(out, &report) != nil || len(report.Results) != 1 {
		t.Fatalf("nodedb bench: %v: %s", err, out)
	}
	return report.Results[0].Latency.Count, report.Results[0].Latency.P99 / 1e6
}

// writeP99 returns the number of CQL writes on a page of metrics, and their p99 as histogram_quantile computes it.
func writeP99(page string) (count, p99 float64) {
	buckets := map[float64]float64{}
	series := regexp.MustCompile(`duration_seconds_bucket\{operation="write",protocol="cql",le="(.*)"\} (.*)`)
	for _, m := range series.FindAllStringSubmatch(page, -1) {
		bound, _ := strconv.ParseFloat(m[1], 64) // promtool checks the page's syntax
		buckets[bound], _ = strconv.ParseFloat(m[2], 64)
		count = max(count, buckets[bound])
	}
	var lower, below float64
	for _, upper := range slices.Sorted(maps.Keys(buckets)) {
		if buckets[upper] >= 0.99*count {
			return count, lower + (upper-lower)*(0.99*count-below)/(buckets[upper]-below)
		}
		lower, below = upper, buckets[upper]
	}
	return 0, 0
}

// BenchmarkP99MatchesBench compares the p99 in /metrics with the client's for the same requests. The client also waits for
// the network, whose share is at most the p99 of the same load on a server that does nothing.
func BenchmarkP99MatchesBench(b *testing.B) {
	if out, err := exec.Command("chrt", "--fifo", "1", "true").CombinedOutput(); err != nil {
		b.Skipf("requires chrt and the right to use it: %v: %s", err, out)
	}
	n := e2e.StartCluster(b, 1).Nodes[0]
	sent, client := benchP99(b, e2e.CQLHost(n))
	counted, server := writeP99(e2e.MetricsPage(b, n))
	e2e.Kill(b, n)

	null := exec.CommandContext(b.Context(), e2e.Binary(), "bench", "null", "--listen", n.CQL())
	if err := null.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = null.Wait() }) // the test's context has ended it
	e2e.Eventually(b, func() string {
		c, err := net.Dial("tcp", n.CQL())
		if err != nil {
			return err.Error()
		}
		return e2e.Not(c.Close() == nil, "a closed connection")
	})
	_, network := benchP99(b, n.CQL())

	b.Logf("p99: %.0f µs in /metrics (%.0f writes), %.0f µs at the client (%.0f writes), %.0f µs for the network",
		server*1e6, counted, client*1e6, sent, network*1e6)
	b.ReportMetric(server/client, "p99-ratio")
	if counted < sent || counted > 1.01*sent {
		b.Error("the node and the client did not measure the same writes")
	}
	if server > 1.1*client || server < 0.9*(client-network) {
		missedTarget(b, "the two differ by more than 10%%")
	}
}
