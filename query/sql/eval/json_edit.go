package eval

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// This file has the operators and functions that search and change jsonb.

func init() {
	both := func(operator, function string, k kernel, result *types.Type, args ...*types.Type) {
		defineJSON(operator, k, result, args...)
		define(function, k, result, args...)
	}
	both("@>", "jsonb_contains", containsJSON(0, 1), boolean, JSONB, JSONB)
	both("<@", "jsonb_contained", containsJSON(1, 0), boolean, JSONB, JSONB)
	both("?", "jsonb_exists", byRow(2, func(out *Vector, args []*Vector, i int) {
		out.I[i] = Truth(hasKey(treeAt(args[0], i), args[1].S[i]))
	}), boolean, JSONB, text)
	both("?|", "jsonb_exists_any", hasKeys(false), boolean, JSONB, Texts)
	both("?&", "jsonb_exists_all", hasKeys(true), boolean, JSONB, Texts)

	defineJSON("||", editing(concatJSON), JSONB, JSONB, JSONB)
	for _, t := range []*types.Type{text, bigint, Texts} {
		defineJSON("-", editing(deleteChildren), JSONB, JSONB, t)
	}
	defineJSON("#-", editing(editPath(deleteAtPath)), JSONB, JSONB, Texts)
	for name, mode := range map[string]pathMode{"jsonb_set": setAtPath, "jsonb_insert": insertAtPath} {
		define(name, editing(editPath(mode)), JSONB, JSONB, Texts, JSONB)
		define(name, editing(editPath(mode)), JSONB, JSONB, Texts, JSONB, boolean)
	}
	define("jsonb_strip_nulls", editing(func(_ *Vector, args []*Vector, i int) jsontree.Node {
		return stripNulls(treeAt(args[0], i))
	}), JSONB, JSONB)
	define("json_strip_nulls", byRow(1, func(out *Vector, args []*Vector, i int) {
		out.works(3 * len(args[0].S[i]))
		out.S[i] = string(out.appendStripped(nil, jsonAt(args[0], i), 0))
	}), JSONText, JSONText)
	define("jsonb_pretty", byRow(1, func(out *Vector, args []*Vector, i int) {
		out.S[i] = string(appendPretty(nil, treeAt(args[0], i), "\n"))
	}), text, JSONB)
}

// editBytes is the working memory for each byte of a document that is taken apart. The smallest child has two bytes.
const editBytes = 24

// editing makes the kernel of a function that returns a new document.
func editing(f func(out *Vector, args []*Vector, i int) jsontree.Node) kernel {
	return func(out *Vector, args []*Vector) {
		strict(out, args, func(i int) {
			for _, a := range args {
				if a.Type.Kind == types.JSON {
					out.works(editBytes * len(a.S[i]))
				}
			}
			n := f(out, args, i)
			checkJSON(n.CheckLimits())
			out.S[i] = n.Document()
		})
	}
}

// rebuild returns an object or array like n with other members. A set of a DynamoDB item stays a set if it can.
func rebuild(n jsontree.Node, members []jsontree.Member) jsontree.Node {
	if n.Kind() == jsontree.Object {
		return jsontree.NewObject(members)
	}
	elements := make([]jsontree.Node, len(members))
	for j, m := range members {
		elements[j] = m.Value
	}
	if n.StoredKind() == jsontree.Set && canBeSet(elements) {
		return jsontree.NewSet(elements)
	}
	return jsontree.NewArray(elements)
}

// canBeSet reports whether there are elements, and all are strings, all binary values, or all numbers.
func canBeSet(elements []jsontree.Node) bool {
	for _, e := range elements {
		first := elements[0]
		if e.Kind() != first.Kind() || (e.StoredKind() == jsontree.Binary) != (first.StoredKind() == jsontree.Binary) {
			return false
		}
	}
	return len(elements) > 0 && (elements[0].Kind() == jsontree.String || elements[0].Kind() == jsontree.Number)
}

func containsJSON(container, sought int) kernel {
	return byRow(2, func(out *Vector, args []*Vector, i int) {
		a, b := treeAt(args[container], i), treeAt(args[sought], i)
		if a.Kind() == jsontree.Array && b.Kind() < jsontree.Array { // only at the root does an array contain a scalar
			b = jsontree.NewArray([]jsontree.Node{b})
		}
		search := containment{x: out.maker}
		out.I[i] = Truth(search.contains(a, b))
	})
}

