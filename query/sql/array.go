package sql

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file binds arrays. Stored lists and sets are accepted wherever an array is, except a set by a subscript.

func init() {
	constructs["[]"], constructs["ANY"], constructs["ALL"] = (*block).subscript, (*block).quantified, (*block).quantified
	define(0, many, (*binder).makeArray, "ARRAY")
	define(1, 3, (*binder).arrayFunction, slices.Collect(maps.Keys(eval.ArrayFunctions))...)
	defineSet("unnest", func(b *binder, args []*eval.Expr) *eval.Generator {
		if len(args) != 1 || !b.loose[args[0]] && args[0].Type.Kind != types.Vector {
			return nil
		}
		return eval.Unnest(b.asArray(args[0]))
	})
	defineSet("generate_subscripts", func(b *binder, args []*eval.Expr) *eval.Generator {
		if len(args) < 2 {
			return nil
		}
		each := eval.EachSubscript
		if eval.IsZeroBased(args[0].Type) {
			each = subscriptsFromZero
		}
		args[0] = b.asArray(args[0])
		b.overload("generate_subscripts", [][]*types.Type{{nil, bigint}, {nil, bigint, boolean}}, args)
		return &eval.Generator{Args: args, Types: []*types.Type{types.IntType}, Each: each}
	})
}

// nestedTypeNamed is typeNamed for arrays, json and jsonb, and nil for other names.
func nestedTypeNamed(name string) *types.Type {
	if element, isArray := strings.CutSuffix(name, "[]"); isArray {
		return types.NewArray(typeNamed(element))
	}
	return map[string]*types.Type{"json": eval.JSONText, "jsonb": eval.JSONB}[name]
}

// asArray converts a list, set or vector to an array. An untyped literal is an array of texts.
func (b *binder) asArray(e *eval.Expr) *eval.Expr {
	if b.loose[e] {
		b.noteUntyped(e)
		return b.convert(e, eval.Texts)
	}
	return b.convert(e, types.NewArray(elementType(e)))
}

// storedArray returns the array type in which SQL reads a column, or nil if the column keeps its type.
func (b *binder) storedArray(t *schema.Table, c *schema.Column) *types.Type {
	if c.Type.Kind != types.List && c.Type.Kind != types.Set || len(c.Type.Elems[0].Elems) > 0 {
		return nil
	}
	_, _, declared := c.TypeName()
	if all, _ := b.plan.Settings.Get(settings.ListsAsArrays); declared || dialect.SQLColumnTypes.On(t) || all == "on" {
		return types.NewArray(ColumnType(c).Elems[0])
	}
	return nil
}

// withArrays relabels the fields of a scan for which storedArray gives a type.
func (b *binder) withArrays(r relation, t *schema.Table) relation {
	for i, f := range r.fields {
		c, ok := t.Column(f.name)
		if !ok || !ColumnType(c).Equal(f.Type) { // a mask may have another type
			continue
		}
		if array := b.storedArray(t, c); array != nil {
			r.fields[i].Expr = b.convert(f.Expr, array)
			r.fields[i].Declared = f.Declared
			r.fields[i].Name = f.Name // for CQL's functions of a column, such as ttl
		}
	}
	return r
}

func elementType(array *eval.Expr) *types.Type {
	if !eval.IsSequence(array.Type) {
		eval.FailAs(sqlstate.UndefinedFunction, "%s is of type %s, but an array is required", array, eval.TypeName(array.Type))
	}
	return array.Type.Elems[0]
}

// commonElement is the type that some values, and the elements of some arrays, can all stand for.
func (b *binder) commonElement(values, arrays []*eval.Expr) *types.Type {
	b.labels.noteAlike(values, arrays)
	for _, a := range arrays {
		switch {
		case b.loose[a]:
		case a.Fixed():
			values = append(values, eval.Constant(elementType(a), nil))
		default:
			values = append(values, eval.Column(0, "element", elementType(a)))
		}
	}
	t := b.common(values...)
	if t.IsArray() {
		eval.FailDimensions()
	}
	return t
}

func (b *binder) makeArray(_ string, args []*eval.Expr) *eval.Expr {
	if len(args) == 0 { // ARRAY[] takes the type that its place requires
		empty := constant(text, "{}")
		b.loose[empty] = true
		return empty
	}
	t := b.commonElement(args, nil)
	return eval.MakeArray(t, b.alike(args...)...)
}

