package sim

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// runsPerSeed share a cluster, one after the other: to found it costs more than a run.
const runsPerSeed = 10

// TestLateAfterAPurge tells short stories to three whole nodes: rows are written, deleted and purged, and something that has them comes late. In two runs of three a
// write with an old timestamp reopens the table in between, and some rows are themselves written into the reopened past. A run counts only
// if the late thing happened, and each node was seen to sweep behind a horizon above the deletion. Then the table has to be what clients made it.
func TestLateAfterAPurge(t *testing.T) {
	testscale.Require(t, testscale.CI)
	counted, total, told := map[string]int{}, 0, 0
	for s := *seed; total < testscale.Count(2*runsPerSeed, 2*runsPerSeed, 10_000) && !t.Failed(); s++ {
		synctest.Test(t, func(t *testing.T) {
			l := newLatecomers(t, s)
			defer l.finish()
			l.found()
			for run := 0; run < runsPerSeed && !l.failed(); run++ {
				if what, late := l.tell(run); late {
					counted[what]++
					total++
				}
			}
		})
		runtime.GC()
		if told += runsPerSeed; told > 2*total+4*runsPerSeed {
			t.Errorf("it proves little: %d of %d runs count", total, told)
		}
	}
	verdict := "none back from the dead: ok"
	if t.Failed() {
		verdict = "FAILED"
	}
	t.Logf("row 27: late/%s: %d of %d runs count, %v, %.0f s of CPU: %s", t.Name(), total, told, counted, cpuSeconds(), verdict)
}

// latecomers is one seed's cluster, and the rows that it has to have.
type latecomers struct {
	story
	r    *rand.Rand
	rows map[string]bool

	old         bool // this run's rows are written with old timestamps
	via, victim int  // machines of this run: who coordinates, and who misses things

	tapped struct {
		sync.Mutex
		calls []tappedCall
	}
}

// tappedCall is a copy of a message that carries rows.
type tappedCall struct {
	from *simnet.Node
	rpc.Call
}

// tap is a transport that shows what is sent.
type tap struct {
	*simnet.Node
	seen func(*simnet.Node, *rpc.Call)
}

func (t tap) Send(c *rpc.Call) {
	t.seen(t.Node, c)
	t.Node.Send(c)
}

// newLatecomers: in the clusters of odd seeds hints are kept; in the others purging alone brings a replica what it missed.
func newLatecomers(t *testing.T, seed uint64) *latecomers {
	w := newWorld(scenario{seed: seed, short: true, family: &family{name: "late", faults: func(*rand.Rand, *conf) []*fault { return nil }, shape: func(_ *rand.Rand, c *conf) {
		onlyReads(c)
		c.nodes, c.hints, c.purge, c.write = 3, 1+int64(seed%2)<<20, time.Second, time.Second
	}}}, false)
	w.conf.rf, w.conf.sync, w.conf.window = 3, "batch", time.Hour
	l := &latecomers{story: story{w, t}, r: w.rand("runs"), rows: map[string]bool{}}
	w.tap = l.keepCopy
	return l
}

func (l *latecomers) keepCopy(from *simnet.Node, c *rpc.Call) {
	if slices.Contains([]rpc.Verb{rpc.VerbWrite, rpc.VerbRepair, rpc.VerbBatchLog, rpc.VerbPaxosCommit}, c.Verb) {
		l.tapped.Lock()
		defer l.tapped.Unlock()
		l.tapped.calls = append(l.tapped.calls, tappedCall{from, rpc.Call{To: c.To, Verb: c.Verb, Body: bytes.Clone(c.Body), Timeout: c.Timeout}})
	}
}

func (l *latecomers) finish() {
	for _, m := range l.machines {
		m.close() // one that stopped by itself would start again
	}
	l.end()
	for _, why := range l.mu.failures {
		l.t.Error(why)
	}
	if l.t.Failed() {
		l.t.Logf("repeat: go test ./node/harness/sim -run %s -seed %d", l.t.Name(), l.seed)
	}
}

func (l *latecomers) takeTapped() (calls []tappedCall) {
	l.tapped.Lock()
	defer l.tapped.Unlock()
	calls, l.tapped.calls = l.tapped.calls, nil
	return calls
}

func (l *latecomers) do(level consistency.Level, format string, args ...any) []string {
	cql := fmt.Sprintf(format, args...)
	r := l.clients()[l.via-1].Run(l.t.Context(), &history.Statement{CQL: cql, Level: level})
	if r.Err != nil {
		l.t.Fatalf("%s: %v", cql, r.Err)
	}
	return r.Rows
}

// pass lets virtual time go by.
func (l *latecomers) pass(least, most int) { <-time.After(ms(l.r, least, most)) }

// tell is one run: what comes late, and whether it did.
func (l *latecomers) tell(run int) (what string, late bool) {
	order := l.r.Perm(3)
	l.via, l.victim = order[0]+1, order[1]+1
	what = pick(l.r, "hint", "held hint", "batch", "commit")
	if l.seed%2 == 0 {
		what = pick(l.r, "replica", "replica", "batch", "repair")
	}
	l.old = what != "commit" && l.r.IntN(3) == 0
	l.takeTapped()
	l.write(what, run)
	held := l.takeTapped()
	before := l.status().Purged
	if what == "replica" || what == "held hint" { // that one is still at its holder when the grace is over
		late = l.deleteWithout(run)
	} else {
		l.delete(run)
	}
	if !l.sweptAbove(before) {
		return what, false
	}
	reopened := l.r.IntN(3) > 0
	if reopened {
		l.do(consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1) USING TIMESTAMP 1", 1000+run)
		l.rows[fmt.Sprintf("%d|0", 1000+run)] = true
	}
	for _, c := range held { // the network delivers a copy of all that carried the rows, and none of their deletion
		late = l.deliver(c) == what || late
	}
	if what == "batch" {
		l.pass(3500, 4500) // its holders write it, since nobody says that it was
	}
	got := l.do(consistency.All, "SELECT p, c FROM check.t")
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(maps.Keys(l.rows))) {
		l.fail("run %d, a late %s: the rows are %v, want %v", run, what, got, slices.Sorted(maps.Keys(l.rows)))
	}
	if reopened {
		what += " after a reopening"
	}
	return what, late
}

