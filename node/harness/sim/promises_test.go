package sim

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Only machine 3 accepts an LWT. The others lose power with their promises, and machine 4 joins while 3 is cut off.
func TestPromisesThatAPowerLossTakes(t *testing.T) {
	const recovering, read = "paxos_recovering_tables", "SELECT count(*) FROM pg.u WHERE p = -1"
	tellTopology(t, "east east east east", 1, "'east': 3", func(s topologyStory) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.u (p int PRIMARY KEY, v int)")
		for p := range 30 {
			s.ok(s.on(1+p%3, consistency.Quorum, "INSERT INTO pg.u (p) VALUES (%d) IF NOT EXISTS", p).Err)
			time.Sleep(30 * time.Millisecond)
		}
		s.net.Deafen(ip(1), rpc.VerbPaxosAccept)
		s.net.Deafen(ip(2), rpc.VerbPaxosAccept)
		ended := make(chan error, 1)
		go func() { ended <- s.on(3, consistency.Quorum, "INSERT INTO pg.u (p) VALUES (-1) IF NOT EXISTS").Err }()
		time.Sleep(20 * time.Millisecond)
		s.machines[0].crash(disk.Cut{})
		s.machines[1].crash(disk.Cut{})
		if <-ended == nil {
			t.Error("an LWT that one replica has accepted was acknowledged")
		}
		s.net.HealAll()
		s.sever(true, 3)
		s.start(1, nil)
		s.start(2, nil)
		time.Sleep(10 * time.Second)
		s.wantOn(1, consistency.Serial, read, "0")
		begun := time.Now()
		s.play("SQL: ALTER TABLE pg.u ADD CHECK (v + p > 0) !! start, replace or remove it")
		if took := time.Since(begun); took > 5*time.Second {
			t.Errorf("a fence without machine 3 fails only after %v", took)
		}
		s.start(4, nil)
		s.awaitRing(4, 1)
		want := func(tables int) {
			for _, machine := range []int{1, 2, 4} {
				if got := s.metric(machine, recovering); got != tables {
					t.Errorf("machine %d has %d recovering tables, want %d", machine, got, tables)
				}
			}
		}
		want(1)
		s.sever(false, 3)
		s.awaitRing(4, 0)
		time.Sleep(10 * time.Second)
		want(0)
		s.wantOn(3, consistency.Serial, read, "0")
	})
}
