package topology

import (
	"testing"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

func TestStreamingIsUrgentOnlyWhileAMemberIsLostOrRepairIsBehind(t *testing.T) {
	s := sched.New(sched.Options{})
	for _, c := range []struct {
		member vnodes.Node
		repair int
		want   uint8
	}{
		{vnodes.Node{State: vnodes.StateRemoving}, 1, sched.RecoveryUrgency},
		{vnodes.Node{State: vnodes.StateLeaving}, 0, 0},
		{vnodes.Node{State: vnodes.StateJoining}, sched.MaxUrgency, sched.MaxUrgency},
	} {
		s.SetUrgency(stream.RepairJob, c.repair)
		setMoveUrgency(s, &metalog.State{Ring: vnodes.NewRing(1, []vnodes.Node{c.member})})
		for _, job := range []string{topologyJob, stream.Streaming.Owner} {
			if got := sched.From(s.ForJob(t.Context(), job)).Tag().Urgency; got != c.want {
				t.Errorf("%s has the urgency %d while a member is %s", job, got, c.member.State)
			}
		}
	}
}
