package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// outages is a cluster of four nodes and a spare machine. Its tables have no grace, and only purging repairs them.
type outages struct {
	topologyStory
	late    *latecomers
	r       *rand.Rand
	model   map[string]map[[2]int]int // by table, v by p and c
	version int                       // of the last write
}

const spareMachine = 5

var outageSeeds = flag.Uint64("outages", 0, "run so many seeds of TestPurgeDuringOutages, from -seed on")

func tellOutages(t *testing.T, seed uint64, rf int, hintWindow time.Duration, events func(*outages)) {
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		shape := func(_ *rand.Rand, c *conf) {
			onlyReads(c)
			c.nodes, c.joiners, c.tokens = spareMachine, 1, slices.Repeat([]int{3}, spareMachine)
			c.hints, c.purge, c.write, c.watchedDisks = 1<<20, time.Second, time.Second, true
		}
		noFaults := func(*rand.Rand, *conf) []*fault { return nil }
		w := newWorld(scenario{seed: seed, short: true, family: &family{name: "outages", faults: noFaults, shape: shape}}, false)
		w.conf.rf, w.conf.sync, w.conf.window = rf, "batch", hintWindow
		o := &outages{topologyStory: topologyStory{story: story{w, t}}, r: w.rand("outages")}
		o.late, o.model = &latecomers{story: o.story}, map[string]map[[2]int]int{"t": {}, "u": {}}
		w.tap = o.late.keepCopy
		defer o.late.finish()
		o.start(spareMachine - 1)
		o.play(fmt.Sprintf("CREATE KEYSPACE check WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", rf))
		for _, name := range []string{"t", "u"} {
			o.play("CREATE TABLE check." + name + " (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0")
		}
		time.Sleep(2 * time.Second) // all members get their clearance
		events(o)
	})
}

// start turns on the first n machines, and waits until they are ready.
func (o *outages) start(n int) {
	for _, m := range o.machines[:n] {
		time.Sleep(time.Millisecond)
		m.turnOn()
	}
	if !o.ready(o.machines[:n], startBound) {
		o.t.FailNow()
	}
}

// horizons returns those of a table, and its ranges.
func (o *outages) horizons(name string) (row.Spans[row.Horizon], []vnodes.RangeReplicas) {
	st := o.node(1).MetadataState()
	t, _ := st.Catalog.Table("check", name)
	return st.Horizons.Spans(t.Storage), st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges()
}

// purgeAround deletes from a table, and requires exactly the ranges that neither move nor are on a machine to be purged
// past that delete. It returns their number.
func (o *outages) purgeAround(name string, machine int) (free int) {
	since := time.Now().Add(-time.Millisecond).UnixMicro()
	for p := range 4 { // with one replica, some partitions are unavailable
		o.try(consistency.One, fmt.Sprintf("DELETE FROM check.%s WHERE p = %d", name, -1-p))
	}
	o.await(quietBound, "purged", func() string {
		horizons, ranges := o.horizons(name)
		free = 0
		for _, r := range ranges {
			held := r.Replicas.Moving() || slices.ContainsFunc(r.Replicas.Old, func(n *vnodes.Node) bool { return n.Address == ip(machine) })
			if h := row.ValueAt(horizons, r.Range.End); held == (h.Agreed >= since) {
				return fmt.Sprintf("%v of %s, held %t, has %+v; t waits for %s", r.Range, name, held, h, o.status().WaitsFor)
			}
			if !held {
				free++
			}
		}
		return ""
	})
	return free
}

// change returns a random write or delete of a partition, and applies it to the model. The timestamps of partition 0
// of check.t are version numbers.
func (o *outages) change(table string, p int) string {
	o.version++
	rows, c, using := o.model[table], o.r.IntN(3), ""
	if table == "t" && p == 0 {
		using = fmt.Sprintf(" USING TIMESTAMP %d", o.version)
	}
	insert := fmt.Sprintf("INSERT INTO check.%s (p, c, v, w) VALUES (%d, %d, %d, 1)%s", table, p, c, o.version, using)
	cql, first, last := fmt.Sprintf("DELETE FROM check.%s%s WHERE p = %d", table, using, p), 0, 2
	switch kind := o.r.IntN(10); {
	case kind == 0:
	case kind == 1:
		cql, first = fmt.Sprintf("%s AND c >= %d", cql, c), c
	case kind == 2:
		cql, first, last = fmt.Sprintf("%s AND c = %d", cql, c), c, c
	case kind == 3 && using == "":
		cql, first, last = insert+" USING TTL 1", c, c
	case kind == 4 && using == "": // a clock that is an hour ahead takes it for expired
		insert += " USING TTL 3000"
		fallthrough
	default:
		rows[[2]int{p, c}] = o.version
		return insert
	}
	for c := first; c <= last; c++ {
		delete(rows, [2]int{p, c})
	}
	return cql
}

