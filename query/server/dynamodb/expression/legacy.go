package expression

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/formats/attribute"
)

// This file compiles the parameters that DynamoDB had before expressions.

// Test is an entry of Expected, KeyConditions, QueryFilter or ScanFilter. Only Expected has Value and Exists.
type Test struct {
	ComparisonOperator *string
	AttributeValueList []attribute.Typed
	Value              attribute.Typed
	Exists             *bool
}

// legacyOperator describes a ComparisonOperator.
type legacyOperator struct {
	op          string
	least, most int      // values
	types       []string // that they may have
}

var (
	ordered         = []string{"S", "N", "B"}
	scalars         = []string{"S", "N", "B", "BOOL", "NULL"}
	legacyOperators = map[string]legacyOperator{
		"EQ": {"=", 1, 1, attribute.Types}, "NE": {"<>", 1, 1, attribute.Types},
		"LT": {"<", 1, 1, ordered}, "LE": {"<=", 1, 1, ordered}, "GT": {">", 1, 1, ordered}, "GE": {">=", 1, 1, ordered},
		"NULL": {op: "attribute_not_exists"}, "NOT_NULL": {op: "attribute_exists"},
		"CONTAINS": {"contains", 1, 1, scalars}, "NOT_CONTAINS": {"contains", 1, 1, scalars},
		"BEGINS_WITH": {"begins_with", 1, 1, []string{"S", "B"}},
		"IN":          {"IN", 1, maxInValues, ordered}, "BETWEEN": {"BETWEEN", 2, 2, ordered},
	}
)

// maxLegacyEntries bounds the tests of one parameter. Each test searches the item once.
const maxLegacyEntries = 1000

func invalidParameter(format string, args ...any) error {
	return attribute.Invalid("One or more parameter values were invalid: "+format, args...)
}

// Tests returns the condition of some tests, which ConditionalOperator joins. It is nil if there are none.
func Tests(tests map[string]Test, conditionalOperator *string) (*Condition, error) {
	op := "AND"
	if conditionalOperator != nil {
		op = *conditionalOperator
	}
	switch {
	case op != "AND" && op != "OR":
		return nil, invalidParameter("ConditionalOperator must be AND or OR, not %.40q", op)
	case len(tests) == 0 && conditionalOperator != nil:
		return nil, invalidParameter("ConditionalOperator cannot be used without Expected, QueryFilter or ScanFilter")
	case len(tests) > maxLegacyEntries:
		return nil, invalidParameter("a request may test %d attributes at most", maxLegacyEntries)
	case len(tests) == 0:
		return nil, nil
	}
	all := &Condition{Op: op}
	for _, name := range slices.Sorted(maps.Keys(tests)) {
		c, err := tests[name].compile(name)
		if err = cmp.Or(attribute.CheckName(name), err); err != nil {
			return nil, err
		}
		all.Parts = append(all.Parts, c)
	}
	return all, nil
}

func (t Test) compile(name string) (*Condition, error) {
	absent, value := t.Exists != nil && !*t.Exists, t.Value.Value
	switch {
	case t.ComparisonOperator != nil && (value != "" && t.AttributeValueList != nil || t.Exists != nil):
		return nil, invalidParameter("ComparisonOperator and AttributeValueList cannot be combined with Exists or Value, for attribute %.255s", name)
	case t.ComparisonOperator != nil && value != "":
		return compileTest(name, *t.ComparisonOperator, []attribute.Typed{t.Value})
	case t.ComparisonOperator != nil:
		return compileTest(name, *t.ComparisonOperator, t.AttributeValueList)
	case t.AttributeValueList != nil:
		return nil, invalidParameter("AttributeValueList can only be used with a ComparisonOperator, for attribute %.255s", name)
	case absent != (value == ""):
		return nil, invalidParameter("Value must be provided unless Exists is false, and only then, for attribute %.255s", name)
	case absent:
		return compileTest(name, "NULL", nil)
	}
	return compileTest(name, "EQ", []attribute.Typed{t.Value})
}

func compileTest(name, operator string, values []attribute.Typed) (*Condition, error) {
	def, known := legacyOperators[operator]
	if !known {
		return nil, invalidParameter("unknown comparison operator %.40q", operator)
	}
	if len(values) < def.least || len(values) > def.most {
		return nil, invalidParameter("Invalid number of argument(s) for the %s ComparisonOperator", operator)
	}
	path := Operand{Path: Path{{Name: name}}}
	c := &Condition{Op: def.op, Operands: []Operand{path}}
	for _, v := range values {
		typeName := attribute.TypeOf(v.Value)
		if !slices.Contains(def.types, typeName) {
			return nil, invalidParameter("ComparisonOperator %s is not valid for %s AttributeValue type", operator, typeName)
		}
		if typeName != attribute.TypeOf(values[0].Value) {
			return nil, invalidParameter("AttributeValues inside AttributeValueList must be of same type")
		}
		c.Operands = append(c.Operands, Operand{Value: v.Value})
	}
	switch operator {
	case "BETWEEN":
		return c, checkBounds(values[0].Value, values[1].Value)
	case "NOT_CONTAINS":
		exists := &Condition{Op: "attribute_exists", Operands: []Operand{path}}
		return &Condition{Op: "AND", Parts: []*Condition{exists, {Op: "NOT", Parts: []*Condition{c}}}}, nil
	}
	return c, nil
}

// AttributeUpdate is an entry of AttributeUpdates.
type AttributeUpdate struct {
	Action *string
	Value  attribute.Typed
}

// Updates returns the update of AttributeUpdates. Without entries it creates the item, and changes nothing else.
func Updates(updates map[string]AttributeUpdate) (*Update, error) {
	u := &Update{Creates: len(updates) == 0}
	for _, name := range slices.Sorted(maps.Keys(updates)) {
		a, err := updates[name].compile()
		if err = cmp.Or(attribute.CheckName(name), err, u.add(Path{{Name: name}}, a)); err != nil {
			return nil, err
		}
	}
	return u, nil
}

func (u AttributeUpdate) compile() (action, error) {
	a := action{verb: "PUT", operand: Operand{Value: u.Value.Value}}
	if u.Action != nil {
		a.verb = *u.Action
	}
	switch v, typeName := u.Value.Value, attribute.TypeOf(u.Value.Value); {
	case a.verb != "PUT" && a.verb != "ADD" && a.verb != "DELETE":
		return a, invalidParameter("Action must be PUT, ADD or DELETE, not %.40q", a.verb)
	case a.verb == "DELETE" && v == "":
		a.verb = "REMOVE"
	case v == "":
		return a, invalidParameter("Only DELETE action is allowed when no attribute value is specified")
	case a.verb == "PUT":
		a.verb = "SET"
	case !attribute.IsSet(v) && (a.verb == "DELETE" || typeName != "N" && typeName != "L"):
		return a, invalidParameter("%s action is not supported for the type %s", a.verb, typeName)
	}
	return a, nil
}

// AttributesToGet returns the projection of that parameter. It is nil if the parameter is absent.
func AttributesToGet(names []string) (*Paths, error) {
	if names == nil {
		return nil, nil
	}
	for _, name := range names {
		if err := attribute.CheckName(name); err != nil {
			return nil, err
		}
	}
	paths := Named(names...)
	switch {
	case len(names) == 0:
		return nil, invalidParameter("AttributesToGet must not be empty")
	case len(paths.members) < len(names):
		return nil, invalidParameter("Duplicate value in AttributesToGet")
	}
	return paths, nil
}
