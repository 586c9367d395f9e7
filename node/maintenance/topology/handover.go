package topology

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/admin/api"
)

// handover is what a leaving node has to deliver before the move of one ring may end.
type handover struct {
	ring    uint64
	backlog *hints.Backlog
}

// handOver returns nil once nothing that this leaving node keeps for others is the only copy of a write. Logged batches
// come first, because their replay leaves hints. Hints that are stored later are never the only copy: a leaving
// coordinator does not count them as acknowledgements.
// REQUIRES: this node's requests of older rings have ended.
func (tm *Manager) handOver(st *metalog.State) error {
	if open := tm.Batches.Len(); open > 0 {
		return fmt.Errorf("this node's batch log still has %d logged batches to write for other coordinators", open)
	}
	h := &tm.handover
	if h.ring != st.RingEpoch {
		*h = handover{ring: st.RingEpoch, backlog: tm.Hints.Backlog()}
	}
	var targets []string
	for _, id := range h.backlog.Waiting() {
		if m, ok := st.Member(id); !ok {
			targets = append(targets, id.String())
		} else {
			targets = append(targets, m.Address)
		}
	}
	if len(targets) == 0 {
		return nil
	}
	slices.Sort(targets)
	return fmt.Errorf("hints for %s may be the only copy of a write, and have not been delivered to any replica yet: "+
		"start the nodes that are down, or remove them if they are permanently lost", api.ListNames(targets))
}
