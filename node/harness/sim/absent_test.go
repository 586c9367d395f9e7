package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// This file tests ring changes that go on without a node (vnodes/ABSENCE.md).

// kindAbsent does nothing. It is met if a move has ended without a machine, and left it something to catch up on.
const kindAbsent kind = "absent"

func absentShape(r *rand.Rand, c *conf) {
	movesShape(r, c)
	if c.lookups = r.IntN(4) == 0; !c.lookups && r.IntN(3) == 0 {
		transactionsShape(r, c)
	}
	c.rf, c.level, c.reads = 3, consistency.Quorum, consistency.Quorum
	c.busy, c.think = 85*time.Second, max(c.think, 600*time.Millisecond)
}

// fitAbsent doubles the requests if any replica that is down takes the quorum away. Most of them are then refused.
func fitAbsent(c *conf) {
	if c.rf < 3 {
		c.think /= 2
	}
}

// absentFaults keeps one machine down or cut off through a join and a decommission. A crash meets its return.
func absentFaults(r *rand.Rand, c *conf) []*fault {
	who := shuffled(r, all(c)[:c.founders()])
	at := shuffled(r, []int{8, pick(r, 8, 45+r.IntN(25))})
	loss := mildLoss(r, c)
	loss.at, loss.last = 50*time.Second, c.busy-50*time.Second
	return []*fault{
		loss,
		{kind: pick(r, kindKill, kindPartition), at: ms(r, 4000, 6000), last: ms(r, 58000, 68000),
			who: who[:1], keep: 100},
		{kind: kindJoin, at: time.Duration(at[0]) * time.Second, last: c.busy / 2, who: []int{c.nodes}},
		{kind: kindLeave, at: time.Duration(at[1]) * time.Second, last: c.busy, who: who[1:2]},
		{kind: kindKill, at: ms(r, 62000, 76000), last: ms(r, 500, 6000),
			who: []int{pick(r, who[0], who[2])}, keep: 100},
		{kind: kindAbsent, last: c.busy, who: who[2:3]},
	}
}

func (w *world) noteAbsence(f *fault) {
	hasDebts := func(a row.Absence) bool { return len(a.Debts) > 0 }
	for begun := time.Now(); time.Since(begun) < f.last; time.Sleep(poll) {
		if st := w.metadata(f.who[0]); st != nil && slices.ContainsFunc(st.Absences, hasDebts) {
			w.met(f.kind)
			return
		}
	}
}

// stillAbsent names a machine that knows of an absent member, or returns "".
func (w *world) stillAbsent() string {
	for _, m := range w.present() {
		if st := w.metadata(m.i); st != nil && len(st.Absences) > 0 {
			return fmt.Sprintf("machine %d knows of absent members: %v", m.i, st.Absences)
		}
	}
	return ""
}

// awaitRing waits until machine 1 knows of no move, and of so many members and absent members.
func (s topologyStory) awaitRing(members, absent int) {
	s.t.Helper()
	if !s.await(moveBound, "the ring settles", func() string {
		if st := s.metadata(1); st.Moving() || len(st.Members) != members || len(st.Absences) != absent {
			return fmt.Sprintf("moving %t, %d members, absent %v", st.Moving(), len(st.Members), st.Absences)
		}
		return ""
	}) {
		s.t.FailNow()
	}
}

// Machine 3 is cut off during a join, and has the only copy of writes at ONE.
func TestAnAbsentFormerReplicaHandsOverItsRows(t *testing.T) {
	tellTopology(t, "east east east east", 1, "'east': 3", func(s topologyStory) {
		const rows = 30
		feed := s.follow()
		s.start(3, func(c *config.Config) { c.MaxHintsSizePerHost = 1 })
		s.play("CREATE TABLE check.u (p int PRIMARY KEY)")
		s.sever(true, 3)
		s.start(4, nil)
		s.awaitRing(4, 1)
		for p := range rows {
			s.ok(s.on(3, consistency.One, "INSERT INTO check.t (p, c) VALUES (%d, 0)", p).Err)
			s.ok(s.on(3, consistency.One, "INSERT INTO check.u (p) VALUES (%d)", p).Err)
			for _, cql := range []string{"SELECT * FROM check.u WHERE p = %d", "INSERT INTO check.u (p) VALUES (%d)"} {
				if s.on(1, consistency.All, cql, p).Err == nil {
					t.Errorf("ALL is met without a node that serves ONE: "+cql, p)
				}
			}
		}
		s.net.Deafen(ip(1), rpc.VerbTree)
		s.net.Deafen(ip(2), rpc.VerbTree)
		s.net.Deafen(ip(4), rpc.VerbTree)
		s.sever(false, 3)
		time.Sleep(aMove) // it knows the new ring, and can't hand over
		s.net.HealAll()
		s.awaitRing(4, 0)
		s.wantOn(1, consistency.All, "SELECT count(*) FROM check.u", fmt.Sprint(rows))
		time.Sleep(aMove)
		feed.mustCatchUp(1)
		if len(feed.events) != rows {
			t.Errorf("the change log has %d of %d writes", len(feed.events), rows)
		}
		if sum, err := s.node(3).Checksum(s.t.Context(), "check", "u"); err != nil || sum.Rows >= rows {
			t.Errorf("machine 3 has not cleaned up: %d rows, %v", sum.Rows, err)
		}
	})
}

