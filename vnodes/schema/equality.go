package schema

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// NeedsByValue reports whether one of some columns has documents or intervals. Those have no encoding as a clustering key
// that is the same for equal values, so only an index with Shape.ByValue can keep them unique.
func NeedsByValue(columns ...*Column) bool {
	return slices.ContainsFunc(columns, func(c *Column) bool {
		return containsKind(c.Type, types.JSON) || containsKind(c.Type, types.Duration)
	})
}

// HashByValue is HashValues with SQL's equality: the jsonb 1.0 equals 1, a day equals 24 hours, and -0 equals 0.
func HashByValue(values [][]byte, typeOf func(i int) *types.Type) []byte {
	forms := make([][]byte, len(values))
	for i, value := range values {
		forms[i] = appendEqualForm(nil, typeOf(i), value)
	}
	return HashValues(forms, func(int) *types.Type { return types.BlobType })
}

// appendEqualForm appends bytes that are the same exactly for equal values. Their hashes are stored.
//
//	null       | 01 |
//	jsonb      | 02 | jsontree.Node.AppendKey |
//	json       | 02 | jsontree.AppendTextKey |
//	interval   | 02 | days, with 30 for a month, varint | the remaining nanoseconds, varint |
//	float 0    | 02 |
//	nested     | 02 | elements | 00 |                 a tuple or user type without its trailing nulls
//	other      | types.Type.AppendKey |
func appendEqualForm(dst []byte, t *types.Type, value []byte) []byte {
	const end, null, present = 0, 1, 2
	switch {
	case value == nil:
		return append(dst, null)
	case len(value) == 0:
	case t.Kind == types.JSON:
		return jsontree.Root(string(value)).AppendKey(append(dst, present))
	case t.IsJSONText():
		return jsontree.AppendTextKey(append(dst, present), string(value))
	case t.Kind == types.Duration:
		d, _ := types.DecodeInterval(value) // it has been validated
		return appendLength(append(dst, present), d)
	case t.Kind == types.Float && types.Float32(value) == 0, t.Kind == types.Double && types.Float64(value) == 0:
		return append(dst, present)
	case len(t.Elems) > 0:
		dst = append(dst, present)
		kept := len(dst)
		for it := t.Elements(value); it.Next(); {
			if dst = appendEqualForm(dst, it.Type(), it.Value()); it.Value() != nil || t.IsCollection() {
				kept = len(dst)
			}
		}
		return append(dst[:kept], end)
	}
	dst, _ = t.AppendKey(dst, value, false) // it has been validated
	return dst
}

func appendLength(dst []byte, d types.DurationValue) []byte {
	const day = int64(24 * time.Hour)
	days, rest := 30*int64(d.Months)+int64(d.Days)+d.Nanos/day, d.Nanos%day
	if rest < 0 {
		days, rest = days-1, rest+day
	}
	return binary.AppendVarint(binary.AppendVarint(dst, days), rest)
}
