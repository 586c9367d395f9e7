package draft

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// parallelFences is how many tables Reserve fences at a time.
const parallelFences = 4

// Reserve keeps other writers away from the rows that some layers have for some tables, until the draft ends. Later
// reads of those tables at QUORUM see all writes that were not kept away. The layers must not change any more.
//
// It waits while another draft is committing to one of the tables. That draft waits for no other, so none deadlocks.
func (d *Draft) Reserve(ctx context.Context, tables []*schema.Table, layers []schema.Layer) error {
	cluster, reserve, first := d.keeper.cluster, d.step(schema.ReserveRows, d.id, ""), d.stored(tables[0])
	if first == nil {
		return errChanged
	}
	like, exists := cluster.Catalog().Keyspace(first.Keyspace)
	if !exists {
		return errChanged
	}
	if err := d.begin(ctx, like); err != nil {
		return asConflict(err)
	}
	reserve.More.Draft.Layers, d.reserved = slices.Clone(layers), true
	for _, t := range tables {
		reserve.More.Draft.Layers = append(reserve.More.Draft.Layers, schema.Layer{To: t.Storage})
	}
	if err := d.proposeInTurn(ctx, reserve); err != nil {
		return err
	}
	_, err := txn.InParallel(len(tables), parallelFences, func(i int) error { return d.keeper.x.Fence(ctx, tables[i]) })
	return asConflict(err)
}

// proposeInTurn proposes a step, and again after each change of the catalog for as long as other drafts are in its way.
func (d *Draft) proposeInTurn(ctx context.Context, step *schema.Change) error {
	cluster := d.keeper.cluster
	for {
		tried := cluster.Catalog()
		_, _, err := cluster.ChangeSchema(ctx, step)
		if !errors.Is(err, schema.ErrCommitting) {
			return asConflict(err)
		}
		for begun := time.Now(); cluster.Catalog() == tried; {
			if time.Since(begun) > txn.SQLPatience {
				return wire.Errorf(wire.CodeInvalid, "could not serialize access: another transaction has locked one of "+
					"the tables. Nothing was written; run the transaction again").WithState("40001")
			}
			if clock.Sleep(ctx, lockPoll) != nil {
				return context.Cause(ctx)
			}
		}
	}
}

// Reserver returns the draft's ID if it has reserved rows, or else "". d may be nil.
func (d *Draft) Reserver() string {
	if d == nil || !d.reserved {
		return ""
	}
	return d.id
}

// OvertakenFor is how long a node remembers that a writer has got past the row locks of a large transaction.
// Only tests change it.
var OvertakenFor = 10 * time.Minute

// NoteOvertaken records that for a table, which may be a hidden one.
func (d *Draft) NoteOvertaken(id row.StorageID) {
	k := d.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.overtaken == nil {
		k.overtaken = map[row.StorageID]time.Time{}
	}
	maps.DeleteFunc(k.overtaken, func(_ row.StorageID, at time.Time) bool { return time.Since(at) > OvertakenFor })
	k.overtaken[id] = time.Now()
}

// WasOvertaken reports whether a draft of this node has recently called NoteOvertaken for a table or its constraints.
func (d *Draft) WasOvertaken(t *schema.Table) bool {
	k := d.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	recent := func(id row.StorageID) bool { return time.Since(k.overtaken[id]) < OvertakenFor }
	return recent(t.Storage) || slices.ContainsFunc(t.ConstraintStorages(), recent)
}

// HasOnlyRows reports whether the draft is still open, and has neither changed the schema nor locked a table.
func (d *Draft) HasOnlyRows() bool {
	return !d.Pending() && d.LocksTaken() == 0 && (!d.begun || d.keeper.cluster.Catalog().Draft(d.id) != nil)
}

// DiscardRows lets the transaction run again under the same draft. The old layers stay unused until the draft ends.
func (d *Draft) DiscardRows(ctx context.Context) error {
	if d.layers = nil; !d.reserved {
		return nil
	}
	d.reserved = false
	_, _, err := d.keeper.cluster.ChangeSchema(ctx, d.step(schema.ReserveRows, d.id, ""))
	return err
}

// reserved reports whether a transaction is committing rows of one of some tables.
func (k *Keeper) reserved(tables []*schema.Table) bool {
	catalog := k.cluster.Catalog()
	return slices.ContainsFunc(tables, func(t *schema.Table) bool { return catalog.ReservationOf(t.Storage).Draft != "" })
}
