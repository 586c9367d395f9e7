package eval

import (
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Equal values may differ in their bytes: 1.0 and 1.00, 0 and -0, 1d and 24h, and collections of such values.
//
// Invariants:
//  1. AppendKey gives two values the same bytes exactly if compare gives 0. Groups, joins, DISTINCT, IN, Bloom filters
//     and spills all hash these bytes.
//  2. A value stands in for an equal value only where the difference can't be seen: see HasOneForm and SameForEqual.

// HasOneForm reports whether no expression can tell equal values of a type apart.
func HasOneForm(t *types.Type) bool {
	switch t.Kind {
	case types.Decimal, types.Float, types.Double, types.Duration, types.JSON:
		return false
	}
	return len(t.Elems) == 0 && !t.IsJSONText()
}

// SameForEqual reports whether a condition surely gives the same for rows whose values are equal. A comparison of a
// decimal does; a comparison of its text does not.
func (e *Expr) SameForEqual() bool {
	if e.Op == OpColumn {
		return HasOneForm(e.Type)
	}
	_, compares := comparisons[e.Op]
	compares = compares || e.Op == OpIn || e.Op == OpSame
	return !slices.ContainsFunc(e.Args, func(a *Expr) bool {
		if compares && a.Relabelled().Op == OpColumn {
			return false
		}
		return !a.SameForEqual()
	})
}

// appendNestedKey appends bytes that are equal for the values that Type.Compare calls equal. nil is a null element.
func appendNestedKey(dst []byte, t *types.Type, value []byte) []byte {
	const end, null, empty, present = 0, 1, 2, 3
	switch {
	case value == nil:
		return append(dst, null)
	case len(value) == 0:
		return append(dst, empty)
	case t.Kind == types.JSON:
		return jsontree.Root(string(value)).AppendKey(append(dst, present))
	case t.IsJSONText():
		return jsontree.AppendTextKey(append(dst, present), string(value))
	case len(t.Elems) == 0:
		return Must(t.AppendKey(append(dst, present), value, false))
	}
	dst = append(dst, present)
	hasFields := t.Kind == types.Tuple || t.Kind == types.UDT
	length := len(dst) // without trailing null fields: a value written before ALTER TYPE … ADD lacks them
	for it := t.Elements(value); it.Next(); {
		dst = appendNestedKey(dst, it.Type(), it.Value())
		if it.Value() != nil || !hasFields {
			length = len(dst)
		}
	}
	return append(dst[:length], end)
}

// appendBytesKey is AppendKey for a value that is equal only to the same bytes.
func appendBytesKey(dst []byte, value string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(value))+1), value...)
}

// ByForm gives columns whose keys are equal only for values that no expression can tell apart.
func ByForm(columns []*Vector) []*Vector {
	out := slices.Clone(columns)
	for c, v := range columns {
		if HasOneForm(v.Type) {
			continue
		}
		out[c] = &Vector{Type: types.BlobType, Null: v.Null, S: v.S}
		if v.Class == Strings {
			continue
		}
		out[c].S = make([]string, len(v.Null))
		for i := range v.Null {
			out[c].S[i] = string(v.Value(i))
		}
	}
	return out
}