// containment is one test of @>. Its work can be the product of the sizes of both documents.
type containment struct {
	x     *Run
	steps int
}

func (c *containment) contains(a, b jsontree.Node) bool {
	if a.Kind() != b.Kind() || a.Kind() < jsontree.Array {
		return a.Kind() == b.Kind() && jsontree.Compare(a, b) == 0
	}
	for key, wanted := range b.Children() {
		found := false
		for k, child := range a.Children() {
			if c.steps++; c.steps%(16*MaxBatchRows) == 0 {
				c.x.Checkpoint()
			}
			if found = k == key && c.contains(child, wanted); found {
				break
			}
		}
		if !found {
			return false
		}
	}
	return true
}

// nameOf is what ? and - compare a text with: a member's key, or an element that is a string.
func nameOf(parent jsontree.Kind, key string, child jsontree.Node) (string, bool) {
	if parent == jsontree.Object {
		return key, true
	}
	return child.Body(), child.Kind() == jsontree.String
}

func hasKey(n jsontree.Node, wanted string) bool {
	for key, child := range n.Children() {
		if name, ok := nameOf(n.Kind(), key, child); ok && name == wanted {
			return true
		}
	}
	return n.Kind() == jsontree.String && n.Body() == wanted
}

func hasKeys(all bool) kernel {
	return byRow(2, func(out *Vector, args []*Vector, i int) {
		n, keys := treeAt(args[0], i), out.open(args[1], i)
		out.I[i] = Truth(all)
		for j, key := range keys.S {
			if out.works(len(n)); !keys.Null[j] && hasKey(n, key) != all {
				out.I[i] = Truth(!all)
				return
			}
		}
	})
}

func concatJSON(_ *Vector, args []*Vector, i int) jsontree.Node {
	a, b := treeAt(args[0], i), treeAt(args[1], i)
	if a.Kind() == jsontree.Object && b.Kind() == jsontree.Object {
		return jsontree.NewObject(append(a.Members(), b.Members()...))
	}
	var parts []jsontree.Node
	for _, n := range []jsontree.Node{a, b} {
		if n.Kind() == jsontree.Array {
			n = jsontree.Node(n.Body()) // its elements, side by side
		}
		parts = append(parts, n)
	}
	joined := jsontree.NewArray(parts)
	if a.StoredKind() == jsontree.Set {
		return rebuild(a, joined.Members())
	}
	return joined
}

// deleteChildren is the operator - with a key, a subscript or an array of keys.
func deleteChildren(out *Vector, args []*Vector, i int) jsontree.Node {
	n, which := treeAt(args[0], i), args[1].Slice(i, i+1)
	members := n.Members()
	switch {
	case n.Kind() < jsontree.Array:
		FailAs(sqlstate.InvalidParameterValue, "cannot delete from scalar")
	case which.Class == Ints && n.Kind() == jsontree.Object:
		FailAs(sqlstate.InvalidParameterValue, "cannot delete from object using integer index")
	case which.Class == Ints:
		if at := which.I[0] + Truth(which.I[0] < 0)*int64(len(members)); at >= 0 && at < int64(len(members)) {
			members = slices.Delete(members, int(at), int(at)+1)
		}
		return rebuild(n, members)
	case which.Type.IsArray():
		which = out.open(which, 0)
	}
	unwanted := map[string]bool{}
	for j, key := range which.S {
		unwanted[key] = unwanted[key] || !which.Null[j]
	}
	return rebuild(n, slices.DeleteFunc(members, func(m jsontree.Member) bool {
		name, ok := nameOf(n.Kind(), m.Key, m.Value)
		return ok && unwanted[name]
	}))
}

// pathMode is what happens at the end of a path.
type pathMode int

const (
	deleteAtPath pathMode = iota
	setAtPath
	insertAtPath
)

// pathEdit is one call of #-, jsonb_set or jsonb_insert.
type pathEdit struct {
	mode   pathMode
	path   *Vector
	value  jsontree.Node
	create bool // add the last step of the path if it is missing
	after  bool // insert behind the element
}

