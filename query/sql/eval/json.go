package eval

import (
	"errors"
	"iter"
	"math"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// PostgreSQL's two types of JSON. JSONB is the type of columns, and is normalized. JSONText keeps its text as written.
var (
	JSONB    = types.JSONType
	JSONText = SQLType("json", types.VarcharType)
)

// JSONColumn is JSONText for a column of types.JSONTextType. It is also accepted where JSONB is, as all columns of JSON
// are.
var JSONColumn = func() *types.Type {
	t := *types.JSONTextType
	t.Name = JSONText.Name
	return &t
}()

// IsJSON reports whether a type is JSONB or JSONText.
func IsJSON(t *types.Type) bool { return t.Kind == types.JSON || t.Equal(JSONText) }

// compareJSONTexts orders values of JSONColumn as JSONB.
func compareJSONTexts(a, b string) int {
	return jsontree.Compare(jsontree.Root(parseJSON(JSONB, a)), jsontree.Root(parseJSON(JSONB, b)))
}

// jsonValue is a value of either type, or a part of one.
type jsonValue struct {
	content string // a jsontree.Node, or valid text
	isTree  bool
}

func jsonAt(v *Vector, i int) jsonValue {
	if v.Type.Kind == types.JSON {
		return jsonValue{string(treeAt(v, i)), true}
	}
	return jsonValue{v.S[i], false}
}

func treeAt(v *Vector, i int) jsontree.Node { return jsontree.Root(v.S[i]) }

func (j jsonValue) kind() jsontree.Kind {
	if j.isTree {
		return jsontree.Node(j.content).Kind()
	}
	return jsontree.TextKind(j.content)
}

func (j jsonValue) children() iter.Seq2[string, jsonValue] {
	return func(yield func(string, jsonValue) bool) {
		if j.isTree {
			for key, child := range jsontree.Node(j.content).Children() {
				if !yield(key, jsonValue{string(child), true}) {
					return
				}
			}
			return
		}
		for key, child := range jsontree.TextChildren(j.content) {
			if key != "" {
				key = unquoteJSON(key)
			}
			if !yield(key, jsonValue{child, false}) {
				return
			}
		}
	}
}

func unquoteJSON(quoted string) string {
	s, err := jsontree.Unquote(quoted)
	checkJSON(err)
	return s
}

func (j jsonValue) length() (n int64) {
	for range j.children() {
		n++
	}
	return n
}

// member finds the value of a key; of a repeated key the last. Its content is "" if there is none.
func (j jsonValue) member(key string) (found jsonValue) {
	if j.kind() != jsontree.Object {
		return found
	}
	for k, child := range j.children() {
		if k == key {
			if found = child; j.isTree {
				break
			}
		}
	}
	return found
}

// element counts from 0, or from the end if at is negative. Its content is "" if there is none.
func (j jsonValue) element(at int64) jsonValue {
	if j.kind() != jsontree.Array {
		return jsonValue{}
	}
	if at < 0 {
		at += j.length()
	}
	for _, child := range j.children() {
		if at--; at == -1 {
			return child
		}
	}
	return jsonValue{}
}

// pathIndex reads a step of a path as a subscript.
func pathIndex(step string) (int64, bool) {
	at, err := strconv.ParseInt(strings.TrimLeft(step, arraySpace), 10, 32)
	return at, err == nil
}

func (j jsonValue) follow(x *Run, path *Vector) jsonValue {
	for k, step := range path.S {
		if path.Null[k] || j.content == "" {
			return jsonValue{}
		}
		if len(j.content) > chargeEvery {
			x.Checkpoint()
		}
		if at, ok := pathIndex(step); ok && j.kind() == jsontree.Array {
			j = j.element(at)
		} else {
			j = j.member(step)
		}
	}
	return j
}

// setJSON stores a value in a vector of its own type, or of text. In text a string has no quotes, and null is NULL.
func (v *Vector) setJSON(i int, j jsonValue) {
	node := jsontree.Node(j.content)
	switch {
	case j.content == "":
		v.Null[i] = true
	case v.Type.Kind == types.JSON:
		v.S[i] = node.Document()
	case !j.isTree && (v.Type.Equal(JSONText) || j.kind() > jsontree.String):
		v.S[i] = strings.Trim(j.content, jsontree.Space)
	case j.kind() == jsontree.Null:
		v.Null[i] = true
	case !j.isTree:
		v.S[i] = unquoteJSON(strings.Trim(j.content, jsontree.Space))
	case j.kind() == jsontree.String:
		v.S[i] = node.Body()
	default:
		v.S[i] = v.treeText(node)
	}
}

// treeText writes a node as text, in a kernel that fills v.
func (v *Vector) treeText(n jsontree.Node) string {
	size := n.TextBytes()
	v.works(2 * size)
	return string(n.AppendText(make([]byte, 0, size)))
}

func init() {
	for _, t := range []*types.Type{JSONB, JSONText} {
		prefix := TypeName(t)
		for suffix, result := range map[string]*types.Type{"": t, ">": text} {
			defineJSON("->"+suffix, byRow(2, func(out *Vector, args []*Vector, i int) {
				out.setJSON(i, jsonAt(args[0], i).member(args[1].S[i]))
			}), result, t, text)
			defineJSON("->"+suffix, byRow(2, func(out *Vector, args []*Vector, i int) {
				j := jsonAt(args[0], i)
				if at := args[1].I[i]; !j.isTree || j.kind() >= jsontree.Array || at != 0 && at != -1 {
					j = j.element(at) // otherwise jsonb takes a scalar for an array of one element
				}
				out.setJSON(i, j)
			}), result, t, bigint)
			defineJSON("#>"+suffix, byRow(2, func(out *Vector, args []*Vector, i int) {
				out.setJSON(i, jsonAt(args[0], i).follow(out.maker, out.open(args[1], i)))
			}), result, t, Texts)
		}
		define(prefix+"_typeof", byRow(1, func(out *Vector, args []*Vector, i int) {
			out.S[i] = jsonAt(args[0], i).kind().String()
		}), text, t)
		define(prefix+"_array_length", byRow(1, func(out *Vector, args []*Vector, i int) {
			out.I[i] = jsonAt(args[0], i).require(jsontree.Array, prefix+"_array_length").length()
		}), types.IntType, t)
	}
}

// JSONOperators are the overloads of operators whose left operand is JSON, by name. They are not among Overloads,
// where they would take untyped literals from the operators of other types. It is filled during initialization only.
var JSONOperators = map[string][]*Function{}

func defineJSON(name string, k kernel, result *types.Type, args ...*types.Type) {
	JSONOperators[name] = append(JSONOperators[name], &Function{Name: name, Args: args, Result: result, kernel: k})
}

func (j jsonValue) require(kind jsontree.Kind, function string) jsonValue {
	if j.kind() != kind {
		FailAs(sqlstate.InvalidParameterValue, "%s requires a JSON %s, but got a JSON %s", function, kind, j.kind())
	}
	return j
}

// EachChild returns what yields the rows of a function over the children of an array or object. For an object the
// first column is the key. The next column, if there is one, is the value.
func EachChild(function string, kind jsontree.Kind, columns []*types.Type) func(*Run, []*Vector, int, func([]*Vector, int) bool) bool {
	return func(x *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
		var row []*Vector
		for _, t := range columns {
			row = append(row, NewVector(t, 1))
		}
		value := row[len(row)-1]
		for key, child := range jsonAt(args[0], i).require(kind, function).children() {
			if row[0].S[0] = key; kind == jsontree.Array || len(row) > 1 {
				value.S[0], value.Null[0], value.maker = "", false, x
				value.setJSON(0, child)
				value.maker = nil
			}
			if !emit(row, 0) {
				return false
			}
		}
		return true
	}
}

// checkJSON fails with the SQLSTATE of an error of package jsontree.
func checkJSON(err error) {
	switch {
	case err == nil:
	case errors.Is(err, jsontree.ErrDeep) || errors.Is(err, jsontree.ErrLarge):
		FailAs(sqlstate.ProgramLimitExceeded, "%v", err)
	case errors.Is(err, jsontree.ErrNumber):
		FailAs("22003", "%v", err)
	case errors.Is(err, jsontree.ErrZero):
		FailAs("22P05", "%v", err)
	default:
		FailAs("22P02", "invalid input syntax for type json: %v", err)
	}
}

// parseJSON converts text to a value of JSONB or JSONText, or fails.
func parseJSON(t *types.Type, s string) string {
	if t.Kind != types.JSON {
		checkJSON(jsontree.CheckText(s))
		return s
	}
	n, err := jsontree.Parse(s)
	checkJSON(err)
	return n.Document()
}

// castJSON is Cast from or to a type of JSON. It returns nil if there is no such cast.
func castJSON(e *Expr, to *types.Type) *Expr {
	from := e.Type
	switch {
	case from.Kind == types.JSON && (to.Equal(text) || to.Equal(JSONText)):
		return call(OpCast, to, byRow(1, func(out *Vector, args []*Vector, i int) {
			out.S[i] = out.treeText(treeAt(args[0], i))
		}), e)
	case from.IsText() && IsJSON(to):
		return call(OpCast, to, byRow(1, func(out *Vector, args []*Vector, i int) {
			out.works(types.ParseBytes(to, args[0].S[i]))
			out.S[i] = parseJSON(to, args[0].S[i])
		}), e)
	case from.IsText() && to.Equal(text):
		return call(OpCast, to, nil, e)
	case to.IsText() && !IsJSON(to):
		return Cast(Cast(e, text), to)
	case IsJSON(to) && len(from.Elems) > 0 && !from.IsArray(): // stored collections travel as json
		return Cast(ToJSON(e), to)
	case from.IsJSONText() && (to.Kind == types.Boolean || IsNumber(to)):
		return Cast(Cast(e, JSONB), to)
	case from.Kind == types.JSON && to.Kind == types.Boolean:
		return call(OpCast, to, byRow(1, func(out *Vector, args []*Vector, i int) {
			jsonAt(args[0], i).require(jsontree.Boolean, "a cast to boolean")
			out.I[i] = Truth(treeAt(args[0], i) == jsontree.TrueNode)
		}), e)
	case from.Kind == types.JSON && IsNumber(to):
		return Cast(call(OpCast, decimal, byRow(1, func(out *Vector, args []*Vector, i int) {
			jsonAt(args[0], i).require(jsontree.Number, "a cast to a number")
			out.Set(i, Parse(decimal, out.treeText(treeAt(args[0], i))), 0)
		}), e), to)
	}
	return nil
}

// isFinite reports whether value i of a vector of numbers can be written as a JSON number.
func (v *Vector) isFinite(i int) bool {
	return v.Class != Floats || !math.IsNaN(v.F[i]) && !math.IsInf(v.F[i], 0)
}
