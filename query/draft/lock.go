package draft

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file keeps other clients from writing to a table whose rows or columns may be gone after COMMIT.

const (
	// lockPatience is how long a statement waits for another transaction's lock.
	lockPatience = 10 * time.Second
	// lockPoll is the pause between two looks at that lock.
	lockPoll = 10 * time.Millisecond
)

// lockFor locks the table that a change drops, truncates or renames, or of which it drops or renames a column.
func (d *Draft) lockFor(ctx context.Context, ch *schema.Change) error {
	renames := ch.Op == schema.AlterTable && (len(ch.Renamed) > 0 || ch.More.SQL != nil && ch.More.SQL.RenameTo != "")
	discards := ch.Op == schema.DropTable || ch.Op == schema.TruncateTable || ch.Op == schema.AlterTable && len(ch.Dropped) > 0
	if !renames && !discards {
		return nil
	}
	return d.Lock(ctx, ch.Keyspace, ch.Name, renames)
}

// Lock refuses other clients' writes to a table until the draft ends. With fence, the transaction's later reads see
// all that they wrote before. A table that does not exist, or that only this transaction sees, needs no lock.
func (d *Draft) Lock(ctx context.Context, keyspace, name string, fence bool) error {
	for begun := time.Now(); ; {
		t, exists := d.Catalog().Table(keyspace, name)
		if exists {
			t = d.stored(t)
		}
		if t == nil || d.Stages(t) || d.holds(t) {
			return nil
		}
		if d.keeper.cluster.Catalog().LockOf(t.Storage) == "" {
			switch err := d.take(ctx, t); {
			case err == nil && fence:
				return d.fence(ctx, t)
			case !isRefusal(err): // otherwise another client was faster
				return err
			}
		}
		if time.Since(begun) > lockPatience {
			return wire.Errorf(wire.CodeInvalid, "could not serialize access: table %s.%s is locked by another transaction that "+
				"changes its schema. Run the transaction again", keyspace, name).WithState("40001")
		}
		if err := clock.Sleep(ctx, lockPoll); err != nil {
			return err
		}
		if err := d.Check(); err != nil {
			return err
		}
	}
}

func (d *Draft) take(ctx context.Context, t *schema.Table) error {
	if err := d.begin(ctx, d.keeper.cluster.Catalog().Keyspaces[t.Keyspace]); err != nil {
		return err
	}
	lock := d.step(schema.LockTable, t.Keyspace, t.Name)
	lock.ID = t.ID
	if _, _, err := d.keeper.cluster.ChangeSchema(ctx, lock); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.locked, d.shared = append(d.locked, t.Storage), nil
	return nil
}

// fence goes on without a quorum, because the transaction's reads then fail as well.
func (d *Draft) fence(ctx context.Context, t *schema.Table) error {
	err := d.keeper.x.Fence(ctx, t)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeUnavailable {
		return nil
	}
	return err
}

func (d *Draft) holds(t *schema.Table) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.locked, t.Storage)
}

// Holding returns a version of a table with which the transaction's writes pass its own lock.
func (d *Draft) Holding(t *schema.Table) *schema.Table {
	if d == nil || t.Holder == d.id || !d.holds(t) {
		return t
	}
	return t.HeldBy(d.id)
}
