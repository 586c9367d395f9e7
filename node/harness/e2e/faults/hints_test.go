package faults

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// hintRate is the number of requests a second while hints are replayed.
const hintRate = 700

const (
	// probePace is how often a probe asks.
	probePace = 5 * time.Millisecond
	// mostReplayCosts is what the p99 of requests may rise to while hints are replayed.
	mostReplayCosts = 2.0
	// leastMissedWrites take seconds to replay. With fewer, the p99 is of a few requests that meet the node's start.
	leastMissedWrites = 200_000
	// steadyFor is how long requests are measured before the fault and after the replay.
	steadyFor = 15 * time.Second
	// foregroundRows is how many rows those requests read and write.
	foregroundRows = 10_000
)

// TestAMillionHintsBarelySlowRequests: a node is down during a million writes, then back. Requests go on at a steady rate, half reads and half writes at QUORUM through the two
// nodes that hold the hints: the p99 from the start of the node until its hints are delivered may be twice that before. A latency counts from when its
// request was due. At hintRate, the machine this was made on (2 cores for three nodes and the client) is half idle before.
func TestAMillionHintsBarelySlowRequests(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	began, writes := begins(), int64(max(leastMissedWrites, count(1, 1_000_000)))
	c := e2e.StartCluster(t, 3)
	w := newWorkload(t, c)
	l := newForeground(t, c)
	before := l.phase("before", steadyFor)
	e2e.Kill(t, c.Nodes[2])
	w.Nodes = c.Nodes[:2]
	w.Start(context.Background())
	if err := w.AwaitAcked(e2e.Deadline(t, time.Hour), writes); err != nil {
		t.Fatal(err)
	}
	w.Stop()
	l.phase("down", steadyFor/3) // and storage gets over the writes
	pending := pendingHints(t, c.Nodes[0])
	back := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	measured := make(chan e2e.Sample)
	go func() { measured <- l.phaseUntil(ctx, "during") }()
	e2e.Start(t, c, c.Nodes[2])
	e2e.Drained(t, e2e.Deadline(t, time.Hour), c)
	took := time.Since(back)
	cancel()
	during := <-measured
	after := l.phase("after", steadyFor)
	e2e.Eventually(t, func() string {
		return e2e.Not(e2e.Replica(t, c.Nodes[2], "chaos", "writes") == e2e.Replica(t, c.Nodes[0], "chaos", "writes"), "the node that was down to hold what the others do")
	})
	lost := e2e.Verify(t, c, w)
	ratio := float64(during.P99()) / float64(before.P99())
	failed := before.Failed + during.Failed + after.Failed
	if ratio > mostReplayCosts || failed > 0 {
		t.Errorf("the p99 of requests is %.2f times what it was, at most %.1f is wanted; %d requests failed", ratio, mostReplayCosts, failed)
	}
	report(t, 25, began, "%d writes while a node was down, %d hints, delivered in %.1f s; foreground p99 %.1f ms before, %.1f ms during (%.2fx, %d requests), "+
		"%.1f ms after, %d failed; %d lost", writes, pending, took.Seconds(), e2e.Millis(before.P99()), e2e.Millis(during.P99()), ratio, len(during.Latencies), e2e.Millis(after.P99()), failed, lost)
}

// foreground is the requests that hints make way for.
type foreground struct {
	*e2e.SteadyLoad
	t *testing.T
	c *localcluster.Cluster
}

// newForeground makes its table and fills it, and lets the nodes warm up.
func newForeground(t *testing.T, c *localcluster.Cluster) *foreground {
	t.Helper()
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE fg"+e2e.SimpleRF3, "CREATE TABLE fg.t (k bigint PRIMARY KEY, v text)")
	var csv strings.Builder
	csv.WriteString("k,v\n")
	for n := range foregroundRows {
		fmt.Fprintf(&csv, "%d,%s\n", n, e2e.LoadedValue)
	}
	e2e.LoadRows(t, c.Nodes[0], "fg.t", csv.String())
	l := &foreground{e2e.NewSteadyLoad(t, c.Nodes[:2], "fg.t", foregroundRows, hintRate), t, c}
	t.Cleanup(l.Close)
	l.Run(e2e.WarmUp)
	return l
}

// phase asks for so long.
func (l *foreground) phase(name string, long time.Duration) e2e.Sample {
	ctx, cancel := context.WithTimeout(context.Background(), long)
	defer cancel()
	return l.phaseUntil(ctx, name)
}

// phaseUntil asks until the context ends, and prints what came of it.
func (l *foreground) phaseUntil(ctx context.Context, name string) (p e2e.Sample) {
	begun := time.Now()
	busy, all := machineTicks()
	p.Latencies, p.Failed = l.RunUntil(ctx)
	busyNow, allNow := machineTicks()
	if len(p.Latencies) == 0 {
		l.t.Errorf("%s: no request was answered, %d failed", name, p.Failed)
		p.Latencies = []time.Duration{0}
	}
	l.t.Logf("%-6s %5.1f s: %d requests, %d failed, p50 %.2f ms, p99 %.2f ms, p99.9 %.2f ms; the machine is %.0f%% busy", name, time.Since(begun).Seconds(),
		len(p.Latencies), p.Failed, e2e.Millis(p.At(0.5)), e2e.Millis(p.P99()), e2e.Millis(p.At(0.999)), 100*(busyNow-busy)/max(1, allNow-all))
	return p
}

// machineTicks is how much processor time all processes of the machine have used, and how much there was; 0 where it has no /proc.
func machineTicks() (busy, all float64) {
	raw, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(raw), "\n")
	fields := strings.Fields(line)
	for i := 1; i < len(fields); i++ {
		n, _ := strconv.ParseFloat(fields[i], 64)
		all += n
		if i != 4 && i != 5 { // idle, and idle while a disk works
			busy += n
		}
	}
	return busy, all
}

// pendingHints is how many hints wait on all nodes together.
func pendingHints(t *testing.T, n *localcluster.Node) (count int64) {
	t.Helper()
	s, err := n.Status(e2e.Deadline(t, e2e.Wait))
	if err != nil {
		t.Fatal(err)
	}
	for i := range s.Nodes {
		count += s.Nodes[i].PendingHints
	}
	return count
}