// Machine 5 is down while two nodes leave, so that it becomes a replica of everything.
func TestAnAbsentNewReplicaFetchesItsRanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east east east east", 0, "'east': 3", func(s topologyStory) {
		const rows = 20
		tables := []string{"plain", "ordered", "inmemory", "lookup", "counters"}
		s.play(`
			CREATE TABLE check.plain (p int PRIMARY KEY, v int)
			CREATE TABLE check.ordered (p int PRIMARY KEY, v int) WITH ordered = {'shards': 5}
			CREATE TABLE check.inmemory (p int PRIMARY KEY, v int) WITH memory = true
			CREATE TABLE check.lookup (p int PRIMARY KEY, v int) WITH replicated = 'everywhere'
			CREATE TABLE check.counters (p int PRIMARY KEY, v counter)`)
		for p := range rows {
			for _, table := range tables[:4] {
				s.ok(s.on(1, consistency.All, "INSERT INTO check.%s (p, v) VALUES (%d, 1) IF NOT EXISTS", table, p).Err)
			}
			s.ok(s.on(1, consistency.All, "UPDATE check.counters SET v = v + 1 WHERE p = %d", p).Err)
		}
		wantAll := func() {
			t.Helper()
			for p := range rows {
				s.wantOn(5, consistency.One, fmt.Sprint("SELECT v FROM check.plain WHERE p = ", p), "1")
			}
			for _, table := range tables {
				s.wantOn(5, consistency.One, "SELECT sum(v) FROM check."+table, fmt.Sprint(rows))
				s.wantOn(5, consistency.One, chooseSQL+`SELECT sum(v + 0) FROM "check".`+table, fmt.Sprint(rows))
			}
		}
		s.kill(5)
		for p := range rows { // machine 4 leaves with hints for machine 5
			const insert = "INSERT INTO check.t (p, c) VALUES (%d, 0); "
			s.ok(s.on(4, consistency.Quorum, "BEGIN BATCH "+insert+insert+"APPLY BATCH", p, rows+p).Err)
		}
		for i := 4; i >= 3; i-- {
			s.ok(s.decommission(1, i))
			s.awaitRing(i, 1)
		}
		s.net.Deafen(ip(1), rpc.VerbTree)
		s.net.Deafen(ip(2), rpc.VerbTree)
		s.start(5, nil)
		s.awaitRing(3, 1)
		wantAll() // from the others
		s.wantFinding(1, "has yet to fetch")
		_, err := s.node(5).TakeSnapshot(s.t.Context(), "early", 0, "check")
		if err == nil || !strings.Contains(err.Error(), "incomplete") {
			t.Errorf("a snapshot of ranges that were not fetched: %v", err)
		}
		s.kill(2)
		s.net.HealAll()
		s.awaitRing(3, 0)
		s.wantOn(5, consistency.Quorum, "SELECT count(*) FROM check.t", fmt.Sprint(2*rows))
		s.kill(1)
		wantAll()
	})
}

// Five replicas keep their quorum with one node down and another one lost.
func TestRemovalAndReplicationChangeWithoutANode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east east east east east", 0, "'east': 3", func(s topologyStory) {
		s.fill(consistency.All, 20)
		s.kill(5)
		s.ok(s.alter("'east': 5"))
		s.awaitRing(6, 1)
		s.destroy(&fault{kind: kindDestroy, who: []int{6}})
		s.awaitRing(5, 1)
		s.ok(s.alter("'east': 3"))
		s.awaitRing(5, 1)
		s.start(5, nil)
		s.awaitRing(5, 0)
		s.wantOn(5, consistency.One, "SELECT count(*) FROM check.t", "40")
		s.wantRows(40)
	})
}

