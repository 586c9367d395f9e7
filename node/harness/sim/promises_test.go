package sim

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Only machine 3 accepts an LWT, and the others lose power. While 3 is cut off, their promises let a fence end that
// round, whose row would violate the new constraint.
func TestAFenceAfterAPowerLossWithAMemberDown(t *testing.T) {
	tellTopology(t, "east east east", 0, "'east': 3", func(s topologyStory) {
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
		s.play("SQL: ALTER TABLE pg.u ADD CHECK (p >= 0)")
		s.sever(false, 3)
		time.Sleep(10 * time.Second)
		s.wantOn(3, consistency.Serial, "SELECT count(*) FROM pg.u WHERE p = -1", "0")
	})
}
