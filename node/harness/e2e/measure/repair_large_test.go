package measure

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// repairRows is the size of the table, of which one row in a hundred is made different.
func repairRows() int { return testscale.Count(1_000_000, 1_000_000, 5_000_000) }

// cpuTicks is the processor time that a process has used, in ticks of 10 ms.
func cpuTicks(t testing.TB, n *localcluster.Node) (ticks int64) {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(raw[strings.LastIndexByte(string(raw), ')')+2:]))
	var user, system int64
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		t.Fatal(err)
	}
	return user + system
}

func cpuOf(t testing.TB, c *localcluster.Cluster) (total time.Duration) {
	for _, n := range c.Nodes {
		total += time.Duration(cpuTicks(t, n)) * 10 * time.Millisecond
	}
	return total
}

// Three nodes, many rows, one in a hundred missed by the third: what a repair exchanges against what differs, how long until a verification finds nothing, and
// what the always-on comparison costs while nothing differs.
func BenchmarkRepairLarge(b *testing.B) {
	c := e2e.NewCluster(b, 3, map[string]string{"max-hints-size-per-host": "1B", "anti-entropy-grace": "24h", "anti-entropy-throttle": "0", "commitlog-sync": "periodic"})
	e2e.Start(b, c, c.Nodes...)
	e2e.Exec(b, e2e.Dial(b, c.Nodes[0]), "CREATE KEYSPACE big WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE big.t (k bigint PRIMARY KEY, v text)")
	value := strings.Repeat("0123456789", 10)
	load := func(rows, each int, version string) {
		name := filepath.Join(b.TempDir(), "rows.csv")
		var csv []byte
		csv = append(csv, "k,v\n"...)
		for n := 0; n < rows; n += each {
			csv = fmt.Appendf(csv, "%d,%s%s\n", n, version, value)
		}
		if err := os.WriteFile(name, csv, 0o600); err != nil {
			b.Fatal(err)
		}
		cmd := exec.Command(e2e.Binary(), "load", name, "--table", "big.t", c.Nodes[0].Address)
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("load: %v\n%s", err, out)
		}
	}
	begun := time.Now()
	load(repairRows(), 1, "a")
	b.Logf("%d rows of %d bytes loaded in %s", repairRows(), len(value)+1+8, time.Since(begun).Round(time.Second))
	runRepair(b, c, "--now")
	idle := cpuOf(b, c)
	begun = time.Now()
	runRepair(b, c, "--now")
	b.Logf("a comparison of all ranges, all equal: %s of CPU on all nodes together, in %s; at one a day that is %.4f%% of a core",
		cpuOf(b, c)-idle, time.Since(begun).Round(time.Millisecond), 100*(cpuOf(b, c)-idle).Seconds()/86400)
	e2e.Kill(b, c.Nodes[2])
	load(repairRows(), 100, "b")
	e2e.Start(b, c, c.Nodes[2])
	differing := repairRows() / 100
	begun = time.Now()
	runRepair(b, c, "--now")
	b.ReportMetric(time.Since(begun).Seconds(), "repair-s")
	b.Logf("repaired %d rows (%d bytes of values and keys) in %s", differing, differing*(len(value)+1+8), time.Since(begun).Round(time.Millisecond))
	if out := runRepair(b, c, "--verify"); !strings.Contains(out, "the replicas are equal") {
		b.Error(out)
	}
	b.Logf("and verified %s after the repair began", time.Since(begun).Round(time.Millisecond))
}

func runRepair(t testing.TB, c *localcluster.Cluster, how string) string {
	t.Helper()
	out, errs, status := e2e.RepairRun(t, "big.t", how, c.Nodes[0].Address)
	if status != 0 {
		t.Fatalf("%s exits %d\n%s%s", how, status, out, errs)
	}
	t.Log(how, ": ", strings.TrimSpace(out))
	return out
}