func TestAMoveWaitsForTheOnlyReplica(t *testing.T) {
	tellTopology(t, "east east east east", 1, "'east': 1", func(s topologyStory) {
		s.fill(consistency.One, 10)
		s.kill(3)
		s.start(4, func(c *config.Config) { c.NumTokens = 16 })
		time.Sleep(time.Minute)
		s.wantFinding(1, "keyspace check: without "+ip(3)+", a range has 0 of its 1 old replicas")
		s.start(3, nil)
		s.awaitRing(4, 0)
		s.wantRows(20)
	})
}

func TestAnUnreachableJoiningNodeHoldsNoOtherChange(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east east east east", 2, "'east': 3", func(s topologyStory) {
		s.fill(consistency.All, 10)
		for i := 1; i <= 3; i++ {
			s.net.Deafen(ip(i), rpc.VerbApplied)
		}
		s.start(4, nil)
		s.net.HealAll()
		s.sever(true, 4)
		s.start(5, func(c *config.Config) { c.Join = []string{ip(1)} })
		s.awaitRing(5, 1)
		s.sever(false, 4)
		time.Sleep(aMove)
		s.awaitRing(5, 0)
		if waiting := s.node(1).Plan().Waiting; len(waiting) > 0 {
			t.Errorf("%v has not joined after its return", waiting)
		}
		s.wantRows(20)
	})
}

// The rounds are accepted and never committed, so the rows exist only as several pages of Paxos state.
func TestPaxosStateMovesInParts(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east", 0, "'east': 1", func(s topologyStory) {
		const rows = 40
		s.start(1, func(c *config.Config) { c.MaxHintsSizePerHost, c.NumTokens, c.Weight = 1, 0, "0" })
		s.play(`
			CREATE TABLE check.plain (p text PRIMARY KEY, v text)
			CREATE TABLE check.ordered (p text PRIMARY KEY, v text) WITH ordered = true`)
		s.net.Deafen(ip(2), rpc.VerbPaxosCommit)
		each := func(do func(table, key string)) {
			for i := range 2 * rows {
				do([]string{"plain", "ordered"}[i%2], fmt.Sprint("a prefix of all keys ", i/2))
			}
		}
		each(func(table, key string) {
			const cql = "INSERT INTO check.%s (p, v) VALUES ('%s', '%s') IF NOT EXISTS"
			if s.on(1, consistency.One, cql, table, key, strings.Repeat("v", 100_000)).Err == nil {
				t.Fatal("a commit has arrived")
			}
		})
		s.start(1, func(c *config.Config) { c.NumTokens = 1 })
		s.ok(s.decommission(1, 2))
		s.awaitRing(1, 0)
		each(func(table, key string) {
			if r := s.on(1, consistency.Serial, "SELECT p FROM check.%s WHERE p = '%s'", table, key); len(r.Rows) != 1 {
				t.Errorf("%s of %s: %v, %v", key, table, r.Rows, r.Err)
			}
		})
	})
}

func TestNodesThatJoinAtOnceAskEachSourceOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const sources = 3
	joiners := testscale.Count(9, 9, 40)
	tellTopology(t, strings.Repeat("east ", sources+joiners), joiners, "'east': 3", func(s topologyStory) {
		s.fill(consistency.All, 20)
		asked := 0
		s.mu.Lock()
		s.mu.follow = func(d simnet.Delivery) {
			if d.Verb == rpc.VerbApplied && !d.Response {
				asked++
			}
		}
		s.mu.Unlock()
		for _, m := range s.machines[sources:] { // Otherwise the first few might join before the others are members.
			s.settings[m.i] = func(c *config.Config) { c.Rebalance = "manual" }
			m.turnOn()
		}
		time.Sleep(aMove)
		if err := s.machines[0].alive().running().Apply(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(aMove)
		s.awaitRing(sources+joiners, 0)
		s.endLosses()
		if t.Log(asked, "requests"); asked > sources*joiners {
			t.Errorf("%d nodes asked their sources %d times", joiners, asked)
		}
		s.wantRows(40)
	})
}
