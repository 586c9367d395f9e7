package plan

import (
	"bytes"
	"slices"
	"unicode"

	"nodedb/query/cql"
	"nodedb/vnodes/schema"
	"nodedb/vnodes/storage"
	"nodedb/vnodes/types"
)

// Lead has replicas find rows by an index: by the first filter that asks for one term, else by the first that asks for a range. Whatever they find, all filters are applied to it once merged.
func (w *Where) Lead(env *Env, spec *storage.ReadSpec) error {
	if len(w.Table.Indexes) == 0 {
		return nil
	}
	for _, r := range w.unkeyed() {
		i := slices.IndexFunc(w.Table.Indexes, func(x *schema.Index) bool { return w.leads(x, r) })
		if i < 0 {
			continue
		}
		want, err := r.Operand.eval(env, r.Columns)
		if err != nil {
			return err
		}
		id := w.Table.Indexes[i].Storage
		switch one, low, high := r.sought(want[0]); {
		case one != nil:
			spec.Match, spec.Between = &storage.Match{Index: id, Value: one}, nil
			return nil
		case low == nil && high == nil:
		case spec.Match == nil:
			spec.Match, spec.Between = &storage.Match{Index: id}, &storage.Between{Low: low, High: high}
		case spec.Match.Index == id && low != nil:
			spec.Between.Low = low
		case spec.Match.Index == id:
			spec.Between.High = high
		}
	}
	return nil
}

// leads reports whether all that satisfies a relation has an entry in an index.
func (w *Where) leads(x *schema.Index, r *Relation) bool {
	switch col := r.Columns[0]; {
	case len(r.Columns) != 1 || !w.Table.Keeps(x):
		return false
	case col.Kind == schema.PartitionKey && len(w.Table.Statics) > 0: // statics without rows have no entry
		return false
	case r.Op == cql.Like:
		return r.by == x
	default:
		return !x.Analyses() && serves(x, r, col)
	}
}

// sought gives the one value whose term a relation with an operand asks for, or the bounds of several; all nil: it may be any.
func (r *Relation) sought(v []byte) (one, low, high []byte) {
	switch {
	case r.Op == cql.Less || r.Op == cql.LessEq:
		return nil, nil, v
	case r.Op == cql.Greater || r.Op == cql.GreaterEq:
		return nil, v, nil
	case r.Op != cql.Like || r.whole:
		return v, nil, nil
	}
	prefix, open := bytes.CutSuffix(v, []byte("%"))
	switch {
	case bytes.HasPrefix(v, []byte("%")):
		return nil, nil, nil
	case r.by.HasWords():
		words := r.by.Terms(string(prefix))
		if len(words) == 0 {
			return []byte{}, nil, nil // no row matches
		}
		prefix = []byte(slices.MaxFunc(words, func(a, b string) int { return len(a) - len(b) })) // long words are rare
	case r.by.Cuts() && (open || len(r.by.Terms(string(v))) == 0):
		return nil, nil, nil
	}
	if !open {
		return prefix, nil, nil
	}
	last := string(unicode.MaxRune)
	if r.Columns[0].Type.Kind == types.Ascii {
		last = string(unicode.MaxASCII)
	}
	return nil, prefix, slices.Concat(prefix, bytes.Repeat([]byte(last), storage.MaxTermBytes))
}
