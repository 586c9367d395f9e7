package eval

import (
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// MemberAsInput returns a member of a JSON object as the text from which a cast makes a value of a type. The text is
// NULL if the member is missing or null. function is the name for errors.
func MemberAsInput(function string, object *Expr, key string, t *types.Type) *Expr {
	return call(function+" for "+TypeName(t), text, byRow(1, func(out *Vector, args []*Vector, i int) {
		out.works(len(args[0].S[i]))
		out.setInput(i, jsonAt(args[0], i).require(jsontree.Object, function).member(key), t)
	}), object, Constant(text, []byte(key)))
}

// setInput stores the text of a JSON value as the input of a type.
func (v *Vector) setInput(i int, j jsonValue, t *types.Type) {
	switch {
	case j.content == "" || j.kind() == jsontree.Null:
		v.Null[i] = true
	case IsJSON(t) && j.isTree:
		v.S[i] = v.treeText(jsontree.Node(j.content))
	case IsJSON(t):
		v.S[i] = strings.Trim(j.content, jsontree.Space)
	case !t.IsArray() || j.kind() == jsontree.String:
		v.setJSON(i, j)
	case j.kind() == jsontree.Array:
		v.S[i] = v.arrayInput(j, t.Elems[0])
	default:
		FailAs("22P02", "expected a JSON array, but got a JSON %s", j.kind())
	}
}

var elementQuoting = strings.NewReplacer(`"`, `\"`, `\`, `\\`)

// arrayInput writes a JSON array as an array literal, in a kernel that fills v.
func (v *Vector) arrayInput(array jsonValue, of *types.Type) string {
	var literal strings.Builder
	element := NewVector(text, 1)
	element.maker = v.maker
	for _, child := range array.children() {
		if literal.Len() > 0 {
			literal.WriteByte(',')
		} else if child.kind() == jsontree.Array {
			FailAs(sqlstate.FeatureNotSupported, "arrays of more than one dimension are not supported")
		}
		element.Null[0] = false
		if element.setInput(0, child, of); element.Null[0] {
			literal.WriteString("NULL")
		} else {
			literal.WriteString(`"` + elementQuoting.Replace(element.S[0]) + `"`)
		}
		v.needs(2 * literal.Len())
	}
	return "{" + literal.String() + "}"
}
