package measure

import (
	"maps"
	"os/exec"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/bench"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// What repair and purge take of nodes without requests. A day can't be waited for: so a quiet minute is measured with purge and without, and each of the two jobs
// once, as if it came as often as it may. Figures are those of all three nodes together.
func BenchmarkIdleWithData(b *testing.B) {
	const table = bench.DefaultKeyspace + ".usertable"
	c := e2e.NewCluster(b, 3, map[string]string{"commitlog-sync": "periodic", "anti-entropy-throttle": "0", "purge-interval": "5s", "purge": "off"})
	maps.Copy(c.Flags, notComparing)
	e2e.Start(b, c, c.Nodes...)
	command := func(args ...string) {
		if out, err := exec.CommandContext(b.Context(), e2e.Binary(), args...).CombinedOutput(); err != nil {
			b.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	cost := func(job func()) time.Duration {
		before := cpuOf(b, c)
		job()
		return cpuOf(b, c) - before
	}
	rows, first := testscale.Count(500_000, 500_000, 10_000_000)/3, c.Nodes[0] // of 1 KB: 10 GB in all at the full scale
	command("bench", first.Address, c.Nodes[1].Address, c.Nodes[2].Address, "--only", "insert1k", "--ops", e2e.Itoa(rows), "--seconds", "3600", "--warmup", "0", "--consistency", "ALL", "--quiet")
	e2e.Exec(b, e2e.Dial(b, first), "ALTER TABLE "+table+" WITH gc_grace_seconds = 0", "DELETE FROM "+table+" WHERE y_id = 'gone'")
	for _, n := range c.Nodes {
		command("nodetool", "-h", n.Address, "compact")
	}
	repair := cost(func() { command("repair", table, "--now", first.Address) })
	quietMinute := func() time.Duration { return cost(func() { e2e.Pass(time.Minute) }) }
	without := quietMinute()
	if err := c.Stop(); err != nil {
		b.Fatal(err)
	}
	c.Flags["purge"] = "on"
	e2e.Start(b, c, c.Nodes...)
	purge := cost(func() { // a count, and a round with its comparison and sweep
		for _, n := range c.Nodes {
			for until := e2e.Deadline(b, 20*time.Minute); e2e.CounterOf(b, n, "nodedb_purge_freed_bytes_total") == 0; e2e.Pass(time.Second) {
				if until.Err() != nil {
					b.Fatal("nothing is purged")
				}
			}
		}
	})
	with := quietMinute()
	// Rounds come eight times in the default grace of ten days. A table that nobody writes to is counted once more after each, and not between them.
	share := max(0, with-without).Minutes() + repair.Hours()/(defaultTarget.Hours()*3/4) + purge.Hours()/30
	b.Logf("%d rows a node; CPU: a quiet minute %v with purge and %v without, a comparison that reads all %v, a count and a round of purge %v: at most %.2f%% of a core a node, beside the %.2f%% "+
		"that it takes anyway", rows, with, without, repair, purge, 100*share/3, 100*without.Minutes()/3)
	b.ReportMetric(100*(share+without.Minutes())/3, "%-of-a-core")
	if (share+without.Minutes())/3 > 0.02 {
		missedTarget(b, "more than 2%% of a core, in all")
	}
}