// arrayFunction applies one of eval.ArrayFunctions.
func (b *binder) arrayFunction(name string, args []*eval.Expr) *eval.Expr {
	if x := b.fromZero(name, args); x != nil {
		return x
	}
	if name == "array_to_string" {
		b.conversions.note(args[0].Type, eval.Texts)
		args[0] = b.withNames(args[0])
	}
	overloads := eval.ArrayFunctions[name]
	takes(name, len(args), len(overloads[0].Args), len(overloads[len(overloads)-1].Args))
	f := overloads[len(args)-len(overloads[0].Args)]
	var values, arrays []*eval.Expr
	for i, t := range f.Args {
		switch t {
		case eval.AnyElement:
			values = append(values, args[i])
		case eval.AnyArray:
			arrays = append(arrays, args[i])
		}
	}
	element := b.commonElement(values, arrays)
	actual := func(t *types.Type) *types.Type {
		switch t {
		case eval.AnyElement:
			return element
		case eval.AnyArray:
			return types.NewArray(element)
		}
		return t
	}
	var signature []*types.Type
	for i, t := range f.Args {
		if signature = append(signature, actual(t)); t == eval.AnyArray {
			args[i] = b.convert(args[i], signature[i])
		}
	}
	b.overload(name, [][]*types.Type{signature}, args)
	return f.CallAs(actual(f.Result), args...)
}

// concatArrays binds || if it joins arrays, and otherwise returns nil. A stored list beside a text is joined as text.
func (b *binder) concatArrays(args []*eval.Expr) *eval.Expr {
	left, right := args[0].Type, args[1].Type
	switch {
	case !left.IsArray() && !right.IsArray() && (!eval.IsSequence(left) || !eval.IsSequence(right)):
		return nil
	case !eval.IsSequence(right) && !b.loose[args[1]]:
		return b.arrayFunction("array_append", args)
	case !eval.IsSequence(left) && !b.loose[args[0]]:
		return b.arrayFunction("array_prepend", args)
	}
	return b.arrayFunction("array_cat", args)
}

// subscript binds x[i] for arrays, lists and jsonb. Maps and sets keep the meaning that CQL gives it.
func (k *block) subscript(e *syntax.Expr) *eval.Expr {
	if e.Args[0].Text == "current_schemas" && e.Args[1].Text == "1" { // as JDBC asks
		return k.function("current_schema")
	}
	x := k.expr(e.Args[0])
	switch {
	case x.Type.Kind == types.List || x.Type.Kind == types.Vector || x.Type == eval.Name:
		at := k.expr(e.Args[1])
		if k.at = e.At; eval.IsNumber(at.Type) {
			at = k.convert(at, bigint)
		}
		return k.function("[]", x, at)
	case x.Type.Kind == types.JSON, x.Type.IsJSONText():
		return k.function("#>", x, k.function("ARRAY", k.convert(k.expr(e.Args[1]), text)))
	case x.Type.Kind == types.Map && !k.isStoredElement(e):
		return eval.ValueOfKey(x, k.as(e.Args[1], x.Type.Elems[0]))
	}
	return k.selector(e)
}

// anyAsIn returns the condition column = ANY (ARRAY(query)) as column IN (query), which becomes a join. It returns any
// other condition unchanged.
func (k *block) anyAsIn(e *syntax.Expr) *syntax.Expr {
	if e.Text != "ANY" || e.Operator != "=" || k.inOuterJoin || e.Args[0].Kind != syntax.Name ||
		e.Args[1].Kind != syntax.Subquery || e.Args[1].Text != "array" {
		return e
	}
	return &syntax.Expr{Kind: syntax.Subquery, At: e.At, End: e.End, Text: "=", Args: e.Args[:1], Query: e.Args[1].Query}
}