// write makes the rows 0 to 2 of a partition, in the way of what is to come late.
func (l *latecomers) write(what string, p int) {
	level, suffix, inserts := consistency.All, "", []string(nil)
	switch what {
	case "hint", "held hint", "repair":
		level = consistency.Quorum
		l.net.Deafen(ip(l.victim), rpc.VerbWrite)
	case "commit":
		suffix = " IF NOT EXISTS"
	}
	if l.old {
		suffix = " USING TIMESTAMP 5"
	}
	for c := range 3 {
		inserts = append(inserts, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, %d, 1)%s", p, c, suffix))
		l.rows[fmt.Sprintf("%d|%d", p, c)] = true
	}
	if what == "batch" { // of two partitions, or it isn't logged
		inserts = []string{fmt.Sprintf("BEGIN BATCH %s; INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1) APPLY BATCH", strings.Join(inserts, "; "), -1-p)}
		l.rows[fmt.Sprintf("%d|0", -1-p)] = true
	}
	for _, cql := range inserts {
		l.do(level, "%s", cql)
	}
	switch l.pass(20, 200); what {
	case "hint":
		l.pass(1000, 1500)
		l.net.HealAll()
		l.await(quietBound, "delivered", l.unquiet)
	case "repair":
		l.net.HealAll()
		l.do(consistency.All, "SELECT * FROM check.t WHERE p = %d", p)
	}
}

// delete ends some rows of a partition, in one of the ways there are.
func (l *latecomers) delete(p int) {
	level, gone := consistency.Quorum, []int{1}
	switch l.r.IntN(4) {
	case 0:
		gone = []int{0, 1, 2}
		l.do(level, "DELETE FROM check.t WHERE p = %d", p)
	case 1:
		gone = []int{1, 2}
		l.do(level, "DELETE FROM check.t WHERE p = %d AND c > 0", p)
	case 2:
		l.do(level, "DELETE FROM check.t WHERE p = %d AND c = 1", p)
	default:
		l.do(level, "INSERT INTO check.t (p, c, v) VALUES (%d, 1, 2) USING TTL 1", p)
		l.pass(1000, 1100)
	}
	for _, c := range gone {
		delete(l.rows, fmt.Sprintf("%d|%d", p, c))
	}
}

// deleteWithout deletes while the victim is off, cut off, or takes neither writes nor repairs, and has that go on for longer than the grace. It reports whether the victim missed it.
func (l *latecomers) deleteWithout(p int) (missed bool) {
	lost := l.count(simnet.Cut)
	off := l.r.IntN(4) == 0
	switch {
	case off:
		l.machines[l.victim-1].crash(disk.Cut{Keep: 100})
	case l.r.IntN(3) == 0:
		l.net.Partition([]string{ip(l.victim)}, []string{ip(l.victim%3 + 1), ip((l.victim+1)%3 + 1)})
	default:
		l.net.Deafen(ip(l.victim), rpc.VerbWrite, rpc.VerbTree, rpc.VerbRepair)
	}
	l.delete(p)
	l.pass(2000, 7000)
	l.net.HealAll()
	l.allOn()
	return off || l.count(simnet.Cut) > lost
}

// sweptAbove waits until all nodes have counted nothing deleted, in a sweep that began when the horizon was seen above an earlier one. Only the run's deletion can have raised it.
func (l *latecomers) sweptAbove(before *time.Time) bool {
	var seen time.Time
	for begun := time.Now(); time.Since(begun) < quietBound; l.pass(900, 1100) {
		s := l.status()
		if seen.IsZero() && s.Purged != nil && (before == nil || s.Purged.After(*before)) {
			seen = time.Now()
		}
		if !seen.IsZero() && len(s.Nodes) == 3 && !slices.ContainsFunc(s.Nodes, func(n purge.NodeSpace) bool {
			return n.Counted == nil || n.Counted.Before(seen) || n.WaitingRows > 0
		}) {
			return true
		}
	}
	l.fail("nothing is purged: %+v", l.status())
	return false
}

// deliver sends a message again, and says what it was once it is answered.
func (l *latecomers) deliver(c tappedCall) (what string) {
	answered := make(chan error, 1)
	c.Done = func(_ []byte, err error) { answered <- err }
	c.from.Send(&c.Call)
	var refusal *rpc.RemoteError // a reopened table refuses a late repair, where a closed one ignores it
	if err := <-answered; err != nil && (!errors.As(err, &refusal) || refusal.Code != rpc.CodeNotOwner) {
		return ""
	}
	if c.Verb != rpc.VerbWrite {
		return map[rpc.Verb]string{rpc.VerbBatchLog: "batch", rpc.VerbPaxosCommit: "commit"}[c.Verb]
	}
	switch m, err := message.DecodeWrite(c.Body); {
	case err == nil && m.Background:
		return "hint"
	case err == nil && m.Repair:
		return "repair"
	}
	return ""
}
