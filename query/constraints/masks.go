package constraints

import (
	"bytes"
	"math"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A write that names a masked column still keeps the stored value if its timestamp is too old. Its other values would
// then be checked against that secret, so it requires the permissions of a write that omits the column. The decision
// must not depend on a masked value, so with equal timestamps such a value counts both as kept and as changed.

// allowKeptMasks checks the statement's own writes, before they are recorded.
func (e *enforcer) allowKeptMasks(writes []coordinator.Write) error {
	for i := range writes {
		t, m := e.Catalog().Current(writes[i].Table), &writes[i].Mutation
		if !t.Masked() || !isConstrained(e.catalog, t) && !e.mayRestate(t, m) { // its rows were not read
			continue
		}
		for _, entry := range m.Rows {
			stored, err := e.after(rowRef{t, plan.Partition{Token: m.Token, Key: m.Key}, entry.Clustering})
			if err == nil {
				err = e.Allow(keptMaskNeeds(t, stored, entry.Fragment))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func keptMaskNeeds(t *schema.Table, stored, written row.View) (needs []plan.Need) {
	for _, kept := range t.Regulars {
		if kept.Mask == nil {
			continue
		}
		old, _ := newestCell(stored, kept)
		if cell, named := newestCell(written, kept); !named || cell.Timestamp > old.Timestamp {
			continue
		}
		changes := func(c *schema.Column) bool { return c != kept && mayChange(stored, written, c) }
		needs = append(needs, plan.MaskNeeds(t, changes)...)
	}
	return needs
}

func mayChange(stored, written row.View, c *schema.Column) bool {
	old, _ := newestCell(stored, c)
	cell, named := newestCell(written, c)
	if !named || c.Type.IsMultiCell() {
		return named
	}
	return cell.Timestamp >= old.Timestamp && (c.Mask != nil || !bytes.Equal(cell.Value, old.Value))
}

func newestCell(v row.View, c *schema.Column) (newest row.Cell, found bool) {
	cells := v.Index()
	from, to := cells.Span(c.ID)
	newest.Timestamp = math.MinInt64
	for i := from; i < to; i++ {
		if cell := cells.At(i); cell.Timestamp > newest.Timestamp {
			newest = cell
		}
	}
	return newest, from < to
}
