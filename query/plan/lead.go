package plan

import (
	"slices"

	"nodedb/query/cql"
	"nodedb/vnodes/schema"
	"nodedb/vnodes/storage"
)

// Lead gives the index by which replicas find rows, and the value: the first filter for which they keep one. nil: they look at all rows. Whatever they find, all filters are applied to it once merged.
func (w *Where) Lead(env *Env) (*storage.Match, error) {
	if len(w.Table.Indexes) == 0 {
		return nil, nil
	}
	for _, r := range w.unkeyed() {
		i := slices.IndexFunc(w.Table.Indexes, func(x *schema.Index) bool { return w.leads(x, r) })
		if i < 0 {
			continue
		}
		want, err := r.Operand.eval(env, r.Columns)
		if err != nil {
			return nil, err
		}
		return &storage.Match{Index: w.Table.Indexes[i].Storage, Value: want[0]}, nil
	}
	return nil, nil
}

// leads reports whether all that satisfies a relation has an entry under one term of an index.
func (w *Where) leads(x *schema.Index, r *Relation) bool {
	switch col := r.Columns[0]; {
	case len(r.Columns) != 1 || !w.Table.Keeps(x):
		return false
	case col.Kind == schema.PartitionKey && len(w.Table.Statics) > 0: // statics without rows have no entry
		return false
	case x.Analyses():
		return r.by == x && r.whole
	default:
		return (r.Op == cql.Eq || r.Op == cql.Contains || r.Op == cql.ContainsKey) && serves(x, r, col)
	}
}
