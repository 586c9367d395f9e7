package draft

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A transaction without BEGIN may write rows before it ends. Those may overwrite values of which the draft has the only
// other copy, or break a constraint that the draft drops. This file has a rollback keep what such rows rely on.

// Wrote records that the transaction writes to a table.
func (d *Draft) Wrote(t *schema.Table) {
	d.holdsValues = d.holdsValues || d.Stages(t) || d.hasTemporaryColumn(t)
}

func (d *Draft) hasTemporaryColumn(t *schema.Table) bool {
	stored := d.stored(t)
	return stored != nil && slices.ContainsFunc(stored.Columns, func(c *schema.Column) bool { return d.isTemporary(c.Name) })
}

// HoldsValues reports whether a rollback would discard values that the transaction may have copied.
func (d *Draft) HoldsValues() bool { return d.holdsValues }

// Loosens reports whether the draft drops a constraint of a table, so that its rows may be wrong without the draft.
func (d *Draft) Loosens(t *schema.Table) bool { return d.loosening(t) != nil }

// loosening returns the changes that drop those constraints from the stored table.
func (d *Draft) loosening(t *schema.Table) (changes []*schema.Change) {
	stored := d.stored(t)
	if stored == nil {
		return nil
	}
	for _, x := range stored.Indexes.Unique() {
		if !slices.ContainsFunc(t.Indexes.Unique(), func(kept *schema.Index) bool { return kept.Storage == x.Storage }) {
			changes = append(changes, &schema.Change{Op: schema.DropIndex, Keyspace: stored.Keyspace, Name: x.Name})
		}
	}
	drop := func(name string) {
		ch := &schema.Change{Op: schema.AlterTable, Keyspace: stored.Keyspace, Name: stored.Name, ID: stored.ID}
		ch.SQL().Constraint = &schema.ConstraintChange{Name: name}
		changes = append(changes, ch)
	}
	for _, k := range stored.Constraints.Checks {
		if t.Constraints.RowCheck(k.Name) == nil {
			drop(k.Name)
		}
	}
	for _, f := range stored.Constraints.ForeignKeys {
		if !slices.Contains(t.ConstraintStorages(), f.References) {
			drop(f.Name)
		}
	}
	for _, c := range stored.Regulars {
		ch := &schema.Change{Op: schema.AlterTable, Keyspace: stored.Keyspace, Name: stored.Name, ID: stored.ID}
		switch now, kept := t.ColumnByID(c.ID); {
		case !kept && c.NotNull():
			ch.SQL().Edits = []schema.ColumnEdit{{Column: c.Name, NotNull: new(false)}}
		case kept && slices.ContainsFunc(c.Checks, func(k schema.Check) bool { return !hasCheck(now, k) }):
			rest := slices.DeleteFunc(slices.Clone(c.Checks), func(k schema.Check) bool { return !hasCheck(now, k) })
			ch.More.SetChecks = true
			ch.More.Rules = []schema.ColumnRules{{Column: c.Name, Type: c.Type.String(), Rules: schema.Rules{Checks: rest}}}
		default:
			continue
		}
		changes = append(changes, ch)
	}
	return changes
}

func hasCheck(c *schema.Column, k schema.Check) bool {
	return slices.ContainsFunc(c.Checks, func(own schema.Check) bool { return own.Of == k.Of && own.Op == k.Op && own.Text == k.Text })
}

// Keep must be called before rows of some tables are written ahead of COMMIT. A rollback then leaves the staged tables
// and the temporary columns under their names, and drops the constraints that the draft drops from those tables.
// Errors are *wire.Error.
func (d *Draft) Keep(ctx context.Context, tables []*schema.Table) error {
	keep := d.step(schema.KeepDraft, d.id, "")
	keep.More.Draft.Values = d.holdsValues
	for _, t := range tables {
		keep.More.Draft.Changes = append(keep.More.Draft.Changes, encode(d.loosening(t))...)
	}
	shared := d.keeper.cluster.Catalog()
	if next, _, err := shared.Apply(keep, shared.Epoch+1); err == nil && next == shared {
		return nil
	}
	if _, _, err := d.keeper.cluster.ChangeSchema(ctx, keep); isRefusal(err) {
		return conflict(err)
	} else if err != nil {
		return exec.WireError(err)
	}
	d.kept = true
	return nil
}

// Kept returns what a rollback leaves because of Keep, as a clause for the client, or "".
func (d *Draft) Kept() string {
	switch {
	case !d.kept:
		return ""
	case d.holdsValues:
		return "the tables and columns that it has filled stay in keyspaces or under names that begin with " + d.id
	}
	return "the constraints that it has dropped from their tables stay dropped"
}
