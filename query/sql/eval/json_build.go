package eval

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// This file converts values to JSON text, spaced as PostgreSQL's json functions space it. The jsonb functions parse
// that text.

// jsonLayout is the punctuation of an array or object.
type jsonLayout struct{ Open, Comma, Colon, Close string }

var (
	compactArray  = jsonLayout{"[", ",", "", "]"}
	compactObject = jsonLayout{"{", ",", ":", "}"}
	spacedArray   = jsonLayout{"[", ", ", "", "]"}
	spacedObject  = jsonLayout{"{", ", ", " : ", "}"}
)

// join writes JSON texts as an array, or with their keys as an object, in a kernel that fills out.
func (l jsonLayout) join(out *Vector, keys, values []string) string {
	size := 0
	for j, s := range values {
		if size += len(s) + len(l.Comma) + len(l.Colon); keys != nil {
			size += len(keys[j])
		}
	}
	textFits(int64(size))
	out.works(2 * size)
	dst := append(make([]byte, 0, size+4), l.Open...)
	for j, s := range values {
		if j > 0 {
			dst = append(dst, l.Comma...)
		}
		if keys != nil {
			dst = append(append(dst, keys[j]...), l.Colon...)
		}
		dst = append(dst, s...)
	}
	return string(append(dst, l.Close...))
}

func quoteJSON(s string) string { return string(jsontree.AppendQuoted(make([]byte, 0, len(s)+2), s)) }

// jsonTexts converts each value to JSON text, in a kernel that fills v. NULL is null.
func (v *Vector) jsonTexts(values *Vector) []string {
	t, texts := values.Type, values
	if len(t.Elems) == 0 && t.Kind != types.Boolean {
		texts = v.outputs(values)
	}
	list := NewVector(text, len(values.Null))
	list.maker = v.maker
	strict(list, nil, func(j int) {
		switch {
		case values.Null[j]:
			list.S[j] = "null"
		case len(t.Elems) > 0:
			list.S[j] = v.nestedJSON(values, j, ",")
		case t.Kind == types.Boolean:
			list.S[j] = values.Text(j)
		case IsJSON(t) || IsNumber(t) && values.isFinite(j) && jsontree.CheckText(texts.S[j]) == nil:
			list.S[j] = texts.S[j]
		case t.Kind == types.Timestamp:
			list.S[j] = quoteJSON(isoTimestamp(texts.S[j], t))
		default:
			v.works(6 * len(texts.S[j]))
			list.S[j] = quoteJSON(texts.S[j])
		}
	})
	return list.S
}

var timestampParts = regexp.MustCompile(`^(\S+) ([\d:.]+)([-+]\d\d)?(:[\d:]+)?( BC)?$`)

// isoTimestamp rewrites the text of a timestamp with a T, and with the minutes of its offset.
func isoTimestamp(s string, t *types.Type) string {
	m := timestampParts.FindStringSubmatch(s)
	if m == nil { // infinity
		return s
	}
	if m[3] == "" && t.Equal(timestamp) {
		m[3] = "+00"
	}
	if m[3] != "" && m[4] == "" {
		m[4] = ":00"
	}
	return m[1] + "T" + strings.Join(m[2:], "")
}

// jsonKeys converts each value to the key of an object, in a kernel that fills v.
func (v *Vector) jsonKeys(values *Vector) []string {
	keys := v.jsonTexts(values)
	for j, key := range keys {
		if values.Null[j] {
			FailAs(sqlstate.InvalidParameterValue, "the key of a JSON object must not be null")
		}
		if key[0] != '"' {
			keys[j] = quoteJSON(key)
		}
	}
	return keys
}

// nestedJSON converts value i of a type with elements. Rows and maps are objects.
func (v *Vector) nestedJSON(values *Vector, i int, comma string) string {
	t, array, object := values.Type, compactArray, compactObject
	array.Comma, object.Comma = comma, comma
	defer v.maker.scratch.ReleaseTo(v.maker.scratch.Used())
	switch {
	case IsSequence(t):
		return array.join(v, nil, v.jsonTexts(v.openSequence(values, i)))
	case t.Kind == types.Map:
		v.works(2 * elementsBytes(values, i))
		pairs := elementsOf(values, i)
		return object.join(v, v.jsonKeys(pairs[0]), v.jsonTexts(pairs[1]))
	}
	var keys, fields []string
	it := t.Elements([]byte(values.S[i]))
	for j, field := range t.Elems {
		name, value := "f"+strconv.Itoa(j+1), []byte(nil)
		if j < len(t.Fields) {
			name = t.Fields[j]
		}
		if it.Next() {
			value = it.Value()
		}
		keys, fields = append(keys, quoteJSON(name)), append(fields, v.jsonTexts(ValueOf(field, value))[0])
	}
	return object.join(v, keys, fields)
}

