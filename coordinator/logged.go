package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A write to a table with a change log gets an id where it enters the cluster: in planWrite, or in the proposal of an
// LWT or of a transaction. Package changes describes what becomes of it.

func (v *View) noteChangeLogs() {
	for _, k := range v.Catalog.Keyspaces {
		for _, t := range k.Tables {
			if t.Log == nil {
				continue
			}
			if v.logged == nil {
				v.logged = map[row.StorageID]*schema.Table{}
			}
			v.logged[t.Storage], v.logsEpoch = t, max(v.logsEpoch, t.Log.Epoch)
			v.logs = append(v.logs, t)
		}
	}
	slices.SortFunc(v.logs, func(a, b *schema.Table) int { return int(a.Log.Storage) - int(b.Log.Storage) })
}

// LogOf returns the change log of the table with a storage id, or nil.
func (v *View) LogOf(id row.StorageID) *schema.ChangeLog {
	if t := v.logged[id]; t != nil {
		return t.Log
	}
	return nil
}

// Logged returns the tables that have a change log. The caller must not change the list.
func (v *View) Logged() []*schema.Table { return v.logs }

// TableOfLog returns the table whose change log has a storage id, or nil.
func (v *View) TableOfLog(log row.StorageID) *schema.Table {
	i, ok := slices.BinarySearchFunc(v.logs, log, func(t *schema.Table, id row.StorageID) int { return int(t.Log.Storage) - int(id) })
	if !ok {
		return nil
	}
	return v.logs[i]
}

// NewChangeID returns an id that this node has not given before.
func (c *Coordinator) NewChangeID(time int64) row.ChangeID {
	return row.ChangeID{Time: time, Node: uint32(xxhash.Sum64(c.Self[:])), Seq: c.changes.Add(1)}
}

// identify gives a mutation an id if its table has a change log.
func (c *Coordinator) identify(view *View, m *row.Mutation, time int64) error {
	if view.logged[m.Storage] == nil || !WritesSomething(m) {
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
	lacksID := func(w Write) bool { return op.view.logged[w.Mutation.Storage] != nil && w.Mutation.ID.IsZero() }
	if len(op.view.logged) == 0 || !slices.ContainsFunc(op.r.Writes, lacksID) {
		return nil
	}
	r, now := *op.r, op.c.Clock.Tentative()
	r.Writes = slices.Clone(r.Writes)
	op.r = &r
	for i := range r.Writes {
		if m := &r.Writes[i].Mutation; m.ID.IsZero() {
			if err := op.c.identify(op.view, m, now); err != nil {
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

// EndRounds has an empty value decided on a partition. Every Paxos round that began earlier has then ended, on all
// replicas that are reachable.
func (c *Coordinator) EndRounds(ctx context.Context, t *schema.Table, token vnodes.Token, key []byte) error {
	return c.endRounds(ctx, &ConditionalRequest{Serial: consistency.Serial, Table: t, reads: true,
		Spec: storage.ReadSpec{Storage: t.Storage, Token: token, Key: key, NoRows: true, Now: c.Clock.Seconds()}})
}
