package draft

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file keeps other clients from writing to a table whose rows or columns may be gone after COMMIT.

const (
	// LockPatience is how long a statement waits for another transaction's lock.
	LockPatience = 10 * time.Second
	// lockPoll is the pause between two looks at that lock.
	lockPoll = 10 * time.Millisecond
)

// LockFor locks the tables that a change drops, truncates or alters, as PostgreSQL does.
func (d *Draft) LockFor(ctx context.Context, ch *schema.Change) error {
	if v := d.validatedBy(ch); v != nil {
		return d.await(ctx, v.table, ToValidate)
	}
	k := d.Catalog().Keyspaces[ch.Keyspace]
	switch {
	case k == nil:
	case ch.Op == schema.DropKeyspace:
		return d.Lock(ctx, ToDrop, k.Name, k.Tables.Names()...)
	case ch.Op == schema.DropTable, ch.Op == schema.TruncateTable:
		return d.Lock(ctx, ToDrop, k.Name, ch.Name)
	case ch.Op == schema.AlterTable, ch.Op == schema.CreateIndex && ch.More.Txn != nil:
		return d.Lock(ctx, ToAlter, k.Name, ch.Name)
	case ch.Op == schema.DropIndex:
		if t, x := k.Index(ch.Name); x != nil {
			return d.Lock(ctx, ToAlter, k.Name, t.Name)
		}
	}
	return nil
}

// validation is a CHECK or a foreign key of a stored table that the transaction has validated.
type validation struct {
	table *schema.Table
	name  string
}

// holdsFor reports whether the name still means the same constraint in a later version of the table.
func (v *validation) holdsFor(now *schema.Table) bool {
	if was := v.table.Constraints.ForeignKey(v.name); was != nil {
		is := now.Constraints.ForeignKey(v.name)
		return is != nil && is.References == was.References
	}
	is := now.Constraints.RowCheck(v.name)
	return is != nil && reflect.DeepEqual(is.Condition, v.table.Constraints.RowCheck(v.name).Condition)
}

// validatedBy returns the stored constraint that a change only marks as valid, in a table that the draft has not locked.
// Otherwise it returns nil. Writers obey such a constraint already, so they can go on.
func (d *Draft) validatedBy(ch *schema.Change) *validation {
	if !ch.More.Replace || ch.More.SQL == nil || ch.More.SQL.Constraint == nil {
		return nil
	}
	t, exists := d.Catalog().Table(ch.Keyspace, ch.Name)
	if !exists || d.holds(t) || d.Stages(t) {
		return nil
	}
	switch t, check, key := d.stored(t), ch.More.SQL.Constraint.Check, ch.More.SQL.Constraint.ForeignKey; {
	case t == nil:
	case check != nil && !check.NotValid && t.Constraints.RowCheck(check.Name) != nil:
		return &validation{t, check.Name}
	case key != nil && !key.NotValid:
		was := t.Constraints.ForeignKey(key.Name)
		if was != nil && was.References == key.References && was.NotValid && was.Deferrable == key.Deferrable && was.Deferred == key.Deferred {
			return &validation{t, key.Name}
		}
	}
	return nil
}

// Lock refuses other clients' writes to some tables until the draft ends. Except with ToDrop, the transaction's later
// reads see all that they wrote before.
func (d *Draft) Lock(ctx context.Context, purpose Purpose, keyspace string, names ...string) error {
	return d.lock(ctx, purpose, func() []*schema.Table { return d.lockable(keyspace, names) })
}

// LockStored is Lock with ToWrite, for a table of any version of the transaction's schema.
func (d *Draft) LockStored(ctx context.Context, t *schema.Table) error {
	err := d.lock(ctx, ToWrite, func() []*schema.Table {
		if stored := d.stored(t); stored != nil && !d.Stages(t) {
			return []*schema.Table{stored}
		}
		return nil
	})
	if err == nil && !d.Stages(t) && !d.fenced[t.Storage] {
		return asConflict(d.keeper.x.Fence(ctx, t))
	}
	return err
}