// ToJSON is to_json.
func ToJSON(e *Expr) *Expr {
	return call("to_json", JSONText, func(out *Vector, args []*Vector) {
		texts := out.jsonTexts(args[0])
		strict(out, args, func(i int) { out.S[i] = texts[i] })
	}, e)
}

// NestedToJSON is array_to_json or row_to_json. If pretty is true, the outermost elements are on lines of their own.
func NestedToJSON(name string, e, pretty *Expr) *Expr {
	return call(name, JSONText, byRow(2, func(out *Vector, args []*Vector, i int) {
		out.S[i] = out.nestedJSON(args[0], i, []string{",", ",\n "}[args[1].I[i]])
	}), e, pretty)
}

// BuildJSON is json_build_array or, with keys and values in turn, json_build_object.
func BuildJSON(object bool, args ...*Expr) *Expr {
	name, layout := "json_build_array", spacedArray
	if object {
		name, layout = "json_build_object", spacedObject
	}
	return call(name, JSONText, func(out *Vector, args []*Vector) {
		var keys, values [][]string
		for j, a := range args {
			if object && j%2 == 0 {
				keys = append(keys, out.jsonKeys(a))
			} else {
				values = append(values, out.jsonTexts(a))
			}
		}
		strict(out, nil, func(i int) { out.S[i] = layout.join(out, across(keys, i), across(values, i)) })
	}, args...)
}

func across(columns [][]string, i int) (row []string) {
	for _, c := range columns {
		row = append(row, c[i])
	}
	return row
}

// AggregateJSON is json_agg, given the array_agg of its argument.
func AggregateJSON(array *Expr) *Expr {
	layout := spacedArray
	if len(array.Type.Elems[0].Elems) > 0 {
		layout.Comma = ", \n "
	}
	return call("json_agg", JSONText, byRow(1, func(out *Vector, args []*Vector, i int) {
		defer out.maker.scratch.ReleaseTo(out.maker.scratch.Used())
		out.S[i] = layout.join(out, nil, out.jsonTexts(out.open(args[0], i)))
	}), array)
}

// Pair makes a row of a key and a value, for AggregateJSONObject.
func Pair(key, value *Expr) *Expr {
	return call("pair", types.NewTuple(key.Type, value.Type), byRow(0, func(out *Vector, args []*Vector, i int) {
		out.S[i] = string(args[1].AppendElement(args[0].AppendElement(nil, i), i))
	}), key, value)
}

// AggregateJSONObject is json_object_agg, given the array_agg of the Pair of its arguments.
func AggregateJSONObject(pairs *Expr) *Expr {
	layout := jsonLayout{"{ ", ", ", " : ", " }"}
	return call("json_object_agg", JSONText, byRow(1, func(out *Vector, args []*Vector, i int) {
		defer out.maker.scratch.ReleaseTo(out.maker.scratch.Used())
		rows := out.open(args[0], i)
		columns := Decode([]byte(strings.Join(rows.S, "")), len(rows.S), rows.Type.Elems)
		out.S[i] = layout.join(out, out.jsonKeys(columns[0]), out.jsonTexts(columns[1]))
	}), pairs)
}

// ObjectOfTexts is json_object, of one array with keys and values in turn or of an array of each.
func ObjectOfTexts(args ...*Expr) *Expr {
	return call("json_object", JSONText, byRow(2, func(out *Vector, args []*Vector, i int) {
		defer out.maker.scratch.ReleaseTo(out.maker.scratch.Used())
		keys, values := out.open(args[0], i), out.open(args[len(args)-1], i)
		if len(args) == 1 {
			var even, odd []int32
			for j := int32(0); int(j) < len(keys.S); j += 2 {
				if even = append(even, j); int(j+1) < len(keys.S) {
					odd = append(odd, j+1)
				}
			}
			keys, values = keys.Pick(even), values.Pick(odd)
		}
		if len(keys.S) != len(values.S) {
			FailAs("2202E", "json_object requires as many values as keys")
		}
		if slices.Contains(keys.Null, true) {
			FailAs(sqlstate.NullValueNotAllowed, "the key of a JSON object must not be null")
		}
		out.S[i] = spacedObject.join(out, out.jsonKeys(keys), out.jsonTexts(values))
	}), args...)
}
