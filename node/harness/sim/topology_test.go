package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// topologyStory is a story of machines in datacenters. Repair never runs, so what a move leaves behind stays lost.
type topologyStory struct {
	story
	settings map[int]func(*config.Config) // by machine, read at each start
}

// tellTopology starts a machine in each of the datacenters but the last so many, and creates the table check.t.
// "east/a" names a rack too.
func tellTopology(t *testing.T, datacenters string, later int, replication string, events func(topologyStory)) {
	tellTopologyWith(t, 1, func(*config.Config) {}, datacenters, later, replication, events)
}

// tellTopologyWith is tellTopology with a seed, and with settings for all machines.
func tellTopologyWith(t *testing.T, seed uint64, setAll func(*config.Config), datacenters string, later int, replication string,
	events func(topologyStory),
) {
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		dcs := strings.Fields(datacenters)
		shape := func(_ *rand.Rand, c *conf) {
			onlyReads(c)
			c.nodes, c.joiners, c.hints = len(dcs), later, 1<<20
		}
		noFaults := func(*rand.Rand, *conf) []*fault { return nil }
		w := newWorld(scenario{seed: seed, short: true, family: &family{name: "story", faults: noFaults, shape: shape}}, false)
		w.conf.sync, w.conf.window = "batch", time.Hour
		s := topologyStory{story{w, t}, map[int]func(*config.Config){}}
		w.configure = func(m *machine, c *config.Config) {
			dc, rack, _ := strings.Cut(dcs[m.i-1], "/")
			c.Datacenter, c.Rack = dc, cmp.Or(rack, c.Rack)
			setAll(c)
			if set := s.settings[m.i]; set != nil {
				set(c)
			}
		}
		defer func() {
			w.end()
			for _, why := range w.mu.failures {
				t.Error(why)
			}
		}()
		for _, m := range w.machines[:w.conf.founders()] {
			time.Sleep(time.Millisecond)
			m.turnOn()
		}
		if !w.ready(w.machines[:w.conf.founders()], startBound) {
			t.FailNow()
		}
		s.must(consistency.One, "CREATE KEYSPACE check WITH replication = {'class': 'NetworkTopologyStrategy', "+replication+"}")
		s.must(consistency.One, "CREATE TABLE check.t (p int, c int, v int, PRIMARY KEY (p, c))")
		events(s)
	})
}

// aMove is long enough for a move of a few rows and the deletion after it.
const aMove = 20 * time.Second

func (s topologyStory) node(i int) *node.Node { return s.machines[i-1].alive().running() }

// start starts a machine, again if it runs, with other settings.
func (s topologyStory) start(i int, set func(*config.Config)) {
	if s.machines[i-1].alive() != nil {
		s.machines[i-1].crash(disk.Cut{Keep: 100})
		time.Sleep(time.Second)
	}
	s.settings[i] = set
	s.machines[i-1].turnOn()
	time.Sleep(aMove)
}

func (s topologyStory) alter(replication string) error {
	return s.try(consistency.One, "ALTER KEYSPACE check WITH replication = {'class': 'NetworkTopologyStrategy', "+replication+"}").Err
}

// decommission asks machine via to have machine i leave.
func (s topologyStory) decommission(via, i int) error {
	id, _ := memberAt(s.node(via), ip(i))
	return s.node(via).Decommission(s.t.Context(), id, false)
}

func (s topologyStory) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s topologyStory) wantNoReplica(err error) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), "keyspace check without a replica") {
		s.t.Errorf("want a refusal for the last replica, got %v", err)
	}
}

func (s topologyStory) wantGone(i int, want bool) {
	s.t.Helper()
	if gone := s.machines[i-1].gone(); gone != want {
		s.t.Fatalf("machine %d has left: %t", i, gone)
	}
}

func weight(w string) func(*config.Config) {
	return func(c *config.Config) { c.NumTokens, c.Weight = 0, w }
}