// write makes random changes through all of the first four machines but one. check.u gets logged batches.
func (o *outages) write(without int) {
	for i := range 24 {
		var cql string
		if i%6 == 0 {
			cql = fmt.Sprintf("BEGIN BATCH %s; %s APPLY BATCH", o.change("u", o.r.IntN(2)), o.change("u", 2+o.r.IntN(2)))
		} else {
			cql = o.change("t", o.r.IntN(8))
		}
		via := 1 + o.r.IntN(4)
		if via == without {
			via = 1
		}
		o.await(quietBound, "written", func() string { // a fault that has just begun may fail an attempt
			if err := o.story.through(via, consistency.Quorum, cql).Err; err != nil {
				return fmt.Sprintf("%s: %v", cql, err)
			}
			return ""
		})
		time.Sleep(time.Millisecond)
	}
}

// wantModel compares the rows of a FROM clause with the model of a table.
func (o *outages) wantModel(table, from string) {
	o.t.Helper()
	var want []string
	for key, v := range o.model[table] {
		want = append(want, fmt.Sprintf("%d|%d|%d", key[0], key[1], v))
	}
	got := o.must(consistency.All, "SELECT p, c, v FROM check."+from)
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		o.fail("%s has %v, want %v", from, got, o.model[table])
	}
}

// suffer writes during a fault that outlasts the grace period and the hints. It reports whether ranges were purged
// while others were held.
func (o *outages) suffer(fault string) (advanced bool) {
	victim, members := 2+o.r.IntN(3), len(o.node(1).MetadataState().Members)
	m := o.machines[victim-1]
	switch fault {
	case "down":
		o.kill(victim)
	case "cut off":
		o.sever(true, victim)
		time.Sleep(noticed)
	case "join":
		o.play("CREATE TABLE check.ballast (p int PRIMARY KEY)") // a join with nothing to stream can't be stalled
		for p := range 64 {
			o.play(fmt.Sprintf("INSERT INTO check.ballast (p) VALUES (%d)", p))
		}
		for i := range o.machines {
			o.net.Deafen(ip(i+1), rpc.VerbStream, rpc.VerbRounds)
		}
		victim, members = 0, spareMachine
		o.machines[spareMachine-1].turnOn()
		o.await(startBound, "moving", func() string {
			if st := o.node(1).MetadataState(); !st.Moving() {
				return fmt.Sprint("no move among ", st.Members)
			}
			return ""
		})
	case "clock":
		m.skew.Store(int64(pick(o.r, time.Hour, -time.Hour)))
	case "full":
		m.disk.full.Store(true)
		time.Sleep(2 * time.Second)
	}
	if o.write(victim); fault == "clock" || fault == "full" {
		time.Sleep(5 * time.Second)
	} else {
		advanced = o.purgeAround("t", victim) > 0
	}
	o.write(victim)
	m.skew.Store(0)
	m.disk.full.Store(false)
	o.net.HealAll()
	o.start(members)
	time.Sleep(noticed)
	return advanced
}

// outageFeatures gives check.t something that depends on its rows, and a FROM clause that reads all rows through it.
var outageFeatures = [][2]string{
	{"ALTER TABLE check.t WITH comment = 'plain'", "t"},
	{viewByV, "by_v"},
	{"CREATE INDEX ON check.t (w)", "t WHERE w = 1"},
	{"CREATE INDEX ON check.t (w) USING 'global'", "t WHERE w = 1"},
	{"ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 1} AND history = '1h'", "t AS OF SYSTEM TIME '-1s'"},
}

