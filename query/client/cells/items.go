package cells

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// ErrNoItems says that a table is not one of DynamoDB's API.
var ErrNoItems = errors.New("the format dynamodb requires a table that was created by DynamoDB's CreateTable")

var itemOption = regexp.MustCompile(`\n    AND ` + schema.OptionDynamoDB + ` = '(\{(?:[^']|'')*)'`)

// DescribeTable is the statement whose result ItemOption and ItemLayout take.
func DescribeTable(keyspace, table string) string {
	return "DESCRIBE TABLE " + types.QuoteName(keyspace) + "." + types.QuoteName(table)
}

// ItemOption returns the option dynamodb of an item table, or ErrNoItems.
func ItemOption(described *wire.Result, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	rows, err := described.All()
	if err != nil || len(rows) == 0 {
		return nil, errors.Join(ErrNoItems, err)
	}
	found := itemOption.FindSubmatch(rows[0][len(rows[0])-1])
	if found == nil {
		return nil, ErrNoItems
	}
	return []byte(strings.ReplaceAll(string(found[1]), "''", "'")), nil
}

// ItemLayout returns the keys of an item table, or ErrNoItems.
func ItemLayout(described *wire.Result, err error) (layout schema.ItemLayout, _ error) {
	option, err := ItemOption(described, err)
	if err != nil {
		return layout, err
	}
	return layout, json.Unmarshal(option, &layout)
}

// itemOnlyTypes finds the values in typed JSON that plain JSON lacks: sets, binary values, and strings with U+0000.
var itemOnlyTypes = regexp.MustCompile(`\{"(B|[SNB]S)":|\\u0000`)

var errTypedJSON = errors.New("the server's typed JSON does not match the value")

// typedValue is a value in typed JSON, without its numbers and booleans.
type typedValue struct {
	S, B       *string
	SS, NS, BS []string
	L          []typedValue
	M          map[string]typedValue
}

// withItemTypes returns the value of a json column as it has to be bound and compared. That is its text, unless text
// would lose a type: then it is the stored document. Neither the text nor the typed JSON would give that alone, because
// typed JSON rewrites numbers such as 1.0, and makes an object of every document.
func withItemTypes(text, typed []byte) ([]byte, error) {
	if !itemOnlyTypes.Match(typed) {
		return text, nil
	}
	var item typedValue
	if err := json.Unmarshal(typed, &item.M); err != nil {
		return nil, err
	}
	n, err := jsontree.Parse(string(text))
	if err != nil {
		return nil, err
	}
	if n.Kind() != jsontree.Object { // see attribute.AsItem
		item = item.M[schema.ItemColumn]
	}
	if n, err = item.applyTo(n); err != nil {
		return nil, err
	}
	return []byte(n.Document()), nil
}

// applyTo gives the value's types to the node that was parsed from its plain text.
func (v typedValue) applyTo(n jsontree.Node) (jsontree.Node, error) {
	switch {
	case v.S != nil:
		return jsontree.NewText(*v.S), nil
	case v.B != nil:
		content, err := base64.StdEncoding.DecodeString(*v.B)
		return jsontree.NewBinary(content), err
	case n.Kind() == jsontree.Array:
		return v.applyToArray(n)
	case n.Kind() != jsontree.Object:
		return n, nil
	}
	var members []jsontree.Member
	for key, child := range n.Children() {
		child, err := v.M[key].applyTo(child)
		if err != nil {
			return "", err
		}
		members = append(members, jsontree.Member{Key: key, Value: child})
	}
	return jsontree.NewObject(members), nil
}

func (v typedValue) applyToArray(n jsontree.Node) (jsontree.Node, error) {
	typed := slices.Concat(v.L, make([]typedValue, len(v.NS))) // only one of the four lists has elements
	for i := range v.SS {
		typed = append(typed, typedValue{S: &v.SS[i]})
	}
	for i := range v.BS {
		typed = append(typed, typedValue{B: &v.BS[i]})
	}
	if len(typed) != n.Len() {
		return "", errTypedJSON
	}
	var elements []jsontree.Node
	for _, child := range n.Children() {
		child, err := typed[len(elements)].applyTo(child)
		if err != nil {
			return "", err
		}
		elements = append(elements, child)
	}
	if len(typed) > len(v.L) {
		return jsontree.NewSet(elements), nil
	}
	return jsontree.NewArray(elements), nil
}
