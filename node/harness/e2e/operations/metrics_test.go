package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/localcluster"
)

// p99Seconds is the length of the load.
const p99Seconds = 30

func metricsPage(t testing.TB, n *localcluster.Node) string {
	t.Helper()
	response, err := http.Get(n.URL("/metrics"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	page, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("/metrics: %s, %v: %s", response.Status, err, page)
	}
	return string(page)
}

// TestMonitoring checks the generated alerts and dashboard against a node that has every metric.
func TestMonitoring(t *testing.T) {
	dir := t.TempDir()
	operate(t, 0, "", "cert", "authority", "--dir", dir)
	operate(t, 0, "", "cert", "node", "--dir", dir, "127.0.0.1")
	c := newCluster(t, 1, map[string]string{
		"backup-destination": filepath.Join(dir, "backups"), "tls-ca": filepath.Join(dir, "ca.pem"),
		"tls-cert": filepath.Join(dir, "127.0.0.1.pem"), "tls-key": filepath.Join(dir, "127.0.0.1.key"),
	})
	start(t, c, c.Nodes...)
	n := c.Nodes[0]
	exec1(t, dial(t, n), "CREATE KEYSPACE k"+strings.Replace(simpleRF3, "3", "1", 1), "CREATE TABLE k.t (p int PRIMARY KEY)",
		"INSERT INTO k.t (p) VALUES (1)")
	page := metricsPage(t, n)
	alerts, dashboard := operate(t, 0, "(?s).+", "generate", "alerts"), operate(t, 0, "(?s).+", "generate", "dashboard")
	manual, err := os.ReadFile("../../../docs/operating/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`\b(nodedb|process)_\w+`).FindAllString(alerts+dashboard+string(manual), -1) {
		if !regexp.MustCompile(`(?m)^(# TYPE )?`+name+`[ {]`).MatchString(page) && !strings.HasPrefix(name, "nodedb_traces_") {
			t.Errorf("the node has no metric %s", name)
		}
	}
	for _, name := range regexp.MustCompile(`Nodedb\w+`).FindAllString(alerts, -1) {
		if !strings.Contains(string(manual), "`"+name+"`") {
			t.Errorf("the manual does not describe the alert %s", name)
		}
	}
	t.Run("promtool", func(t *testing.T) { checkWithPromtool(t, page, alerts, dashboard) })

	t.Run("the commit log before the first flush", func(t *testing.T) {
		const size = "nodedb_storage_commit_log_bytes"
		if out := operate(t, 0, "(?s).+", "status", strings.TrimPrefix(hostFlag(n), "--host=")); strings.Contains(out, "older release") {
			t.Errorf("the status is\n%s", out)
		}
		before := counterOf(t, n, size)
		exec1(t, dial(t, n), "INSERT INTO k.t (p) VALUES (2)")
		if after := counterOf(t, n, size); after <= before {
			t.Errorf("a write took the commit log from %v to %v bytes", before, after)
		}
	})

	t.Run("commit log and data", func(t *testing.T) {
		operate(t, 0, "", "flush", hostFlag(n))
		status, err := n.Status(deadline(t, wait))
		if err != nil {
			t.Fatal(err)
		}
		if s := status.Nodes[0]; s.DataBytes == 0 || s.LogBytes == 0 || s.DataBytes+s.LogBytes > s.LoadBytes || s.Unreported {
			t.Errorf("the sizes are %+v", s)
		}
	})

	t.Run("a restart keeps the age of the backup", func(t *testing.T) {
		const done = "nodedb_backup_done_timestamp_seconds"
		var soon []string
		for i := range 30 {
			soon = append(soon, time.Now().Add(time.Duration(i)*2*time.Second).UTC().Format(time.TimeOnly))
		}
		operate(t, 0, "", "settings", "backup_at="+strings.Join(soon, ","), hostFlag(n))
		eventually(t, func() string { return not(strings.Contains(readLog(t, n), "scheduled backup completed"), "a backup") })
		before := counterOf(t, n, done)
		kill(t, n)
		start(t, c, n)
		after := counterOf(t, n, done)
		least := time.Since(time.Unix(int64(after), 0)).Seconds()
		if age := counterOf(t, n, "nodedb_backup_age_seconds"); before == 0 || after < before || age < least {
			t.Errorf("the backup of %v is shown as of %v, with the age %v", before, after, age)
		}
	})
}

func checkWithPromtool(t *testing.T, page, alerts, dashboard string) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed")
	}
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(dashboard), &board); err != nil {
		t.Fatal(err)
	}
	queries := "groups:\n- name: dashboard\n  rules:\n" // as recording rules, so that promtool parses them
	for i, p := range board.Panels {
		queries += fmt.Sprintf("  - {record: panel%d, expr: %q}\n", i, strings.ReplaceAll(p.Targets[0].Expr, "$__rate_interval", "1m"))
	}
	tests, err := os.ReadFile("testdata/alerts_test.yml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"alerts.yml": alerts, "dashboard.yml": queries, "tests.yml": string(tests)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range []string{"check rules alerts.yml dashboard.yml", "test rules tests.yml", "check metrics"} {
		cmd := exec.CommandContext(deadline(t, time.Minute), "promtool", strings.Fields(line)...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(page)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", line, err, out)
		}
	}
}

// benchP99 runs inserts against a host, and returns their number and the p99 that the client measured, in seconds.
func benchP99(t testing.TB, host string) (count, p99 float64) {
	t.Helper()
	// A client on a machine of its own doesn't wait for the node's compactions. Real-time priority stands in for that.
	out, err := exec.CommandContext(t.Context(), "chrt", "--fifo", "1",
		binary, "bench", "--only", "insert", "--in-flight", "16", "--warm", "0", "--seconds", fmt.Sprint(p99Seconds), "--json", "--quiet", host).Output()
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
	n := startCluster(b, 1).Nodes[0]
	sent, client := benchP99(b, cqlHost(n))
	counted, server := writeP99(metricsPage(b, n))
	kill(b, n)

	null := exec.CommandContext(b.Context(), binary, "bench", "null", "--listen", n.CQL())
	if err := null.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = null.Wait() }) // the test's context has ended it
	eventually(b, func() string {
		c, err := net.Dial("tcp", n.CQL())
		if err != nil {
			return err.Error()
		}
		return not(c.Close() == nil, "a closed connection")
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

func TestBackupAgeCountsTheBackupCommand(t *testing.T) {
	const age = "nodedb_backup_age_seconds"
	c := newCluster(t, 1, nil)
	start(t, c, c.Nodes...)
	n, destination := c.Nodes[0], t.TempDir()
	operate(t, 1, "", "backup", destination, hostFlag(n)) // there is no table yet
	exec1(t, dial(t, n), "CREATE KEYSPACE k"+strings.Replace(simpleRF3, "3", "1", 1), "CREATE TABLE k.t (p int PRIMARY KEY)")
	operate(t, 0, "", "backup", destination, "k.t", hostFlag(n))
	if strings.Contains(metricsPage(t, n), "\n"+age) {
		t.Error("a failed backup or a backup of one table counts")
	}
	operate(t, 0, "", "backup", destination, hostFlag(n))
	kill(t, n)
	start(t, c, n)
	if !strings.Contains(metricsPage(t, n), "\n"+age) || counterOf(t, n, "nodedb_backup_done_timestamp_seconds") != 0 {
		t.Error("the backup has no age after a restart, or it counts as scheduled")
	}
}
