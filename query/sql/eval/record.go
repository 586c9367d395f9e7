package eval

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// A record is the value of ROW(…) or of a whole row: a tuple whose fields have names. CQL's clients see the tuple.
const (
	recordName = "record"
	opRow      = "row"
)

// IsRecord reports whether t is the type of a record. Its Fields are the names of its Elems.
func IsRecord(t *types.Type) bool { return t.Kind == types.Tuple && t.Name == recordName }

// HasFields reports whether Field accepts values of type t.
func HasFields(t *types.Type) bool { return t.Kind == types.Tuple || t.Kind == types.UDT }

// FieldName is the name of a field of a record or user type. Those of a tuple are f1, f2 and so on.
func FieldName(t *types.Type, i int) string {
	if t.Fields != nil {
		return t.Fields[i]
	}
	return "f" + strconv.Itoa(i+1)
}

// Record puts values together. names may be nil.
func Record(names []string, fields ...*Expr) *Expr {
	if len(fields) == 0 || len(fields) > types.MaxFields {
		FailAs("54011", "a row must have between 1 and %d fields", types.MaxFields)
	}
	t := &types.Type{Kind: types.Tuple, Name: recordName, Fields: names}
	for i, f := range fields {
		if t.Elems = append(t.Elems, f.Type.Freeze()); names == nil {
			t.Fields = append(t.Fields, "f"+strconv.Itoa(i+1))
		}
	}
	if parts, depth := measure(t); parts > 2*types.MaxFields || depth > maxRecordDepth {
		FailAs("54000", "a row may have at most %d levels and %d fields in all", maxRecordDepth, 2*types.MaxFields)
	}
	return tuple(t, fields)
}

// maxRecordDepth bounds the types inside a record. The text of a record doubles its quotes at each level.
const maxRecordDepth = 8

func measure(t *types.Type) (parts, depth int) {
	for _, e := range t.Elems {
		p, d := measure(e)
		if parts, depth = parts+1+p, max(depth, d+1); parts > 2*types.MaxFields {
			break
		}
	}
	return parts, depth
}

func tuple(t *types.Type, fields []*Expr) *Expr {
	return call(opRow, t, func(out *Vector, args []*Vector) {
		var value []byte
		for i := range out.Null {
			size := 0
			for _, a := range args {
				if size += 16; a.Class == Strings {
					size += len(a.S[i])
				} else if a.Class == Decimals {
					size += a.D[i].bytes()
				}
			}
			if size > MaxText {
				FailAs("54000", "a row value may have at most %d MiB", MaxText>>20)
			}
			out.needs(2 * size)
			value = value[:0]
			for _, a := range args {
				value = a.AppendElement(value, i)
			}
			out.S[i] = string(value)
		}
	}, fields...)
}

// FieldsOf returns one vector for each field of value i, which is not NULL. Each has one value.
func FieldsOf(v *Vector, i int) []*Vector {
	var fields []*Vector
	for it := v.Type.Elements([]byte(v.S[i])); it.Next(); {
		fields = append(fields, ValueOf(it.Type(), it.Value()))
	}
	for _, t := range v.Type.Elems[len(fields):] { // a stored value may lack the last ones
		fields = append(fields, Nulls(t, 1))
	}
	return fields
}

// Field selects a field of a record, tuple or user type by its position.
func Field(e *Expr, n int) *Expr {
	if e.Op == opRow {
		return e.Args[n]
	}
	return call("field", e.Type.Elems[n], func(out *Vector, args []*Vector) {
		strict(out, args, func(i int) {
			out.needs(len(args[0].S[i]))
			out.Null[i] = true
			for at, it := 0, args[0].Type.Elements([]byte(args[0].S[i])); at <= n && it.Next(); at++ {
				if at == n {
					out.Set(i, ValueOf(out.Type, it.Value()), 0)
				}
			}
		})
	}, e, Integer(int64(n+1)))
}

// recordWidens reports whether each field of a record can stand for that of another record, tuple or user type.
func recordWidens(from, to *types.Type) bool {
	return IsRecord(from) && HasFields(to) && slices.EqualFunc(from.Elems, to.Elems, Widens)
}

// castRecord converts a record field by field. It returns nil if that is impossible.
func castRecord(e *Expr, to *types.Type) *Expr {
	if len(to.Elems) != len(e.Type.Elems) {
		return nil
	}
	fields := make([]*Expr, len(to.Elems))
	for i, t := range to.Elems {
		if fields[i] = Cast(Field(e, i), t); fields[i] == nil {
			return nil
		}
	}
	return Form(OpCase, to, IsNull(e), Constant(to, nil), tuple(to, fields))
}

// compareRecords orders two records that are not NULL. A NULL field comes after every value.
func compareRecords(a *Vector, i int, b *Vector, j int) int {
	var ascending Order
	right := FieldsOf(b, j)
	for n, left := range FieldsOf(a, i) {
		if c := ascending.Compare(left, 0, right[n], 0); c != 0 {
			return c
		}
	}
	return 0
}

var recordQuoting = strings.NewReplacer(`"`, `""`, `\`, `\\`)

// RecordText writes a record as PostgreSQL does, with a function for the fields that are not NULL.
func RecordText(v *Vector, i int, field func(*Vector) string) string {
	texts := make([]string, len(v.Type.Elems))
	for n, f := range FieldsOf(v, i) {
		switch {
		case f.Null[0]:
			continue
		case f.Type.Kind == types.Boolean:
			texts[n] = "ft"[f.I[0]:][:1]
		default:
			texts[n] = field(f)
		}
		if texts[n] == "" || strings.ContainsAny(texts[n], "\"\\(), \t\n\r\v\f") {
			if len(texts[n]) > MaxText {
				FailAs("54000", "the text of a row may have at most %d MiB", MaxText>>20)
			}
			texts[n] = `"` + recordQuoting.Replace(texts[n]) + `"`
		}
	}
	return "(" + strings.Join(texts, ",") + ")"
}