func editPath(mode pathMode) func(*Vector, []*Vector, int) jsontree.Node {
	return func(out *Vector, args []*Vector, i int) jsontree.Node {
		n, e := treeAt(args[0], i), pathEdit{mode: mode, path: out.open(args[1], i), create: mode != deleteAtPath}
		if len(args) > 2 {
			e.value = treeAt(args[2], i)
		}
		if len(args) > 3 && mode == setAtPath {
			e.create = args[3].I[i] != 0
		} else if len(args) > 3 {
			e.after = args[3].I[i] != 0
		}
		if n.Kind() < jsontree.Array {
			FailAs(sqlstate.InvalidParameterValue, "cannot change a path in a scalar")
		}
		if len(e.path.S) == 0 || !e.create && n.Body() == "" {
			return n
		}
		return e.apply(n, 0)
	}
}

func (e *pathEdit) apply(n jsontree.Node, level int) jsontree.Node {
	if e.path.Null[level] {
		FailAs("22004", "path element at position %d is null", level+1)
	}
	if n.Kind() < jsontree.Array {
		return n
	}
	step, members := e.path.S[level], n.Members()
	at := slices.IndexFunc(members, func(m jsontree.Member) bool { return m.Key == step })
	if n.Kind() == jsontree.Array {
		index, ok := pathIndex(step)
		if !ok {
			FailAs("22P02", "path element at position %d is not an integer: %.100q", level+1, step)
		}
		at = int(index + Truth(index < 0)*int64(len(members)))
	}
	found, last := at >= 0 && at < len(members), level+1 == len(e.path.S)
	switch added := (jsontree.Member{Key: step, Value: e.value}); {
	case !found && last && e.create:
		members = slices.Insert(members, max(0, min(at, len(members))), added)
	case !found:
		return n
	case !last:
		members[at].Value = e.apply(members[at].Value, level+1)
	case e.mode == deleteAtPath:
		members = slices.Delete(members, at, at+1)
	case e.mode == setAtPath:
		members[at].Value = e.value
	case n.Kind() == jsontree.Object:
		FailAs(sqlstate.InvalidParameterValue, "cannot replace existing key %.100q; use jsonb_set", step)
	default:
		members = slices.Insert(members, at+int(Truth(e.after)), added)
	}
	return rebuild(n, members)
}

func stripNulls(n jsontree.Node) jsontree.Node {
	if n.Kind() < jsontree.Array {
		return n
	}
	var kept []jsontree.Member
	for key, child := range n.Children() {
		if child != jsontree.NullNode || n.Kind() == jsontree.Array {
			kept = append(kept, jsontree.Member{Key: key, Value: stripNulls(child)})
		}
	}
	return rebuild(n, kept)
}

func bracketsOf(kind jsontree.Kind) string {
	if kind == jsontree.Object {
		return "{}"
	}
	return "[]"
}

// appendStripped writes JSON text without white space and without members that are null, in a kernel that fills v.
func (v *Vector) appendStripped(dst []byte, j jsonValue, depth int) []byte {
	kind, content := j.kind(), strings.Trim(j.content, jsontree.Space)
	switch v.works(len(content)); {
	case kind == jsontree.String:
		return jsontree.AppendQuoted(dst, unquoteJSON(content))
	case kind < jsontree.Array:
		return append(dst, content...)
	case depth == jsontree.MaxDepth:
		checkJSON(jsontree.ErrDeep)
	}
	dst, separator := append(dst, bracketsOf(kind)[0]), ""
	for key, child := range j.children() {
		if kind == jsontree.Object && child.kind() == jsontree.Null {
			continue
		}
		if dst, separator = append(dst, separator...), ","; kind == jsontree.Object {
			dst = append(jsontree.AppendQuoted(dst, key), ':')
		}
		dst = v.appendStripped(dst, child, depth+1)
	}
	return append(dst, bracketsOf(kind)[1])
}

// appendPretty writes each child on a line of its own. newline ends with the indentation of the node.
func appendPretty(dst []byte, n jsontree.Node, newline string) []byte {
	if textFits(int64(len(dst))); n.Kind() < jsontree.Array {
		return n.AppendText(dst)
	}
	dst, separator, inner := append(dst, bracketsOf(n.Kind())[0]), "", newline+"    "
	for key, child := range n.Children() {
		if dst, separator = append(append(dst, separator...), inner...), ","; n.Kind() == jsontree.Object {
			dst = append(jsontree.AppendQuoted(dst, key), ": "...)
		}
		dst = appendPretty(dst, child, inner)
	}
	return append(append(dst, newline...), bracketsOf(n.Kind())[1])
}
