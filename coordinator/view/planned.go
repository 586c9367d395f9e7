package view

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A statement builds its mutations for one version of a table, and may send them long after the table was altered.
// Every plain write, lightweight transaction and transaction is therefore checked against the schema of the view that
// admitted it. Every schema change counts as a new ring for Admission, so a write is either checked under the new
// schema, or is in flight under an older one, where WhenSchemaDrained waits for it. node/maintenance/transactional/DESIGN.md
// describes the fence that is built on this.

// SchemaChanged says that a write does not suit its table as it is now. Nothing was written.
type SchemaChanged struct {
	Table      string // its full name
	Change     string // a clause, such as "column n got a default"
	Locked     bool   // the change is a lock, so the same write may succeed later
	ReservedBy string // the lock is only of the rows that this draft is committing
}

func (e *SchemaChanged) Error() string {
	if e.ReservedBy != "" {
		return fmt.Sprintf("a large transaction is committing the same rows of table %s: run the statement again", e.Table)
	}
	if e.Locked {
		return fmt.Sprintf("table %s is locked by a transaction that changes its schema: run the statement again", e.Table)
	}
	return fmt.Sprintf("table %s was altered while the statement ran (%s): run the statement again", e.Table, e.Change)
}

func schemaChanged(t *schema.Table, format string, args ...any) error {
	return &SchemaChanged{Table: t.FullName(), Change: fmt.Sprintf(format, args...)}
}

// CheckPlanned returns a *SchemaChanged if a mutation that was built for one version of a table is wrong for the
// version now. A nil mutation stands for any.
func CheckPlanned(planned, now *schema.Table, m *row.Mutation) error {
	if now.ReadOnly {
		return schemaChanged(now, "ADD PRIMARY KEY is copying its rows")
	}
	if planned.Epoch >= now.Epoch {
		return nil
	}
	if planned.Holder == "" && !schema.KeepsLabels(planned, now) { // a draft has labels that the cluster lacks
		return schemaChanged(now, "a label of an enum was renamed")
	}
	if m != nil && now.Has(schema.TraitRollups) && now.Series.FirstOpen() > planned.Series.FirstOpen() && mayChangeClosed(now, m) {
		return schemaChanged(now, "its oldest points are expiring")
	}
	for _, c := range now.Columns {
		if c.Default == "" && len(c.Checks) == 0 {
			continue
		}
		added := addedRules(planned, c)
		switch {
		case !added.hasDefault && len(added.checks) == 0, added.allow(m):
		case added.hasDefault:
			return schemaChanged(now, "column %s got a default", c.Name)
		default:
			return schemaChanged(now, "column %s got the constraint %s", c.Name, added.checks[0].CQL(c.Name))
		}
	}
	return nil
}

// mayChangeClosed reports whether a mutation of a series table may change points whose summary has begun.
func mayChangeClosed(t *schema.Table, m *row.Mutation) bool {
	h, err := row.DecodeHeader(m.Header)
	return err != nil || h.Deletion != row.NoDeletion || len(h.Ranges) > 0 || slices.ContainsFunc(m.Rows, func(r row.Entry) bool {
		tick, _ := t.PointTime(r.Clustering)
		return t.Series.WindowOf(tick) < t.Series.FirstOpen()
	})
}

// columnRules are the rules of a column that an older plan does not know.
type columnRules struct {
	column     *schema.Column
	sql        bool // see schema.Table.SQL
	hasDefault bool
	checks     []schema.Check
}

func addedRules(planned *schema.Table, c *schema.Column) columnRules {
	old := &schema.Column{}
	if c.Kind == schema.PartitionKey {
		old = planned.PartitionKey[c.Position]
	} else if c.Kind < schema.Static {
		old = planned.Clustering[c.Position]
	} else if known, ok := planned.ColumnByID(c.ID); ok {
		old = known
	}
	added := columnRules{column: c, sql: planned.SQL, hasDefault: c.Kind >= schema.Static && c.Default != "" && old.Default == ""}
	for _, k := range c.Checks {
		same := func(o schema.Check) bool { return o.Of == k.Of && o.Op == k.Op && o.Text == k.Text }
		if !slices.ContainsFunc(old.Checks, same) {
			added.checks = append(added.checks, k)
		}
	}
	return added
}

// allow reports whether a statement that knew the rules could have built the mutation.
func (r *columnRules) allow(m *row.Mutation) bool {
	if m == nil || r.column.Kind < schema.Static { // keys are not decoded here
		return false
	}
	inserts := func(e row.Entry) bool {
		marker, ok := row.View(e.Fragment).Find(row.Marker)
		return ok && marker.Kind == row.Live
	}
	if r.column.Kind == schema.Static {
		header, err := row.DecodeHeader(m.Header)
		// NOT NULL does not make an INSERT name a static column.
		return err == nil && r.allowCells(header.Static, r.hasDefault && slices.ContainsFunc(m.Rows, inserts))
	}
	required := r.hasDefault || r.column.NotNull()
	return !slices.ContainsFunc(m.Rows, func(e row.Entry) bool { return !r.allowCells(e.Fragment, required && inserts(e)) })
}

// allowCells checks the column's cell in a row. required says that the row must have one.
func (r *columnRules) allowCells(cells row.View, required bool) bool {
	from, to := cells.Span(r.column.ID)
	if from == to || r.column.Missing != nil && len(cells.At(from).Path) > 0 { // no statement writes a row.UnsetCell
		return !required
	}
	var value []byte
	if cell := cells.At(from); cell.Kind == row.Live {
		value = append([]byte{}, cell.Value...) // an empty value is not null
	}
	return !slices.ContainsFunc(r.checks, func(k schema.Check) bool {
		passes, err := k.Test(r.column.Type, r.sql)
		return err != nil || !passes(value)
	})
}

// TableNow returns the view's version of a table, and the epoch that replicas must know to take a write to it. A table
// that is gone is returned as it is: replicas that know the view's schema refuse the write.
func (v *View) TableNow(planned *schema.Table) (now *schema.Table, needs uint64) {
	if now, ok := v.Catalog.TableByStorage(planned.Storage); ok {
		return now, now.Epoch
	}
	return planned, v.schemaEpoch
}

// CheckLock returns a *SchemaChanged if another transaction has locked the table.
func (v *View) CheckLock(planned *schema.Table) error {
	if holder := v.Catalog.LockOf(planned.Storage); holder != "" && holder != planned.Holder {
		return &SchemaChanged{Table: planned.FullName(), Locked: true}
	}
	return nil
}

// CheckWrite is CheckPlanned for a write that is being admitted. plain says that the write claims no values of unique
// indexes, because it was planned for a table that is not transactional.
func (v *View) CheckWrite(planned, now *schema.Table, m *row.Mutation, plain bool) error {
	if err := v.CheckLock(planned); err != nil {
		return err
	}
	if planned == now && !now.ReadOnly {
		return nil
	}
	if plain && now.Transactional() && !planned.Transactional() {
		return schemaChanged(now, "it became transactional")
	}
	return CheckPlanned(planned, now, m)
}
