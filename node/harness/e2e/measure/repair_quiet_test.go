package measure

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

// quietRows is the size of the table.
const quietRows = 1_000_000

// quietLong is how long each setting is measured.
const quietLong = time.Minute

// Three nodes with data and without requests: the processor time of each with comparison off, at the default target and at 30 s.
func BenchmarkRepairQuiet(b *testing.B) {
	c := e2e.NewCluster(b, 3, map[string]string{"commitlog-sync": "periodic"})
	maps.Copy(c.Flags, notComparing)
	e2e.Start(b, c, c.Nodes...)
	e2e.Exec(b, e2e.Dial(b, c.Nodes[0]), "CREATE KEYSPACE big"+e2e.SimpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v text)")
	var csv strings.Builder
	csv.WriteString("k,v\n")
	for n := range quietRows {
		fmt.Fprintf(&csv, "%d,%s\n", n, e2e.LoadedValue)
	}
	e2e.LoadRows(b, c.Nodes[0], "big.t", csv.String())
	for _, setting := range []struct {
		name  string
		flags map[string]string
	}{
		{"off", notComparing},
		{"24h", map[string]string{"anti-entropy-target": defaultTarget.String(), "anti-entropy-grace": "1s"}},
		{"30s", map[string]string{"anti-entropy-target": "30s", "anti-entropy-grace": "1s"}},
	} {
		measureQuiet(b, c, setting.name, setting.flags)
	}
}

// measureQuiet starts the nodes anew with a setting and, once they have compared everything as nodes do that come up, measures them.
func measureQuiet(b *testing.B, c *localcluster.Cluster, name string, flags map[string]string) {
	b.Helper()
	if err := c.Stop(); err != nil {
		b.Fatal(err)
	}
	maps.Copy(c.Flags, flags)
	e2e.Start(b, c, c.Nodes...)
	const sessions, scanned = "nodedb_anti_entropy_sessions_total", "nodedb_anti_entropy_scanned_bytes_total"
	if name != "off" {
		e2e.Eventually(b, func() string { return e2e.Not(e2e.Counter(b, c, sessions) > 0, "no range is compared") })
		ranges := len(e2e.Ask(b, c.Nodes[0], consistency.One, "SELECT table_name FROM system_views.anti_entropy"))
		e2e.Eventually(b, func() string {
			return e2e.Not(e2e.Counter(b, c, sessions) >= float64(ranges), "not all ranges are compared")
		})
	}
	before, done, read := cpuOf(b, c), e2e.Counter(b, c, sessions), e2e.Counter(b, c, scanned)
	<-e2e.Deadline(b, quietLong).Done()
	cpu := cpuOf(b, c) - before
	b.ReportMetric(100*cpu.Seconds()/quietLong.Seconds()/float64(len(c.Nodes)), "%-of-a-core-"+name)
	b.Logf("anti_entropy_target %s: %s of CPU in %s on three nodes together, %.2f%% of one core each; %d comparisons of a range read %.1f MiB where they were driven; %d rows",
		name, cpu, quietLong, 100*cpu.Seconds()/quietLong.Seconds()/float64(len(c.Nodes)), int(e2e.Counter(b, c, sessions)-done), (e2e.Counter(b, c, scanned)-read)/(1<<20), quietRows)
}
