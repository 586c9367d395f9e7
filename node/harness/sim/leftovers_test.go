package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
)

// This file tests that what a former replica still has of a range stays out of the range after its only replica is lost.
// Machine 4 is lost, and machine 5 may replace it.

const (
	leftoverMachines = "east east east east east"
	leftoverRows     = 100
	snapshotsFolder  = "/data/snapshots"
)

// lowerAndDelete writes rows, lowers the replication factor to 1, and deletes the rows on their remaining replicas.
func (s topologyStory) lowerAndDelete() {
	for p := range leftoverRows {
		s.ok(s.on(1, consistency.Three, "INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1)", p).Err)
	}
	s.ok(s.alter("'east': 1"))
	s.awaitRing(4, 0)
	for p := range leftoverRows {
		s.ok(s.on(1, consistency.All, "DELETE FROM check.t WHERE p = %d", p).Err)
	}
}

func (s topologyStory) removeFourth() {
	id, _ := memberAt(s.node(1), ip(4))
	s.ok(s.node(1).Remove(s.t.Context(), id))
	s.awaitRing(3, 0)
}

func (s topologyStory) replaceFourth() {
	s.machines[4].replaces = s.machines[3]
	s.start(5, nil)
	s.awaitRing(4, 0)
}

// blockCleanup puts a file in the place of the first three machines' snapshots, or takes it away.
func (s topologyStory) blockCleanup(block bool) {
	for _, m := range s.machines[:3] {
		fs := m.alive().fs
		s.ok(fs.RemoveAll(snapshotsFolder))
		if block {
			f, err := fs.Create(snapshotsFolder, "")
			s.ok(err)
			s.ok(f.Close())
		}
	}
}

func TestLeftoverRowsAreNotServed(t *testing.T) {
	for name, regain := range map[string]func(topologyStory){
		"removal": topologyStory.removeFourth,
		"removal with a snapshot": func(s topologyStory) {
			s.blockCleanup(false)
			s.removeFourth()
			names, err := s.machines[0].alive().fs.List(snapshotsFolder)
			if !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "-leftovers") }) {
				s.t.Errorf("snapshots: %v, %v", names, err)
			}
		},
		"higher replication factor": func(s topologyStory) {
			s.replaceFourth()
			s.ok(s.alter("'east': 3"))
			s.awaitRing(4, 0)
		},
		"decommission": func(s topologyStory) {
			s.replaceFourth()
			s.ok(s.decommission(1, 5))
			s.awaitRing(3, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			snapshots := func(c *config.Config) { c.SnapshotBeforeCleanup = true }
			tellTopologyWith(t, 1, snapshots, leftoverMachines, 1, "'east': 4", func(s topologyStory) {
				s.blockCleanup(true)
				s.lowerAndDelete()
				s.kill(4)
				regain(s)
				s.wantOn(1, consistency.All, "SELECT count(*) FROM check.t", "0")
			})
		})
	}
}

// With a replication factor of 9, the change log has no quorum, so the first writes stay in all outboxes.
func TestLeftoverChangesAreNotPublished(t *testing.T) {
	for name, lose := range map[string]func(topologyStory){
		"removal":     topologyStory.removeFourth,
		"replacement": topologyStory.replaceFourth,
		"higher replication factor": func(s topologyStory) {
			s.ok(s.alter("'east': 4"))
			s.replaceFourth()
		},
	} {
		t.Run(name, func(t *testing.T) {
			tellTopology(t, leftoverMachines, 1, "'east': 9", func(s topologyStory) {
				s.play("ALTER TABLE check.t ADD w int")
				s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 16}")
				s.lowerAndDelete()
				time.Sleep(time.Second) // in which the replicas publish the deletions
				s.kill(4)
				lose(s)
				time.Sleep(aMove) // in which former replicas offer their outboxes
				s.wantOn(1, consistency.All, "SELECT count(*) FROM check.t", "0")
				feed := &consumer{s: s.story, table: "check.t", position: "earliest"}
				feed.mustCatchUp(1)
				feed.wantCopy()
			})
		})
	}
}

// Machine 3 is cut off while it loses ranges and gains them again. Its rows are no leftovers: it has their only copy.
func TestRowsThatAnAbsentNodeOwesAreKept(t *testing.T) {
	tellTopology(t, "east east east east", 1, "'east': 3", func(s topologyStory) {
		s.start(3, func(c *config.Config) { c.MaxHintsSizePerHost = 1 })
		s.sever(true, 3)
		s.start(4, nil)
		s.awaitRing(4, 1)
		for p := range leftoverRows {
			s.ok(s.on(3, consistency.One, "INSERT INTO check.t (p, c) VALUES (%d, 0)", p).Err)
		}
		s.ok(s.decommission(1, 4))
		s.awaitRing(3, 1)
		s.net.Deafen(ip(1), rpc.VerbTree)
		s.net.Deafen(ip(2), rpc.VerbTree)
		s.sever(false, 3)
		time.Sleep(aMove) // it learns of both moves, and can't hand over
		s.net.HealAll()
		s.awaitRing(3, 0)
		s.wantOn(1, consistency.All, "SELECT count(*) FROM check.t", fmt.Sprint(leftoverRows))
	})
}

func TestAJoinWithoutTheOnlyReplicaLeavesAGapInTheChangeLog(t *testing.T) {
	tellTopology(t, "east east west west", 1, "'west': 1", func(s topologyStory) {
		s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 16}")
		s.fill(consistency.One, 20)
		s.keepVotersInEast()
		s.kill(3)
		s.start(4, func(c *config.Config) { c.JoinWithout = []string{ip(3)} })
		if table, _ := s.metadata(1).Catalog.Table("check", "t"); table.Log.LostUpTo() == 0 {
			t.Errorf("consumers would take the lost streams for empty ones; the ring: %+v", s.node(1).Plan())
		}
	})
}
