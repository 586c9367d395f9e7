package topology

import (
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// checkDiskSpace refuses steps that would stream more to a node than its disk can hold.
func (tm *Manager) checkDiskSpace(st *metalog.State, steps ...metalog.Step) error {
	if _, known := tm.Store.Spare(); !known {
		return nil
	}
	next, plan := st.Preview(steps), api.RingPlan{}
	if next == nil {
		return nil // the metadata log refuses the steps, and says why
	}
	growth := tm.planMoves(&plan, next, next.Ring)
	reports, disks := tm.Peers.All(st), make([]*peers.Disk, len(plan.Nodes))
	for i, m := range next.Ring.Nodes() {
		plan.Nodes[i].After *= growth
		disks[i] = reports[m.ID].Disk
	}
	return checkCapacity(plan.Nodes, disks)
}

// CheckReplication refuses a change of replication that would stream more to a node than its disk can hold. The
// estimate is based on this node's data of the keyspace.
func (tm *Manager) CheckReplication(ch *schema.Change) error {
	st := *tm.Log.State()
	before, ok := st.Catalog.Keyspace(ch.Keyspace)
	after, _, err := st.Catalog.Apply(ch, st.Epoch+1)
	if _, known := tm.Store.Spare(); !known || !ok || err != nil {
		return nil // the metadata log reports an invalid change
	}
	var now, then api.RingPlan
	tm.planMoves(&now, &st, st.Ring)
	st.Catalog, _ = after.MoveFrom(before, st.Epoch+1).FollowOwners(st.Owners(), st.Epoch+1)
	tm.planMoves(&then, &st, st.Ring)
	if then.Bytes <= now.Bytes {
		return nil
	}
	reports := tm.Peers.All(&st)
	for i, m := range st.Ring.Nodes() {
		if d, incoming := reports[m.ID].Disk, then.Nodes[i].Bytes; d != nil && incoming > max(d.Spare, now.Nodes[i].Bytes) {
			return &schema.Error{Kind: schema.ErrInvalid, Msg: diskSpaceMessage(m.Address, incoming, d.Spare)}
		}
	}
	return nil
}