// quantified binds `value op ANY (array)` and ALL.
func (k *block) quantified(e *syntax.Expr) *eval.Expr {
	value, array, all := k.expr(e.Args[0]), k.expr(e.Args[1]), e.Text == "ALL"
	k.at = e.At
	of := cmp.Or(value.Enum, array.Enum)
	array = k.fineArray(value, array)
	if x := k.inTimes(e, value, array); x != nil {
		return x
	}
	switch {
	case array.Type.Kind == types.Map && e.Operator == "=" && !all:
		return k.function("CONTAINS", array, value)
	case !eval.IsSequence(array.Type) && !k.loose[array]:
		eval.FailAs(sqlstate.WrongObjectType, "%s requires an array or a subquery, but %s is of type %s", e.Text, array,
			eval.TypeName(array.Type))
	case k.loose[value] || k.loose[array] || strings.Trim(e.Operator, "<=>") == "":
		t := k.commonElement([]*eval.Expr{value}, []*eval.Expr{array})
		if t.Kind == types.Float && k.has(dialect.PostgresCasts) && !k.loose[value] && !k.loose[array] && !value.Type.Equal(elementType(array)) {
			t = double // as in comparable
		}
		value, array = k.convert(value, t), k.convert(array, types.NewArray(t))
	}
	array = k.asArray(array)
	switch {
	case k.decidesEquality(value):
	case array.Fixed() && e.Operator == "=" && !all:
		return eval.Form(eval.OpInArray, boolean, value, array)
	case array.Fixed() && e.Operator == "<>" && all:
		return eval.Not(eval.Form(eval.OpInArray, boolean, value, array))
	}
	defer func(s *scope) { k.scope = s }(k.scope)
	k.scope = k.scope.inner([]field{
		{Expr: withEnum(eval.Column(0, "value", value.Type), of), name: "value"},
		{Expr: eval.Column(1, "element", array.Type.Elems[0]), name: "element"},
	})
	k.scope.fields[0].Collation = collationOf(value, array)
	if array.Fixed() {
		k.scope.fields[0].Matching, k.scope.fields[1].Matching = value.Matching, constantElement
	}
	name := func(name string) *syntax.Expr {
		return &syntax.Expr{Kind: syntax.Name, At: e.At, End: e.End, Path: []string{name}}
	}
	test := k.as(syntax.Binary(e.Operator, name("value"), name("element")), boolean)
	return eval.Quantified(e.Operator, all, test, value, array)
}

// arrayAggregate completes a call of array_agg, and returns its type.
func (b *binder) arrayAggregate(c *eval.Call) *types.Type {
	if !b.has(dialect.PostgresTypes) {
		c.Args[0] = eval.Cast(c.Args[0], reportedType(c.Args[0]))
	}
	if c.Distinct && c.Order == nil { // PostgreSQL sorts to find the distinct values
		c.Order = []eval.Order{{By: c.Args[0]}}
	}
	return types.NewArray(c.Args[0].Type)
}

// arrayOIDs are the OIDs of PostgreSQL's array types, by those of their elements.
var arrayOIDs = map[uint32]uint32{
	16: 1000, 17: 1001, 18: 1002, 19: 1003, 20: 1016, 21: 1005, 23: 1007, 25: 1009, 26: 1028, 114: 199, 700: 1021, 701: 1022,
	869: 1041, 1042: 1014, 1043: 1015, 1082: 1182, 1083: 1183, 1114: 1115, 1184: 1185, 1186: 1187, 1266: 1270, 1700: 1231,
	22: 1006, 24: 1008, 28: 1011, 30: 1013, 1033: 1034, 2202: 2207, 4089: 4090, 4096: 4097,
	2205: 2210, 2206: 2211, 2249: 2287, 2950: 2951, 3802: 3807,
}

// ElementOID returns the OID of the elements of a PostgreSQL array type, or 0.
func ElementOID(array uint32) uint32 { return elementOIDs[array] }

var elementOIDs = func() map[uint32]uint32 {
	inverse := map[uint32]uint32{}
	for element, array := range arrayOIDs {
		inverse[array] = element
	}
	return inverse
}()

// postgresArrayOf is PostgresTypeOf for an array of scalars, and nil for other types.
func postgresArrayOf(t *types.Type) *PostgresType {
	switch {
	case t.IsArray() && t.Elems[0].IsArray(): // as array_agg makes it
		return postgresArrayOf(t.Elems[0])
	case !t.IsArray() || len(t.Elems[0].Elems) > 0 && !eval.IsRecord(t.Elems[0]):
		return nil
	}
	element := PostgresTypeOf(t.Elems[0])
	if arrayOIDs[element.OID] == 0 {
		return nil
	}
	return &PostgresType{OID: arrayOIDs[element.OID], Name: "_" + element.Name, Long: element.Long + "[]", Of: []*types.Type{t}}
}