// TestPurgeDuringOutages compares tables with a model after two long faults. After each fault, and after the last purge,
// the network delivers old writes, hints and batches again.
func TestPurgeDuringOutages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	count, advanced := *outageSeeds, map[string]int{}
	var seeds []uint64
	if count == 0 {
		count = uint64(testscale.Count(2, 2, 200))
		seeds = append(seeds, 59) // a round begins just after a delete of purgeInTurns
	}
	for i := range count {
		seeds = append(seeds, *seed+i)
	}
	slices.Sort(seeds)
	seeds = slices.Compact(seeds)
	for _, s := range seeds {
		if t.Failed() {
			break
		}
		destination := t.TempDir()
		tellOutages(t, s, 3, 2*time.Second, func(o *outages) {
			feature := outageFeatures[s%uint64(len(outageFeatures))]
			o.play(feature[0])
			o.write(0)
			var copies []tappedCall
			for _, fault := range []string{pick(o.r, "down", "cut off"), pick(o.r, "join", "join", "clock", "full")} {
				if o.suffer(fault) {
					advanced[fault]++
				}
				copies = append(copies, o.late.takeTapped()...)
				o.deliverSome(copies)
			}
			if s%2 == 1 {
				o.purgeInTurns(o.write, "t", "u")
				copies = append(copies, o.late.takeTapped()...)
			}
			o.purgeAround("t", 0)
			o.purgeAround("u", 0)
			o.deliverSome(copies)
			o.wantModel("t", feature[1])
			if s%4 == 0 {
				o.mustOperate("backup", "--no-encryption", destination)
				o.play("DROP KEYSPACE check")
				o.mustOperate("restore", destination)
				o.wantModel("t", "t")
			}
		})
	}
	if len(advanced) == 0 {
		t.Error("no range was purged during a fault")
	}
	t.Logf("row 27: late/%s: %d seeds, ranges were purged during %v, %.0f s of CPU: %s", t.Name(), len(seeds), advanced, cpuSeconds(),
		map[bool]string{false: "ok", true: "FAILED"}[t.Failed()])
}

// deliverSome sends some old messages again, and checks both tables.
func (o *outages) deliverSome(copies []tappedCall) {
	for range 40 {
		c := pick(o.r, copies...)
		c.Done = func([]byte, error) {}
		c.from.Send(&c.Call)
	}
	time.Sleep(3500 * time.Millisecond) // holders replay the batches
	o.wantModel("t", "t")
	o.wantModel("u", "u")
}

func (o *outages) wantWait(part string) {
	o.t.Helper()
	if got := o.status().WaitsFor; !strings.Contains(got, part) {
		o.t.Errorf("purging waits for %q, want %q", got, part)
	}
}

