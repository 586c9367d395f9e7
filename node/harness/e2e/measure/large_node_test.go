package measure

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/bench"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

var gigabytes = flag.Float64("gb", 3, "size of the table of BenchmarkLargeNode; it needs 2.3 times that on disk")

const (
	largeTable    = bench.DefaultKeyspace + ".large"
	largeRowBytes = 1008
	// aloneFor is the length of the measurements without big work, before and after each step.
	aloneFor = 10 * time.Second
	// repeatFor is how long SQL scans and repairs are repeated. Both yield to requests, so one may take much longer.
	repeatFor = 30 * time.Second
)

// largeNode is a node with one table of random rows, and the load that runs beside its big work.
type largeNode struct {
	b     *testing.B
	c     *localcluster.Cluster
	first *localcluster.Node
	rows  int
	rate  float64 // a third of the peak, in requests a second
}

// One node with 2 GiB is filled with rows that don't compress. It is then read, overwritten, restarted, scanned,
// backed up, copied to a new node and repaired, all with default settings. Beside each kind of big work, small requests
// at a third of the peak rate keep their p99 within twice that without it, and none takes a second.
func BenchmarkLargeNode(b *testing.B) {
	b.Setenv("GOMEMLIMIT", "2GiB")
	c := e2e.StartCluster(b, 1)
	l := &largeNode{b: b, c: c, first: c.Nodes[0], rows: int(*gigabytes * 1e9 / largeRowBytes)}
	l.restart("empty")
	l.report("fill", l.load(nil, "fill"))
	l.amplification("after the fill", l.rows)
	l.restart("full")
	l.report("read", l.load(nil, "read-large", "--seconds", "20"))
	peak := l.load(nil, "mixed-large", "--seconds", "60")
	l.report("read and overwrite", peak)
	l.amplification("after the overwrites", int(peak.ByKind["overwrite"].Count))
	l.rate = peak.OpsPerSec / 3

	scan := "SELECT id % 7, sum(length(v)) FROM " + largeTable + " GROUP BY 1"
	l.beside("SQL scans", func() { l.repeat("shell", e2e.CQLHost(l.first), "-e", scan) })
	destination := b.TempDir()
	l.beside("a backup", func() { l.command("backup", destination, e2e.HTTPHost(l.first)) })
	if err := os.RemoveAll(destination); err != nil {
		b.Fatal(err)
	}
	e2e.Exec(b, e2e.Dial(b, l.first), "ALTER KEYSPACE "+bench.DefaultKeyspace+
		" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
	l.beside("a join", l.join)
	repair := []string{"repair", largeTable, "--now", e2e.HTTPHost(l.first)}
	l.beside("a repair", func() { l.repeat(repair...) })
	begun := time.Now()
	l.command(repair...)
	b.Logf("a whole repair without requests: %.0f s", time.Since(begun).Seconds())
	b.Logf("peak memory: %d MiB, and %d MiB on the new node", e2e.PeakMiB(b, l.first), e2e.PeakMiB(b, c.Nodes[1]))
}

// load runs a workload of nodedb bench, which checks every value that it reads. With work, it runs until that returns.
func (l *largeNode) load(work func(), workload string, flags ...string) bench.Result {
	args := append([]string{e2e.Binary(), "bench", e2e.CQLHost(l.first), "--only", workload, "--rows", e2e.Itoa(l.rows),
		"--consistency", "ONE", "--warmup", "0", "--json", "--quiet"}, flags...)
	if workload != "fill" {
		args = append(args, "--reuse-data")
	}
	// A client on a machine of its own doesn't wait for the node's threads. Real-time priority stands in for that.
	if work != nil && exec.Command("chrt", "--fifo", "1", "true").Run() == nil {
		args = append([]string{"chrt", "--fifo", "1"}, args...)
	}
	var out, messages bytes.Buffer
	cmd := exec.CommandContext(l.b.Context(), args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = &out, &messages
	if err := cmd.Start(); err != nil {
		l.b.Fatal(err)
	}
	if work != nil {
		work()
		_ = cmd.Process.Signal(os.Interrupt) // if it has ended, its output says why
	}
	err := cmd.Wait()
	var report bench.Report
	if json.Unmarshal(out.Bytes(), &report) != nil || len(report.Results) != 1 || work == nil && err != nil {
		l.b.Fatalf("%s: %v: %s", workload, err, messages.Bytes())
	}
	if r := report.Results[0]; r.Failed+r.Wrong > 0 {
		l.b.Errorf("%s: %d requests failed and %d were wrong: %s", workload, r.Failed, r.Wrong, messages.Bytes())
	}
	return report.Results[0]
}

func (l *largeNode) report(step string, r bench.Result) {
	l.b.Logf("%s: %.0f s, %.0f requests/s, %.1f µs of CPU each, p99 %.2f ms, slowest %.0f ms, %d MiB resident", step,
		r.Seconds, r.OpsPerSec, r.ServerCPU, float64(r.Latency.P99)/1e3, float64(r.Latency.Max)/1e3, residentMiB(l.b, l.first))
	if r.Latency.Max >= time.Second.Microseconds() {
		missedTarget(l.b, "%s: a request took a second or more", step)
	}
}

// beside compares small requests beside some work with the mean of those before and after it.
func (l *largeNode) beside(step string, work func()) {
	steady := func(work func()) bench.Result {
		return l.load(work, "mixed-large", "--seconds", "86400", "--rate", fmt.Sprint(int(l.rate)), "--in-flight", "512")
	}
	wait := func() { e2e.Pass(aloneFor) }
	before, during, after := steady(wait), steady(work), steady(wait)
	l.report("beside "+step, during)
	ratio := 2 * float64(during.Latency.P99) / float64(before.Latency.P99+after.Latency.P99)
	l.b.Logf("  p99 before %.2f ms, after %.2f ms: %.2f times", float64(before.Latency.P99)/1e3, float64(after.Latency.P99)/1e3, ratio)
	if ratio > 2 {
		missedTarget(l.b, "beside %s the p99 more than doubles", step)
	}
}

// amplification waits for the compactions, and reports what has reached the disk since the last start.
func (l *largeNode) amplification(when string, rowsWritten int) {
	idle := func(api.Status) bool { return e2e.AnswerAt[api.Info](l.b, l.first, "/v1/node").Compactions == 0 }
	for range 3 { // one compaction leads to the next
		e2e.Pass(2 * time.Second)
		if err := l.first.Await(l.b.Context(), idle); err != nil {
			l.b.Fatal(err)
		}
	}
	var size int64
	var files int
	_ = filepath.WalkDir(l.first.Dir, func(_ string, d fs.DirEntry, err error) error { // files come and go meanwhile
		if err != nil {
			return nil //nolint:nilerr // see above
		}
		if info, err := d.Info(); err == nil && !d.IsDir() {
			size, files = size+info.Size(), files+1
		}
		return nil
	})
	written := e2e.CounterOf(l.b, l.first, "nodedb_storage_written_bytes")
	l.b.Logf("%s: write amplification %.1f, space amplification %.2f, %d files", when,
		written/float64(rowsWritten*largeRowBytes), float64(size)/float64(l.rows*largeRowBytes), files)
}

// restart kills the node, and reports its start and what it costs at rest.
func (l *largeNode) restart(state string) {
	e2e.Kill(l.b, l.first)
	begun := time.Now()
	e2e.Start(l.b, l.c, l.first)
	took := time.Since(begun)
	e2e.Pass(aloneFor)
	before := cpuOf(l.b, l.c)
	e2e.Pass(aloneFor)
	l.b.Logf("%s: starts in %.2f s after a kill, and then takes %.1f%% of a core and %d MiB", state, took.Seconds(),
		100*(cpuOf(l.b, l.c)-before).Seconds()/aloneFor.Seconds(), residentMiB(l.b, l.first))
}

// repeat runs a command again and again for repeatFor, and then interrupts it.
func (l *largeNode) repeat(args ...string) {
	for ctx := e2e.Deadline(l.b, repeatFor); ctx.Err() == nil; {
		cmd := exec.CommandContext(ctx, e2e.Binary(), args...)
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		if out, err := cmd.CombinedOutput(); err != nil && ctx.Err() == nil {
			l.b.Fatalf("%v: %v: %s", args, err, out)
		}
	}
}

// join adds a node, and returns when it has all rows.
func (l *largeNode) join() {
	second := l.c.Plan()
	if err := second.Launch(); err != nil {
		l.b.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(l.b.Context(), 2*time.Hour)
	defer cancel()
	for second.AwaitReady(ctx) != nil { // which gives up sooner than a large node joins
		if ctx.Err() != nil || !second.Running() {
			l.b.Fatalf("the new node did not join; see %s", second.LogFile())
		}
	}
	err := l.first.Await(ctx, func(s api.Status) bool {
		return len(s.Nodes) == 2 && s.Nodes[0].State == "up" && s.Nodes[1].State == "up"
	})
	if err != nil {
		l.b.Fatal(err)
	}
}

func (l *largeNode) command(args ...string) {
	if out, err := exec.CommandContext(l.b.Context(), e2e.Binary(), args...).CombinedOutput(); err != nil {
		l.b.Fatalf("%v: %v: %s", args, err, out)
	}
}

func residentMiB(t testing.TB, n *localcluster.Node) int {
	return int(e2e.CounterOf(t, n, "process_resident_memory_bytes")) >> 20
}