func TestADroppedDatacenterIsStreamed(t *testing.T) {
	tellTopology(t, "east west west", 0, "'east': 1, 'west': 2", func(s topologyStory) {
		for i := 2; i <= 3; i++ {
			s.start(i, func(c *config.Config) { c.MaxHintsSizePerHost = 1 })
		}
		s.must(consistency.All, "INSERT INTO check.t (p, c) VALUES (-1, 0)")
		s.kill(1)
		west := &client{m: s.machines[1]}
		lock := func(p, v int) string {
			return fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 9, %d) IF NOT EXISTS", p, v)
		}
		for p := range 10 {
			s.through(west, fmt.Sprintf("INSERT INTO check.t (p, c) VALUES (%d, 0)", p))
			s.through(west, lock(p, 1))
		}
		s.through(west, "DELETE FROM check.t WHERE p = -1")
		s.start(1, nil)
		s.ok(s.alter("'east': 1"))
		time.Sleep(aMove)
		s.wantRows(20)
		for p := range 10 {
			s.must(consistency.One, lock(p, 2))
		}
		if rows := s.must(consistency.One, "SELECT p FROM check.t WHERE v = 2 ALLOW FILTERING"); len(rows) > 0 {
			t.Errorf("IF NOT EXISTS applied a second time: %v", rows)
		}
	})
}

func (s topologyStory) through(c *client, cql string) {
	s.t.Helper()
	s.ok(c.Run(s.t.Context(), &history.Statement{CQL: cql, Level: consistency.Quorum}).Err)
}

func TestReplicationCannotMoveToADatacenterWithoutTokens(t *testing.T) {
	tellTopology(t, "east west north", 2, "'east': 1", func(s topologyStory) {
		s.fill(consistency.One, 10)
		s.start(2, func(c *config.Config) { c.Rebalance = "manual" })
		s.start(3, weight("0"))
		s.wantNoReplica(s.alter("'west': 1"))
		s.wantNoReplica(s.alter("'north': 1"))
		s.must(consistency.One, "CREATE KEYSPACE later WITH replication = {'class': 'NetworkTopologyStrategy', 'west': 1}")
		s.must(consistency.One, "CREATE TABLE later.t (p int PRIMARY KEY)")
		time.Sleep(aMove)
		s.wantRows(20)
	})
}

func TestTheLastReplicaStays(t *testing.T) {
	tellTopology(t, "east west west", 0, "'west': 1", func(s topologyStory) {
		s.fill(consistency.One, 10)
		answers := make(chan error, 2)
		for i := 2; i <= 3; i++ {
			go func() { answers <- s.decommission(i, i) }()
		}
		if first, second := <-answers, <-answers; (first == nil) == (second == nil) {
			t.Fatalf("two decommissions at once: %v; %v", first, second)
		}
		time.Sleep(aMove)
		last := 2
		if s.machines[1].gone() {
			last = 3
		}
		s.wantGone(5-last, true)
		s.ok(s.alter("'west': 3"))
		time.Sleep(aMove)
		s.wantNoReplica(s.decommission(1, last))
		s.start(last, weight("0"))
		s.ok(s.alter("'east': 1"))
		time.Sleep(aMove)
		s.wantRows(20)
	})
}

// A node that may not go to weight 0 still streams when the replication changes.
func TestARefusedChangeBlocksNoOther(t *testing.T) {
	tellTopology(t, "east west", 0, "'east': 1", func(s topologyStory) {
		s.fill(consistency.One, 10)
		s.must(consistency.One, "CREATE KEYSPACE other WITH replication = {'class': 'NetworkTopologyStrategy', 'west': 1}")
		s.must(consistency.One, "CREATE TABLE other.t (p int PRIMARY KEY)")
		s.start(2, weight("0"))
		s.ok(s.alter("'west': 1"))
		time.Sleep(aMove)
		s.wantHeld(1, 0)
		s.wantHeld(2, 20)
	})
}

// wantHeld checks how many rows a machine stores, whether it owns them or not.
func (s topologyStory) wantHeld(i, rows int) {
	s.t.Helper()
	if sum, err := s.node(i).Checksum(s.t.Context(), "check", "t"); err != nil || int(sum.Rows) != rows {
		s.t.Errorf("machine %d holds %d rows, want %d: %v", i, sum.Rows, rows, err)
	}
}