// insertThrough writes a row to each of twelve partitions.
func (o *outages) insertThrough(machine int, level consistency.Level, using string) {
	o.t.Helper()
	for p := range 12 {
		o.ok(o.story.through(machine, level, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1) %s", p, using)).Err)
	}
}

func TestHeldSpansConverge(t *testing.T) {
	tellOutages(t, 1, 2, time.Second, func(o *outages) {
		o.kill(4)
		o.purgeAround("t", 4)
		o.insertThrough(1, consistency.One, "USING TTL 1")
		time.Sleep(3 * time.Second)
		o.wantWait(ip(4) + " (")
		o.start(4) // it is not outdated, although it missed an agreement
		time.Sleep(noticed)
		o.purgeAround("t", 0)
		if horizons, _ := o.horizons("t"); len(horizons) != 1 {
			t.Errorf("the horizons are %+v", horizons)
		}
	})
}

func TestPurgeAwaitsTheOnlyCopyOnAnAbsentNode(t *testing.T) {
	for using, wait := range map[string]string{"": "max_hint_window", "USING TIMESTAMP 5": "old writes at ANY"} {
		tellOutages(t, 1, 1, time.Hour, func(o *outages) {
			o.kill(3)
			o.insertThrough(4, consistency.Any, using)
			o.kill(4)
			o.machines[2].turnOn()
			time.Sleep(noticed)
			for p := range 8 {
				o.try(consistency.One, fmt.Sprintf("DELETE FROM check.t %s WHERE p = %d", using, -1-p))
			}
			time.Sleep(8 * time.Second)
			o.wantWait(wait)
			o.start(4)
			o.purgeAround("t", 0)
			o.wantRows(12)
		})
	}
}

func TestOnlyTablesWithLoggedBatchesAwaitEveryNode(t *testing.T) {
	tellOutages(t, 1, 2, time.Second, func(o *outages) {
		o.kill(4)
		o.must(consistency.One, "BEGIN BATCH DELETE FROM check.t WHERE p = 1; DELETE FROM check.t WHERE p = 2 APPLY BATCH")
		o.purgeAround("u", 4)
		o.wantWait("logged batches")
		horizons, _ := o.horizons("t")
		if slices.ContainsFunc(horizons, func(s row.Span[row.Horizon]) bool { return s.Value.Sealed != row.NoDeletion }) {
			t.Errorf("a round is sealed: %+v", horizons)
		}
	})
}

func TestOldTimestampsHoldOnlyTheirPartition(t *testing.T) {
	tellOutages(t, 1, 3, time.Second, func(o *outages) {
		for i := range 30 {
			o.play(fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (0, 0, null) USING TIMESTAMP %d", 1+i))
			if i == 10 {
				o.play("DELETE FROM check.t WHERE p = 1")
			}
			time.Sleep(300 * time.Millisecond)
		}
		o.wantWait("old timestamps (under 1% of ranges)")
		if o.metric(1, "purge_freed_bytes_total")+o.metric(2, "purge_freed_bytes_total") == 0 {
			t.Error("nothing was purged")
		}
		if n := o.metric(1, "purge_reopenings_total"); n != 0 {
			t.Errorf("%d reopenings", n)
		}
	})
}

// The coordinator hears nothing of the round, but reaches the replicas.
func TestWriteOfACoordinatorThatMissedARound(t *testing.T) {
	tellOutages(t, 1, 1, time.Second, func(o *outages) {
		o.sever(true, 4)
		time.Sleep(noticed)
		o.purgeAround("t", 4)
		o.net.Deafen(ip(4), rpc.VerbPurge, rpc.VerbMetaLearn, rpc.VerbMetaPrepare, rpc.VerbMetaAccept)
		for i := 1; i < 4; i++ {
			o.net.Deafen(ip(i), rpc.VerbMetaPull, rpc.VerbMetaPrepare, rpc.VerbMetaPropose)
		}
		o.sever(false, 4)
		time.Sleep(noticed)
		acknowledged := 0
		for p := range 6 {
			cql := fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1) USING TIMESTAMP 5", p)
			if o.story.through(4, consistency.One, cql).Err == nil {
				acknowledged++
			}
		}
		if o.machines[3].epoch() == o.machines[0].epoch() {
			t.Fatal("the coordinator has caught up")
		}
		o.net.HealAll()
		time.Sleep(noticed)
		o.wantRows(acknowledged)
		o.insertThrough(4, consistency.One, "USING TIMESTAMP 5")
		o.wantRows(12)
	})
}

func TestFullNodeHoldsOnlyWhatItHasMissed(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, hintWindow := range []time.Duration{time.Hour, time.Second} { // it refuses hints, or else repairs
		tellOutages(t, 1, 2, hintWindow, func(o *outages) {
			o.machines[3].disk.full.Store(true)
			time.Sleep(2 * time.Second)
			o.insertThrough(1, consistency.One, "")
			o.purgeAround("u", 0)
			o.purgeAround("t", 4)
			o.purgeAround("t", 4) // the round that is stuck doesn't stop the next
			o.machines[3].disk.full.Store(false)
			o.purgeAround("t", 0)
			o.wantRows(12)
		})
	}
}

// batchOfTwelve writes the rows of insertThrough.
func batchOfTwelve() string {
	var inserts strings.Builder
	for p := range 12 {
		fmt.Fprintf(&inserts, "INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1); ", p)
	}
	return "BEGIN BATCH " + inserts.String() + "APPLY BATCH"
}

func TestBatchAtAnyOutlastsItsHints(t *testing.T) {
	tellOutages(t, 1, 1, time.Second, func(o *outages) {
		cutOffBatch := func() error {
			o.sever(true, 4)
			time.Sleep(noticed)
			err := o.story.through(4, consistency.Any, batchOfTwelve()).Err
			time.Sleep(5 * time.Second) // the hints expire
			o.sever(false, 4)
			time.Sleep(noticed)
			return err
		}
		o.ok(cutOffBatch()) // it can't be announced, and nothing is purged meanwhile
		o.purgeAround("t", 0)
		o.wantRows(12)
		o.ok(o.story.through(4, consistency.Any, batchOfTwelve()).Err)
		o.play("DELETE FROM check.t WHERE p IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)")
		o.ok(cutOffBatch())
		o.purgeAround("t", 0)
		o.wantRows(12)
	})
}

func TestHalfOfTheNodesAcceptOldWritesAtAny(t *testing.T) {
	tellOutages(t, 1, 1, time.Hour, func(o *outages) {
		o.kill(3)
		o.kill(4)
		o.insertThrough(1, consistency.Any, "USING TIMESTAMP 5")
		o.start(4)
		time.Sleep(noticed)
		o.purgeAround("t", 0)
		o.wantRows(12)
	})
}

func TestLowerGraceKeepsTheOnlyCopyOnAnAbsentNode(t *testing.T) {
	tellOutages(t, 1, 1, time.Hour, func(o *outages) {
		using := fmt.Sprintf("USING TIMESTAMP %d", time.Now().Add(-24*time.Hour).UnixMicro())
		o.play("ALTER TABLE check.t WITH gc_grace_seconds = 864000")
		for p := range 8 {
			o.play(fmt.Sprintf("DELETE FROM check.t %s WHERE p = %d", using, -1-p))
		}
		o.kill(3)
		o.insertThrough(4, consistency.Any, using)
		o.kill(4)
		o.machines[2].turnOn()
		time.Sleep(noticed)
		o.must(consistency.One, "ALTER TABLE check.t WITH gc_grace_seconds = 0")
		time.Sleep(8 * time.Second)
		o.wantWait("old writes at ANY")
		o.start(4)
		o.purgeAround("t", 0)
		o.wantRows(12)
	})
}

// The others seal the old timestamps of writes that a node accepts while it is cut off, and delete some of those rows.
func TestOldWritesAtAnyOfACutOffNode(t *testing.T) {
	tellOutages(t, 1, 1, time.Hour, func(o *outages) {
		o.sever(true, 4)
		time.Sleep(noticed)
		written, deleted := 0, 0
		for p := range 12 {
			if o.try(consistency.One, fmt.Sprintf("SELECT * FROM check.t WHERE p = %d", p)).Err != nil {
				continue // the node would announce this write to itself
			}
			insert := fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1) USING TIMESTAMP 5", p)
			o.ok(o.story.through(4, consistency.Any, insert).Err)
			if written++; written%2 == 0 {
				o.must(consistency.One, fmt.Sprintf("DELETE FROM check.t USING TIMESTAMP 6 WHERE p = %d", p))
				deleted++
			}
		}
		time.Sleep(10 * time.Second)
		horizons, _ := o.horizons("t")
		if !slices.ContainsFunc(horizons, func(s row.Span[row.Horizon]) bool { return s.Value.Sealed >= 6 }) {
			t.Fatalf("nothing is sealed: %+v", horizons)
		}
		o.sever(false, 4)
		time.Sleep(noticed + 10*time.Second)
		o.purgeAround("t", 0)
		o.wantRows(written - deleted)
	})
}

func TestCutOffNodeAcceptsOldPointsAtAny(t *testing.T) {
	tellOutages(t, 1, 1, time.Hour, func(o *outages) {
		o.play("CREATE TABLE check.s (p int, at timestamp, v double, PRIMARY KEY (p, at)) WITH series = {'keep': '30d'}")
		o.sever(true, 4)
		time.Sleep(noticed)
		for p := range 12 {
			insert := fmt.Sprintf("INSERT INTO check.s (p, at, v) VALUES (%d, currentTimestamp(), 1) USING TIMESTAMP 5", p)
			o.ok(o.story.through(4, consistency.Any, insert).Err)
		}
		o.sever(false, 4)
		time.Sleep(noticed + 10*time.Second)
		if rows := o.must(consistency.All, "SELECT p FROM check.s"); len(rows) != 12 {
			t.Errorf("the table has the points %v", rows)
		}
	})
}
