package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// checkDiskSpace refuses steps that would stream more to a node than its disk can hold. It asks the nodes whose
// ownership the steps raise, and a sample for the size of the data.
func (tm *Manager) checkDiskSpace(ctx context.Context, st *metalog.State, steps ...metalog.Step) error {
	if _, known := tm.Store.Spare(); !known {
		return nil
	}
	next, plan := st.Preview(steps), api.RingPlan{}
	if next == nil {
		return nil // the metadata log refuses the steps, and says why
	}
	var without api.RingPlan
	growth, growthWithout := tm.planMoves(&plan, next, next.Ring), tm.planMoves(&without, st, st.Ring)
	asked := tm.sample(st)
	for i, m := range next.Ring.Nodes() {
		const rounding = 1e-9
		plan.Nodes[i].After *= growth
		grows := plan.Nodes[i].After > without.Nodes[i].After*growthWithout+rounding
		if grows && tm.Cluster.Alive(m.ID) && !vnodes.Includes(asked, m.ID) {
			asked = append(asked, m)
		}
	}
	reports, disks := tm.reportsOf(ctx, asked), make([]*peers.Disk, len(plan.Nodes))
	for i, m := range next.Ring.Nodes() {
		disks[i] = reports[m.ID].Disk
	}
	return checkCapacity(plan.Nodes, disks)
}

// capacityError refuses a change that would overfill the disk of the node at an address.
type capacityError struct {
	address string
	error
}

func (e *capacityError) Unwrap() error { return e.error }

// lacksRoom reports whether a disk of this node is full, or was the reason for which a change was refused.
func lacksRoom(store *storage.Engine, self *metalog.Member, refusal error) bool {
	if tooSmall, ok := errors.AsType[*capacityError](refusal); ok && tooSmall.address == self.Address {
		return true
	}
	isFull := func(t storeapi.TablespaceUsage) bool { return t.Full }
	return store.Room() != nil || slices.ContainsFunc(store.Tablespaces.Room(), isFull)
}

// makeRoom has a node that has replaced itself delete an old store. It never deletes snapshots, but names them.
func (tm *Manager) makeRoom(ctx context.Context, self *metalog.Member) error {
	replaced, err := tm.replacedHost()
	if err != nil || replaced.IsZero() {
		return err
	}
	if err := tm.OldStores.MakeRoom(ctx, replaced); err != nil || self.State == vnodes.StateNormal {
		return err
	}
	var names []string
	snapshots, _ := tm.Snapshots.Shelf.List() // those that can be read
	for _, s := range snapshots {
		if s.HostID != tm.Self.String() {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("snapshots keep files of the replaced store on the disk (%s): if the space does not suffice, "+
		"delete them with nodedb clearsnapshot -t NAME", api.ListNames(names))
}

// CheckReplication refuses changes of replication that would stream more to a node than its disk can hold. The
// estimate is based on this node's data of the keyspaces.
func (tm *Manager) CheckReplication(ch *schema.Change) error { return tm.checkReplication(ch) }

// afterChanges returns a state as it would be after changes of replication. It leaves out those that are invalid, which
// the metadata log reports.
func afterChanges(st *metalog.State, changes []*schema.Change) *metalog.State {
	next := *st
	for _, ch := range changes {
		before, ok := next.Catalog.Keyspace(ch.Keyspace)
		if after, _, err := next.Catalog.Apply(ch, st.Epoch+1); ok && err == nil {
			next.Catalog = after.MoveFrom(before, st.Epoch+1)
		}
	}
	next.Catalog, _ = next.Catalog.FollowOwners(st.Owners(), st.Epoch+1)
	return &next
}

func (tm *Manager) checkReplication(changes ...*schema.Change) error {
	if _, known := tm.Store.Spare(); !known {
		return nil
	}
	st := tm.Log.State()
	var now, then api.RingPlan
	tm.planMoves(&now, st, st.Ring)
	tm.planMoves(&then, afterChanges(st, changes), st.Ring)
	if then.Bytes <= now.Bytes {
		return nil
	}
	reports := tm.Peers.All(st)
	for i, m := range st.Ring.Nodes() {
		if d, incoming := reports[m.ID].Disk, then.Nodes[i].Bytes; d != nil && incoming > max(d.Spare, now.Nodes[i].Bytes) {
			return &schema.Error{Kind: schema.ErrInvalid, Msg: diskSpaceMessage(m.Address, incoming, d.Spare)}
		}
	}
	return nil
}
