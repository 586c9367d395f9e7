package constraints

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// CheckWrite holds what a statement writes to the CHECKs of its table. It sees no more than that: rows that are there aren't looked at.
func CheckWrite(w *plan.Write, m *row.Mutation, static row.View, now int64) (err error) {
	if w.Remove != plan.RemoveNothing {
		return nil
	}
	r := plan.Row{Table: w.Table, Static: static.Index(), Now: now}
	if r.KeyValues, err = w.Table.SplitPartitionKey(nil, m.Key); err != nil {
		return err
	}
	if len(m.Rows) == 0 {
		return checkRow(w, &r)
	}
	for _, e := range m.Rows {
		r.Cells.Reset(e.Fragment)
		if r.Clustering, err = w.Table.SplitClustering(nil, e.Clustering); err != nil {
			return err
		}
		if err := checkRow(w, &r); err != nil {
			return err
		}
	}
	return nil
}

func checkRow(w *plan.Write, r *plan.Row) error {
	for _, k := range w.Checks {
		v := r.Value(0, k.Column)
		written := v != nil
		switch k.Column.Kind {
		case schema.Regular:
			_, written = r.Cells.Find(k.Column.ID)
			written = written || w.Marker // what an INSERT leaves out counts as null
		case schema.Static:
			_, written = r.Static.Find(k.Column.ID)
		}
		if written && !k.Passes(v) {
			return k.Violated(w.Table, v)
		}
	}
	return nil
}
