package constraints

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A schema stores a CHECK in one of two forms. A rule of a column (schema.Check, which includes NOT NULL) depends only on
// the written value, so it needs no transaction. Any other condition (schema.RowCheck) needs the whole row.

// CheckWrite checks the values of a mutation against the rules of their columns. It reads no stored row.
func CheckWrite(w *plan.Write, m *row.Mutation, static row.View, now int64) (err error) {
	if w.Remove != plan.RemoveNothing {
		return nil
	}
	r := plan.Row{Table: w.Table, Static: static.Index(), Now: now}
	if r.KeyValues, err = w.Table.SplitPartitionKey(nil, m.Key); err != nil {
		return err
	}
	if len(m.Rows) == 0 {
		return checkWritten(w, &r)
	}
	for _, e := range m.Rows {
		r.Cells.Reset(e.Fragment)
		if w.Marker {
			r.Cells.Reset(w.Table.Missing().Unset(e.Fragment))
		}
		if r.Clustering, err = w.Table.SplitClustering(nil, e.Clustering); err != nil {
			return err
		}
		if err := checkWritten(w, &r); err != nil {
			return err
		}
	}
	return nil
}

// checkWritten is CheckWrite for one row.
func checkWritten(w *plan.Write, r *plan.Row) error {
	return checkColumns(w.Checks, r, func(c *schema.Column) (written bool) {
		switch c.Kind {
		case schema.Regular:
			_, written = r.Cells.Find(c.ID)
			return written || w.Marker // what an INSERT leaves out counts as null
		case schema.Static:
			_, written = r.Static.Find(c.ID)
			return written
		}
		return r.Value(0, c) != nil
	})
}

// FirstViolated returns the first rule that a row violates in one of the written columns, or nil.
func FirstViolated(rules []plan.Check, r *plan.Row, written func(*schema.Column) bool) *plan.Check {
	for i := range rules {
		if k := &rules[i]; written(k.Column) && !k.Passes(r.Value(0, k.Column)) {
			return k
		}
	}
	return nil
}

func checkColumns(rules []plan.Check, r *plan.Row, written func(*schema.Column) bool) error {
	if k := FirstViolated(rules, r, written); k != nil {
		return k.Violated(r.Table, r.Value(0, k.Column))
	}
	return nil
}

// check evaluates the table's conditions for a changed row, and the rules of the columns that CheckWrite has not seen.
func (e *enforcer) check(c *change, derived bool) error {
	t := c.to.table
	r, err := c.to.decode(c.after, e.now)
	if r == nil || err != nil {
		return err
	}
	if derived = derived || !c.from.is(c.to); derived || len(t.Constraints.Generated) > 0 {
		unplanned := func(column *schema.Column) bool {
			return derived && column.Kind != schema.Static || t.Constraints.GenerationOf(column) != nil
		}
		if err := checkColumns(plan.ChecksOf(t), r, unplanned); err != nil {
			return err
		}
	}
	if err := e.checkConditions(r, ""); err != nil || len(t.Constraints.Checks) == 0 {
		return err
	}
	for _, r.Now = range earlyExpiries(r) {
		if err := e.checkConditions(r, " once a TTL has expired: write the whole row with one TTL"); err != nil {
			return err
		}
	}
	return nil
}

// earlyExpiries returns the times at which a row loses the value of a column and lives on.
func earlyExpiries(r *plan.Row) (times []int64) {
	whole, _ := r.Cells.Longest(0, r.Cells.Len(), r.Now)
	for _, column := range r.Table.Regulars {
		from, to := r.Cells.Span(column.ID)
		l, live := r.Cells.Longest(from, to, r.Now)
		if live && l.Expiry != whole.Expiry && !slices.Contains(times, l.Expiry) {
			times = append(times, l.Expiry)
		}
	}
	return times
}

// checkConditions evaluates a table's conditions for a row. when ends the error.
func (e *enforcer) checkConditions(r *plan.Row, when string) error {
	t := r.Table
	for _, k := range t.Constraints.Checks {
		holds, _, err := e.evaluate(r, &k.Condition, plan.Truth)
		if err != nil {
			return err
		}
		if len(holds) > 0 && holds[0] == 0 {
			return violation(t, sqlstate.CheckViolation, k.Name,
				`new row for relation "%s" violates check constraint "%s"%s`, t.Name, k.Name, when)
		}
	}
	return nil
}