func (d *Draft) lock(ctx context.Context, purpose Purpose, find func() []*schema.Table) error {
	awaited := map[[16]byte]bool{}
	for begun := time.Now(); ; {
		tables := find()
		open := slices.DeleteFunc(slices.Clone(tables), d.holds)
		next := slices.IndexFunc(open, func(t *schema.Table) bool { return t.Transactional() && !awaited[t.ID] })
		switch {
		case next >= 0: // after the wait, its name may mean another table
			if err := d.await(ctx, open[next], purpose); err != nil {
				return err
			}
			awaited[open[next].ID], begun = true, time.Now()
			continue
		case len(open) == 0 && purpose != ToDrop: // rows that stay need a fence
			return d.fence(ctx, tables)
		case len(open) == 0:
			return nil
		case !d.keeper.Locked(d, open) && !d.keeper.reserved(open):
			switch err := d.take(ctx, open); {
			case err == nil:
				continue
			case !isRefusal(err) || d.keeper.cluster.Catalog().Draft(d.id) == nil: // otherwise another client was faster
				return err
			}
		}
		if time.Since(begun) > LockPatience {
			return wire.Errorf(wire.CodeInvalid, "could not serialize access: another transaction has "+
				"locked %s. Run the transaction again", open[0].FullName()).WithState("40001")
		}
		if err := clock.Sleep(ctx, lockPoll); err != nil {
			return err
		}
		if err := d.Check(); err != nil {
			return err
		}
	}
}

// lockable returns the stored versions of the named tables that others can write to. Sequences are outside transactions.
func (d *Draft) lockable(keyspace string, names []string) (tables []*schema.Table) {
	catalog := d.Catalog()
	for _, name := range names {
		t, exists := catalog.Table(keyspace, name)
		if !exists || name == plan.SequencesTable || t.Options.IsSequence() || d.Stages(t) {
			continue
		}
		if stored := d.stored(t); stored != nil {
			tables = append(tables, stored)
		}
	}
	return tables
}

// Locked reports whether a transaction other than that of d, which may be nil, has locked one of some tables.
func (k *Keeper) Locked(d *Draft, tables []*schema.Table) bool {
	return slices.ContainsFunc(tables, func(t *schema.Table) bool {
		holder := k.cluster.Catalog().LockOf(t.Storage)
		return holder != "" && (d == nil || holder != d.id)
	})
}

// AwaitLocks waits until Locked is false. It gives up after patience, and the write is then refused.
func (k *Keeper) AwaitLocks(ctx context.Context, d *Draft, tables []*schema.Table, patience time.Duration) error {
	for begun := time.Now(); k.Locked(d, tables) && time.Since(begun) < patience; {
		if err := clock.Sleep(ctx, lockPoll); err != nil {
			return err
		}
	}
	return nil
}

// AnyLocks reports whether AwaitLocks may have to wait. It costs no more than a look at the catalog.
func (k *Keeper) AnyLocks() bool {
	c := k.cluster.Catalog()
	return c != c.Public()
}

// take locks stored tables of one keyspace.
func (d *Draft) take(ctx context.Context, tables []*schema.Table) error {
	keyspace := d.keeper.cluster.Catalog().Keyspaces[tables[0].Keyspace]
	if keyspace == nil {
		return errChanged
	}
	if err := d.begin(ctx, keyspace); err != nil {
		return err
	}
	lock := d.step(schema.LockTables, keyspace.Name, "")
	for _, t := range tables {
		lock.More.Draft.Tables = append(lock.More.Draft.Tables, t.Storage)
		// The sweep of claims must not judge them by rows that are about to change, and nobody may delete their parents.
		lock.More.Draft.Tables = append(lock.More.Draft.Tables, t.ConstraintStorages()...)
	}
	if _, _, err := d.keeper.cluster.ChangeSchema(ctx, lock); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.locked, d.shared = append(d.locked, lock.More.Draft.Tables...), nil
	return nil
}

// fence goes on without a quorum, because the transaction's reads then fail as well.
func (d *Draft) fence(ctx context.Context, tables []*schema.Table) error {
	for _, t := range tables {
		if d.fenced[t.Storage] {
			continue
		}
		err := d.keeper.x.Fence(ctx, t)
		if e, ok := errors.AsType[*wire.Error](err); err != nil && (!ok || e.Code != wire.CodeUnavailable) {
			return err
		}
		d.fenced[t.Storage] = err == nil
	}
	return nil
}

// LocksTaken counts the stored tables that the draft has locked.
func (d *Draft) LocksTaken() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.locked)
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
