package plan

import (
	"bytes"
	"cmp"
	"slices"
	"unicode"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Leads gives the ways in which replicas can find the rows by an index: single terms first, then ranges. Any one will do: all filters are applied to what it finds, once merged.
func (w *Where) Leads(env *Env) ([]storeapi.Lead, error) {
	if len(w.Table.Indexes) == 0 {
		return nil, nil
	}
	var terms, ranges []storeapi.Lead
	for _, r := range w.unkeyed() {
		i := slices.IndexFunc(w.Table.Indexes, func(x *schema.Index) bool { return w.leads(x, r) })
		if i < 0 {
			continue
		}
		want, err := r.Operand.eval(env, r.Columns)
		if err != nil {
			return nil, err
		}
		id := w.Table.Indexes[i].Storage
		same := slices.IndexFunc(ranges, func(l storeapi.Lead) bool { return l.Match.Index == id })
		one, low, high := r.sought(want[0])
		if r.Columns[0].Kind >= schema.Static && !w.Table.Indexes[i].Sorted && isZero(r.Operand.Parts[0].Type, want[0]) {
			one, low, high = nil, nil, nil
			if r.Op != cql.Contains && r.Op != cql.ContainsKey && r.Key == nil {
				low, high = zeroBounds(r.Op, len(want[0]))
			}
		}
		switch {
		case one != nil:
			terms = append(terms, storeapi.Lead{Match: &storeapi.Match{Index: id, Value: one}})
		case low == nil && high == nil:
		case same < 0 || r.Op == cql.Like: // each pattern may be met by another word
			ranges = append(ranges, storeapi.Lead{Match: &storeapi.Match{Index: id}, Between: &storeapi.Between{Low: low, High: high}})
		case low != nil:
			ranges[same].Between.Low = low
		default:
			ranges[same].Between.High = high
		}
	}
	return w.withSorted(append(terms, ranges...)), nil
}

// bothZeros returns -0 and 0 as floats of a size.
func bothZeros(size int) (negative, positive []byte) {
	negative = make([]byte, size)
	negative[0] = 0x80
	return negative, make([]byte, size)
}

// zeroBounds returns the bounds of the terms that may compare so with a float zero. -0 and 0 have a term each.
func zeroBounds(op cql.Operator, size int) (from, to []byte) {
	switch from, to = bothZeros(size); {
	case op == cql.Eq:
		return from, to
	case low(op):
		return from, nil
	}
	return nil, to
}

// withSorted replaces the values in the leads of sorted indexes by terms.
func (w *Where) withSorted(leads []storeapi.Lead) []storeapi.Lead {
	out := leads[:0]
	for _, l := range leads {
		x := w.Table.Indexes[slices.IndexFunc(w.Table.Indexes, func(x *schema.Index) bool { return x.Storage == l.Match.Index })]
		ok := true
		if bounds := cmp.Or(l.Between, &storeapi.Between{}); x.Sorted {
			l, ok = sortedLead(w.Table, x, l.Match.Value, bounds.Low, bounds.High)
		}
		if ok {
			out = append(out, l)
		}
	}
	return out
}

// GlobalLead returns the lookup in a global index that finds all rows, or nil. Of several, it is the first with the
// fewest values. An index that is being built finds nothing, and the partition key is the better way where it is given.
func (w *Where) GlobalLead(env *Env) (best *storeapi.Match, err error) {
	if w.Keys != nil {
		return nil, nil
	}
	for _, x := range w.Table.Indexes.Global() {
		for _, r := range w.unkeyed() {
			col := r.Columns[0]
			staticsAlone := col.Kind == schema.PartitionKey && len(w.Table.Statics) > 0 // they have no entry
			if x.Building || staticsAlone || len(r.Columns) != 1 || !serves(x, r, col) {
				continue
			}
			points, err := r.points(env)
			if err != nil {
				return nil, err
			}
			zero := func(p [][]byte) bool { return isZero(col.Type, p[0]) }
			if i := slices.IndexFunc(points, zero); i >= 0 && col.Kind >= schema.Static {
				negative, positive := bothZeros(len(points[i][0]))
				points = append(slices.DeleteFunc(points, zero), [][]byte{negative}, [][]byte{positive})
			}
			if best != nil && len(best.Global) <= len(points) {
				continue
			}
			best = &storeapi.Match{Index: x.Storage, Global: make([][]byte, len(points))}
			for i := range points {
				best.Global[i] = points[i][0]
			}
		}
	}
	return best, nil
}

// leads reports whether all that satisfies a relation has an entry in an index.
func (w *Where) leads(x *schema.Index, r *Relation) bool {
	switch col := r.Columns[0]; {
	case len(r.Columns) != 1 || !x.IsKept(w.Table) || x.Sorted && !x.BeginsWith(w.Table, col):
		return false
	case col.Kind == schema.PartitionKey && len(w.Table.Statics) > 0: // statics without rows have no entry
		return false
	case col.Kind == schema.Static && w.Keys != nil: // it finds partitions, and these are named
		return false
	case r.Op == cql.Like:
		return r.by == x
	case r.Op >= cql.Less && r.Op <= cql.GreaterEq && x.Class() == "": // it needs ALLOW FILTERING, but its entries are in order too
		equal := *r
		equal.Op = cql.Eq
		return x.Target == schema.IndexValue && hasRanges(schema.ClassSAI, col.Type) && serves(x, &equal, col)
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
	return nil, prefix, slices.Concat(prefix, bytes.Repeat([]byte(last), storeapi.MaxTermBytes))
}