func TestJoinWithoutEndsWithTheJoin(t *testing.T) {
	tellTopology(t, "east west west", 1, "'west': 1", func(s topologyStory) {
		s.fill(consistency.One, 20)
		s.start(3, func(c *config.Config) { c.JoinWithout = []string{ip(2)} }) // which is up, and so is streamed from
		s.wantRows(40)
		s.ok(s.decommission(1, 2))
		time.Sleep(aMove)
		s.wantGone(2, true)
		s.wantRows(40)
	})
}

func TestJoinWithoutSkipsADeadNode(t *testing.T) {
	tellTopology(t, "east east west west", 1, "'west': 1", func(s topologyStory) {
		s.keepVotersInEast()
		s.kill(3)
		s.start(4, func(c *config.Config) { c.JoinWithout = []string{ip(3)} })
		if n := s.node(1).Plan(); len(n.Moving)+len(n.Waiting) > 0 || len(n.Nodes) != 4 {
			t.Errorf("the join has not ended: %+v", n)
		}
	})
}

// Machine 1 has the only copy of writes at ANY, as hints for machines 6 and 7. Those join last, so they are no metadata voters.
func TestADecommissionedNodeHandsOverItsHints(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east east east east west west", 2, "'east': 1", func(s topologyStory) {
		s.start(6, nil)
		s.start(7, nil)
		s.ok(s.alter("'west': 2"))
		s.keepVotersInEast()
		s.kill(6)
		s.kill(7)
		s.fill(consistency.Any, 10)
		s.ok(s.decommission(2, 1))
		time.Sleep(2 * time.Minute)
		s.wantGone(1, false)
		if r := s.try(consistency.Any, "INSERT INTO check.t (p, c) VALUES (-1, 0)"); r.Err == nil {
			t.Error("a leaving node acknowledges a write of which it only has a hint")
		}
		s.start(6, nil) // machine 7 stays down
		time.Sleep(2 * time.Minute)
		s.wantGone(1, true)
		s.wantHeld(6, 20)
	})
}

// A hint reaches a departing replica after the new replica has streamed from it.
func TestAHintForADepartingReplicaReachesTheNewOne(t *testing.T) {
	tellTopology(t, "east west north south east", 0, "'west': 1", func(s topologyStory) {
		s.kill(2)
		s.fill(consistency.Any, 10)
		s.kill(1)
		s.start(2, nil)
		s.kill(4) // holds the move open
		s.through(&client{m: s.machines[1]}, "ALTER KEYSPACE check WITH replication = {'class': 'NetworkTopologyStrategy', 'north': 1, 'south': 1}")
		time.Sleep(aMove)
		s.start(1, nil)
		s.wantHeld(3, 20)
	})
}

func TestAutoSnapshotKeepsRangesThatMoved(t *testing.T) {
	tellTopology(t, "east west", 0, "'east': 1", func(s topologyStory) {
		s.fill(consistency.One, 10)
		s.start(1, func(c *config.Config) { c.SnapshotBeforeCleanup = true })
		s.ok(s.alter("'west': 1"))
		time.Sleep(aMove)
		s.wantHeld(1, 0)
		names, err := s.machines[0].alive().fs.List("/data/snapshots")
		if err != nil || len(names) != 1 || !strings.HasPrefix(names[0], "moved-") {
			t.Errorf("snapshots: %v, %v", names, err)
		}
	})
}

// A node without tokens gives up no replica, however few nodes there are.
func TestANodeOfWeightZeroChangesItsRack(t *testing.T) {
	tellTopology(t, "east east", 1, "'east': 2", func(s topologyStory) {
		s.start(2, weight("0"))
		s.start(2, func(c *config.Config) {
			weight("0")(c)
			c.Rack = "other"
		})
		for _, m := range s.node(1).Status().Nodes {
			if m.Address == ip(2) && m.Rack != "other" {
				t.Errorf("the node is still in rack %s", m.Rack)
			}
		}
	})
}

// keepVotersInEast gives east replicas of its own, because only datacenters with replicas have metadata voters.
func (s topologyStory) keepVotersInEast() {
	s.must(consistency.One, "CREATE KEYSPACE eastern WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 1}")
	time.Sleep(aMove)
}
