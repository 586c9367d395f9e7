//go:build unix

package integration

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// shortcutTable is testdata/shortcuts.yaml.
type shortcutTable struct {
	Data map[string][]step // fixtures, by name
	Rows []shortcutRow
}

// shortcutRow is the work that a shortcut is for.
type shortcutRow struct {
	Shortcut string
	Needs    []string      // names in shortcutTable.Data
	Before   []step        // these precede each run, and are not measured
	Without  []string      // shortcuts that would hide the slow path
	Delay    time.Duration // is added to each call between nodes, and wall time is then reported too
	Work     step          `yaml:",inline"`
}

// BenchmarkShortcuts runs the work of each fast path with the path on and off, and reports the medians of off/on.
// An iteration is one such pair. See "Fast paths" in node/bench/DESIGN.md.
func BenchmarkShortcuts(b *testing.B) {
	text, err := os.ReadFile("testdata/shortcuts.yaml")
	succeed(b, err)
	var table shortcutTable
	succeed(b, yaml.UnmarshalWithOptions(text, &table, yaml.Strict()))
	defer debug.SetGCPercent(debug.SetGCPercent(200)) // nodedb load sets this, which must not change later rows
	w := &workbench{owner: b, dir: b.TempDir(), clusters: map[string]*benchCluster{}}
	for _, row := range table.Rows {
		b.Run(row.Shortcut, func(b *testing.B) {
			w.b = b
			c := w.cluster(row.Work.Cluster)
			for _, need := range row.Needs {
				if !slices.Contains(c.fixtures, need) {
					c.fixtures = append(c.fixtures, need)
					w.runAll(c, table.Data[need])
				}
			}
			w.compare(c, &row)
		})
	}
	for _, s := range fault.Shortcuts {
		if !slices.ContainsFunc(table.Rows, func(row shortcutRow) bool { return row.Shortcut == s.String() }) {
			b.Errorf("testdata/shortcuts.yaml has no row for the shortcut %s", s)
		}
	}
}

func succeed(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

// shortcutNamed returns a shortcut, which is reset when the benchmark ends.
func shortcutNamed(b *testing.B, name string) *fault.Shortcut {
	i := slices.IndexFunc(fault.Shortcuts, func(s *fault.Shortcut) bool { return s.String() == name })
	if i < 0 {
		b.Fatalf("there is no shortcut %s", name)
	}
	b.Cleanup(fault.Shortcuts[i].Reset)
	return fault.Shortcuts[i]
}

func (w *workbench) compare(c *benchCluster, row *shortcutRow) {
	b, s := w.b, shortcutNamed(w.b, row.Shortcut)
	for _, name := range row.Without {
		shortcutNamed(b, name).Switch(false)
	}
	// Nodes keep plans by the statement's text, so each side has its own comment.
	run := func(on bool, set func()) cost {
		s.Reset()
		w.runAll(c, row.Before)
		set()
		c.delay.Store(int64(row.Delay))
		defer c.delay.Store(0)
		return c.costOf(func() { w.run(c, row.Work, fmt.Sprintf(" /* %s %v */", b.Name(), on)) })
	}
	on := func() cost { return run(true, s.Reset) } // as in production: counting the uses has a cost
	off := func() cost { return run(false, func() { s.Switch(false) }) }

	// The first runs plan the statements and fill the caches. A vector index is built meanwhile.
	for begun := time.Now(); s.Taken() == 0; {
		if time.Since(begun) > time.Minute {
			b.Fatal("the work does not take the shortcut")
		}
		run(true, func() { s.Switch(true) })
	}
	off()
	var fast, slow []cost
	for b.Loop() {
		if len(fast)%2 == 0 {
			fast = append(fast, on())
			slow = append(slow, off())
		} else {
			slow = append(slow, off())
			fast = append(fast, on())
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(fast[len(fast)-1]["cpu"]/1e6, "cpu-ms")
	units := []string{"cpu", "allocs"}
	if len(c.transports) > 1 {
		units = append(units, "calls", "bytes")
	}
	if row.Delay > 0 {
		units = append(units, "wall")
	}
	for _, unit := range units {
		reportRatio(b, unit, slow, fast)
	}
}

// reportRatio reports the median of slow/fast, and for CPU time half the width of its 95% confidence interval.
func reportRatio(b *testing.B, unit string, slow, fast []cost) {
	n := len(fast)
	ratios := make([]float64, n)
	for i := range ratios {
		ratios[i] = max(slow[i][unit], 1) / max(fast[i][unit], 1)
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[n/2], unit+"-off/on")
	if unit == "cpu" {
		ranks := int(math.Sqrt(float64(n)))
		b.ReportMetric((ratios[min(n/2+ranks, n-1)]-ratios[max(n/2-ranks, 0)])/2, "cpu-±")
	}
}

// cost is what some work has used, by unit. Calls and bytes are the first node's traffic with the other nodes. The
// rest is of the whole process, and includes the client.
type cost map[string]float64

func (c *benchCluster) costOf(work func()) cost {
	before := c.used()
	work()
	spent := c.used()
	for unit := range spent {
		spent[unit] -= before[unit]
	}
	return spent
}

func (c *benchCluster) used() cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for bad arguments
	traffic := c.transports[0].Stats()
	return cost{
		"cpu":    float64(usage.Utime.Nano() + usage.Stime.Nano()),
		"wall":   float64(time.Since(c.started)),
		"allocs": float64(memory.Mallocs),
		"calls":  float64(traffic.Calls.Load()),
		"bytes":  float64(traffic.BytesIn.Load() + traffic.BytesOut.Load()),
	}
}
