package plan

import (
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// isDense reports whether a table has COMPACT STORAGE and clustering columns.
func isDense(t *schema.Table) bool { return t.Compact && len(t.Clustering) > 0 }

// takesPrefix reports whether an INSERT or UPDATE that lacks clustering columns names rows all the same. In a dense table
// the first columns do; the others are then null. It notes that in the plan.
func (w *Write) takesPrefix() bool {
	w.Where.ShortRows = isDense(w.Table) && len(w.Where.Clustering) > 0 && len(w.Where.Filters) == 0
	return w.Where.ShortRows
}

// checkCompactIndex refuses an index that COMPACT STORAGE forbids.
func (c *compiler) checkCompactIndex(st *cql.CreateIndex, on cql.Ident) error {
	t, _ := c.lookup(st.Table) // the schema reports a table that doesn't exist
	if t == nil || !t.Compact {
		return nil
	}
	col, ok := t.Column(on.Name)
	switch {
	case !ok, st.IfNotExists && len(t.Indexes) > 0: // earlier releases made such indexes
		return nil
	case col.Kind != schema.Regular:
		return at(on, "Secondary indexes are not supported on PRIMARY KEY columns in COMPACT STORAGE tables; %s", dropCompact)
	case isDense(t):
		return at(on, "Secondary indexes are not supported on compact value column of COMPACT STORAGE tables; %s", dropCompact)
	}
	return nil
}

const dropCompact = "run ALTER TABLE … DROP COMPACT STORAGE first"

// CheckDenseRow refuses the empty value as the only clustering value of a row that is written to a dense table.
func (w *Write) CheckDenseRow(clustering []byte) error {
	if t := w.Table; t.Compact && len(t.Clustering) == 1 && w.Remove == RemoveNothing {
		if values, err := t.SplitClustering(nil, clustering); err == nil && len(values[0]) == 0 && !w.deletesOnly() {
			return at(w.Where.place(0), "Invalid empty or null value for column %s", t.Clustering[0].Name)
		}
	}
	return nil
}

func (w *Write) deletesOnly() bool { return len(w.Cells) == 1 && w.Cells[0].Op == CellDelete }
