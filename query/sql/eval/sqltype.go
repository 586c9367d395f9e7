package eval

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// A SQL-only type is one that expressions have and no column of a table has. It is a types.Type with the Kind of a
// stored scalar and a Name of its own.
//
// Invariants:
//  1. Type.Equal tells it from its stored type. Everything that goes by Kind treats the two alike, so its values spill
//     and travel between nodes unchanged, and CQL's clients are told the stored type.
//  2. Its values have the stored type's bytes, unless it has a recoding. Recoded values are converted wherever they
//     leave or enter SQL: see Vector.Stored and FromStored.

// recoding converts between the bytes of a SQL-only type and those of its stored type. Either function may fail.
type recoding struct {
	toStored, fromStored func(value []byte) []byte
}

// storedTypes and recodings are keyed by the name of a SQL-only type, and filled during initialization only.
var (
	storedTypes = map[string]*types.Type{}
	recodings   = map[string]recoding{}
)

// SQLType declares a SQL-only type over a stored scalar type. It is for package-level variables.
func SQLType(name string, stored *types.Type) *types.Type {
	storedTypes[name] = stored
	return &types.Type{Kind: stored.Kind, Name: name}
}

// isSQLOnly reports whether SQLType has declared t.
func isSQLOnly(t *types.Type) bool {
	return t.Name != "" && storedTypes[t.Name] != nil && storedTypes[t.Name].Kind == t.Kind
}

func hasSQLOnly(t *types.Type) bool { return isSQLOnly(t) || slices.ContainsFunc(t.Elems, hasSQLOnly) }

// IsRecoded reports whether the values of t, or their elements, have other bytes than those of its stored type.
func IsRecoded(t *types.Type) bool {
	return isSQLOnly(t) && recodings[t.Name].toStored != nil || slices.ContainsFunc(t.Elems, IsRecoded)
}

// Stored returns t with each SQL-only type replaced by its stored type.
func Stored(t *types.Type) *types.Type {
	switch {
	case t.IsJSONText():
		return types.JSONTextType
	case isSQLOnly(t):
		return storedTypes[t.Name]
	case !hasSQLOnly(t):
		return t
	}
	return t.MapElems(Stored)
}

// TypeName is the name of a type in error messages.
func TypeName(t *types.Type) string {
	if t.IsArray() {
		return TypeName(t.Elems[0]) + "[]"
	}
	if t.Kind == types.JSON {
		return "jsonb"
	}
	if isSQLOnly(t) {
		return cmp.Or(longTypeNames[t.Name], t.Name)
	}
	return t.String()
}

// Stored returns the values in their stored type. It fails if that type cannot hold one of them.
func (v *Vector) Stored() *Vector {
	if !IsRecoded(v.Type) {
		same := *v
		same.Type = Stored(v.Type)
		return &same
	}
	if v.Type.Kind == types.Timestamp {
		out := NewVector(Stored(v.Type), len(v.Null))
		copy(out.Null, v.Null)
		for i, micros := range v.I {
			out.I[i] = floorMillis(micros)
		}
		return out
	}
	var rows []byte
	for i := range v.Null {
		rows = types.AppendElement(rows, recode(v.Type, v.Value(i), true))
	}
	return Decode(rows, len(v.Null), []*types.Type{Stored(v.Type)})[0]
}

// CutWarnings returns a warning if Stored drops the microseconds of a timestamp in some columns.
func CutWarnings(columns []*Vector) []string {
	for _, v := range columns {
		if !hasMicros(v.Type) {
			continue
		}
		for i, null := range v.Null {
			if !null && v.losesMicros(i) {
				return []string{"A timestamp was cut to milliseconds, the precision of CQL's type. To get its " +
					"microseconds, run the query inside its database, or cast it to text"}
			}
		}
	}
	return nil
}

func (v *Vector) losesMicros(i int) bool {
	if v.Type.Kind == types.Timestamp {
		return v.I[i]%1000 != 0 && !types.IsInfinite(v.I[i])
	}
	return !bytes.Equal(recode(v.Type, recode(v.Type, v.Value(i), true), false), v.Value(i))
}

func hasMicros(t *types.Type) bool {
	return t.Kind == types.Timestamp && IsRecoded(t) || slices.ContainsFunc(t.Elems, hasMicros)
}

// StoredRows converts n encoded rows to their stored types.
func StoredRows(rows []byte, n int, of []*types.Type) (stored []byte, warnings []string, err error) {
	if !slices.ContainsFunc(of, IsRecoded) {
		return rows, nil, nil
	}
	defer Catch(&err)
	columns := Decode(rows, n, of)
	warnings = CutWarnings(columns)
	for i, v := range columns {
		columns[i] = v.Stored()
	}
	for i := range n {
		for _, v := range columns {
			stored = v.AppendElement(stored, i)
		}
	}
	return stored, warnings, nil
}

// FromStored converts a valid value of Stored(t) to a value of t.
func FromStored(t *types.Type, value []byte) (converted []byte, err error) {
	defer Catch(&err)
	return recode(t, value, false), nil
}

func recode(t *types.Type, value []byte, toStored bool) []byte {
	switch {
	case len(value) == 0 || !IsRecoded(t):
		return value
	case len(t.Elems) == 0 && toStored:
		return recodings[t.Name].toStored(value)
	case len(t.Elems) == 0:
		return recodings[t.Name].fromStored(value)
	}
	var out []byte
	if t.IsCollection() {
		out = append(out, value[:4]...) // the count
	}
	for it := t.Elements(value); it.Next(); {
		out = types.AppendElement(out, recode(it.Type(), it.Value(), toStored))
	}
	return out
}

// relabels reports whether a cast between two types changes only the name of the type.
func relabels(from, to *types.Type) bool {
	return !IsRecoded(from) && !IsRecoded(to) && (Stored(from).Equal(to) || Stored(to).Equal(from))
}
