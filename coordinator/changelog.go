package coordinator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A write to a table with a change log gets an id where it enters the cluster: in planWrite, or in the proposal of an
// LWT or of a transaction. Package changes describes what becomes of it.

// NewChangeID returns an id that this node has not given before.
func (c *Coordinator) NewChangeID(time int64) row.ChangeID {
	return row.ChangeID{Time: time, Node: uint32(xxhash.Sum64(c.Self[:])), Seq: c.changes.Add(1)}
}

// Identify gives a mutation an id if its table has a change log.
func (c *Coordinator) Identify(view *view.View, m *row.Mutation, time int64) error {
	if view.LogOf(m.Storage) == nil || !message.WritesSomething(m) {
		return nil
	}
	m.ID = c.NewChangeID(time)
	// A replica stores the mutation twice in one batch: in the table and in its outbox.
	if size := m.Size(); size > limits.LoggedMutation || size+m.StoredSize() > limits.Apply {
		return fmt.Errorf("%w: %d bytes in %d rows, but a table with a change log allows at most %d bytes for one partition",
			row.ErrTooLarge, size, len(m.Rows), limits.LoggedMutation)
	}
	return nil
}

// identifyWrites replaces the request by a copy whose mutations have ids, if any needs one. Later attempts keep them.
func (op *writeOp) identifyWrites() error {
	lacksID := func(w Write) bool { return op.view.LogOf(w.Mutation.Storage) != nil && w.Mutation.ID.IsZero() }
	if len(op.view.Logged()) == 0 || !slices.ContainsFunc(op.r.Writes, lacksID) {
		return nil
	}
	r, now := *op.r, op.c.Clock.Tentative()
	r.Writes = slices.Clone(r.Writes)
	op.r = &r
	for i := range r.Writes {
		if m := &r.Writes[i].Mutation; m.ID.IsZero() {
			if err := op.c.Identify(op.view, m, now); err != nil {
				return err
			}
		}
	}
	return nil
}

// leavesNoRoom reports whether a replica has refused a logged write for lack of room. The client is told this reason
// before others: an outbox fills up because replicas are down, and those alone would make the error a timeout.
func (op *writeOp) leavesNoRoom(n *nodeWrite, err error) bool {
	refusal, ok := errors.AsType[*rpc.RemoteError](err)
	logged := func(target int) bool { return !op.r.Writes[target].Mutation.ID.IsZero() }
	return ok && refusal.Code == rpc.CodeDiskFull && len(op.r.Points) == 0 && slices.ContainsFunc(n.targets, logged)
}
