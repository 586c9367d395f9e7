package plan

import (
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Conditions are what follows IF: the write is done only if they hold of the row, or of the partition's statics, as they are.
type Conditions struct {
	Exists, NotExists bool
	List              []*Condition
	// Rows says that a row is looked at, not only statics.
	Rows bool
}

// Condition compares a column, an element or a field of it with a value. Unlike a relation of WHERE it may ask for null.
type Condition struct {
	Column  *schema.Column
	Ordinal int // its number in the table
	Op      cql.Operator
	Key     *Expr // of an element: a map's key, a list's index
	Field   int   // of a user type; -1
	Value   *Expr
	Values  []*Expr // IN (…)
	ListOf  *Expr   // IN ?

	of *types.Type // what is compared
}

const ownTimestamp = "Cannot provide custom timestamp for conditional updates"

// sum is column + value, of the row as the conditions find it: numbers are added, texts put together.
func (c *compiler) sum(a *cql.Assignment, col *schema.Column) (*Expr, error) {
	v, err := c.expr(a.Value, withoutUnit(col.Type), col.Name)
	if err != nil {
		return nil, err
	}
	x := &Expr{Op: OpCall, Type: col.Type, Name: "+", Args: []*Expr{{Op: OpColumn, Type: col.Type, Index: c.ordinal[col], Column: col, Name: col.Name}, v}}
	add := func(_ *Env, a, b []byte) ([]byte, error) { return slices.Concat(a, b), nil }
	switch {
	case rank(col.Type) > 0:
		add = binaryOperator(x, '+', col.Type, withoutUnit(col.Type))
	case !col.Type.IsText():
		return nil, at(a, "Invalid operation (%s = %s + %s) for non-numeric and non-text type %s", col.Name, col.Name, a.Value, col.Name)
	}
	x.Func = &Function{Name: x.Name, Nulls: true, Call: func(env *Env, _ *Expr, args [][]byte) ([]byte, error) {
		switch {
		case args[1] == nil:
			return nil, dberr.With(dberr.NullValue, v.Errorf("Invalid null value to add to column %s", col.Name))
		case args[0] == nil:
			return nil, nil
		}
		return add(env, args[0], args[1])
	}}
	return x, nil
}

// conditions compiles IF of an INSERT, UPDATE or DELETE; nil where there is none.
func (c *compiler) conditions(st cql.Node, exists, notExists bool, list []cql.Relation, u *cql.Using) (*Conditions, error) {
	if !exists && !notExists && len(list) == 0 {
		return nil, nil
	}
	if c.table.IsCounter() {
		return nil, at(st, "Conditional updates are not supported on counter tables")
	}
	if u.Timestamp != nil {
		return nil, at(u.Timestamp, ownTimestamp)
	}
	out := &Conditions{Exists: exists, NotExists: notExists}
	for i := range list {
		x, err := c.condition(&list[i])
		if err != nil {
			return nil, err
		}
		out.List = append(out.List, x)
		out.Rows = out.Rows || x.Column.Kind == schema.Regular
	}
	return out, nil
}

func (c *compiler) condition(r *cql.Relation) (*Condition, error) {
	contains := r.Op == cql.Contains || r.Op == cql.ContainsKey
	if r.On == cql.OnTuple || r.On == cql.OnToken || r.Op > cql.In && !contains || contains && r.On != cql.OnColumn {
		return nil, coded(wire.CodeSyntax, r, "%s cannot be used in an IF condition", r.Op)
	}
	col, err := c.column(r.Columns[0])
	if err != nil {
		return nil, err
	}
	if col.Kind == schema.PartitionKey || col.Kind == schema.Clustering {
		return nil, at(r, "PRIMARY KEY column '%s' cannot have IF conditions", col.Name)
	}
	x := &Condition{Column: col, Ordinal: c.ordinal[col], Op: r.Op, Field: -1, of: col.Type}
	name := col.Name
	if contains {
		return x, c.holding(r, x)
	}
	switch r.On {
	case cql.OnElement:
		if col.Type.Kind != types.Map && col.Type.Kind != types.List {
			what := "non-collection"
			if col.Type.Kind == types.Set {
				what = "set"
			}
			return nil, at(r, "Invalid element access syntax for %s column %s", what, col.Name)
		}
		key, keyName := types.IntType, "idx("+col.Name+")"
		if col.Type.Kind == types.Map {
			key, keyName = col.Type.Elems[0], "key("+col.Name+")"
		}
		if x.Key, err = c.expr(r.Key, key, keyName); err != nil {
			return nil, err
		}
		x.of, name = col.Type.Elems[len(col.Type.Elems)-1], "value("+col.Name+")"
	case cql.OnField:
		if col.Type.Kind != types.UDT {
			return nil, at(r, "Invalid field access syntax for non-UDT column %s", col.Name)
		}
		if x.Field = slices.Index(col.Type.Fields, r.Field.Name); x.Field < 0 {
			return nil, at(r.Field, "Unknown field %s for column %s", r.Field.Name, col.Name)
		}
		x.of, name = col.Type.Elems[x.Field], r.Field.Name
	}
	if r.Op != cql.Eq && r.Op != cql.NotEq && r.Op != cql.In && x.of.Contains(types.Duration) {
		return nil, at(r, "Slice conditions ( %s ) are not supported on durations", r.Op)
	}
	return x, c.against(r, x, name)
}

// holding compiles CONTAINS and CONTAINS KEY.
func (c *compiler) holding(r *cql.Relation, x *Condition) (err error) {
	t := x.Column.Type
	switch {
	case !t.IsCollection():
		return at(r, "Cannot use %s on non-collection column %s", r.Op, x.Column.Name)
	case r.Op == cql.ContainsKey && t.Kind != types.Map:
		return at(r, "Cannot use %s on non-map column %s", r.Op, x.Column.Name)
	case r.Op == cql.ContainsKey:
		x.of = t.Elems[0]
		x.Value, err = c.expr(r.Value, x.of, "key("+x.Column.Name+")")
	default:
		x.of = t.Elems[len(t.Elems)-1]
		x.Value, err = c.expr(r.Value, x.of, "value("+x.Column.Name+")")
	}
	return err
}

// against compiles what a condition compares with.
func (c *compiler) against(r *cql.Relation, x *Condition, name string) (err error) {
	switch {
	case r.Op != cql.In:
		x.Value, err = c.valueOf(r.Value, x.Column, x.of, name)
	case r.Value != nil:
		x.ListOf, err = c.expr(r.Value, types.NewList(x.of, true), "in("+name+")")
	default:
		x.Values = make([]*Expr, len(r.Values))
		for i, v := range r.Values {
			if x.Values[i], err = c.valueOf(v, x.Column, x.of, name); err != nil {
				return err
			}
		}
	}
	return err
}

// Columns are those that the conditions name, each once, in their order; statics last.
func (c *Conditions) Columns() (list []*schema.Column) {
	for _, kind := range [2]schema.ColumnKind{schema.Regular, schema.Static} {
		for _, x := range c.List {
			if x.Column.Kind == kind && !slices.Contains(list, x.Column) {
				list = append(list, x.Column)
			}
		}
	}
	return list
}

// Check evaluates what the columns are compared with: what is refused is refused whatever the row holds.
func (c *Conditions) Check(env *Env) error {
	for _, x := range c.List {
		if _, err := x.wanted(env); err != nil {
			return err
		}
		if x.Key == nil {
			continue
		}
		key, err := x.Key.Eval(env)
		switch {
		case err != nil:
			return err
		case x.Column.Type.Kind == types.List && len(key) == 4 && types.Int32(key) < 0:
			return x.Key.Errorf("Invalid negative list index %d", types.Int32(key))
		case key == nil || IsUnset(key):
			return dberr.With(dberr.NullValue,
				x.Key.Errorf("Invalid null value for %s element access",
					map[bool]string{true: "map", false: "list"}[x.Column.Type.Kind == types.Map]))
		}
	}
	return nil
}

// wanted gives the values that a condition compares with: one, but for IN.
func (x *Condition) wanted(env *Env) (values [][]byte, err error) {
	switch {
	case x.ListOf != nil:
		v, err := x.ListOf.Eval(env)
		switch {
		case err != nil:
			return nil, err
		case v == nil || IsUnset(v):
			return nil, x.ListOf.Errorf("Invalid null list in IN condition")
		}
		for it := x.ListOf.Type.Elements(v); it.Next(); {
			values = append(values, it.Value())
		}
		return values, nil
	case x.Op == cql.In:
		for _, e := range x.Values {
			v, err := e.Eval(env)
			if err != nil {
				return nil, err
			}
			if !IsUnset(v) {
				values = append(values, x.whole(v))
			}
		}
		return values, nil
	}
	v, err := x.Value.Eval(env)
	switch {
	case err != nil:
		return nil, err
	case IsUnset(v):
		return nil, x.Value.Errorf("Invalid 'unset' value in condition")
	case v == nil && x.Op != cql.Eq && x.Op != cql.NotEq:
		return nil, x.Value.Errorf("Invalid comparison with null for operator \"%s\"", x.Op)
	}
	return [][]byte{x.whole(v)}, nil
}

// whole makes null of an empty collection that isn't frozen: there is no other.
func (x *Condition) whole(v []byte) []byte {
	if v != nil && x.Op <= cql.In && x.Key == nil && x.Field < 0 && x.Column.Type.IsMultiCell() && x.Column.Type.IsCollection() && types.Count(v) == 0 {
		return nil
	}
	return v
}

// Hold reports whether the row in env meets the conditions, but for Exists and NotExists.
func (c *Conditions) Hold(env *Env) (bool, error) {
	for _, x := range c.List {
		if ok, err := x.holds(env); !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

func (x *Condition) holds(env *Env) (bool, error) {
	have, err := x.part(env, testedValue(env, x.Ordinal, x.Column, x.Key, x.Op, x.Value))
	if err != nil {
		return false, err
	}
	wanted, err := x.wanted(env)
	if err != nil {
		return false, err
	}
	for _, want := range wanted {
		ok := false
		switch {
		case x.Op == cql.Contains || x.Op == cql.ContainsKey:
			ok = x.contains(have, want)
		case have != nil && want != nil:
			op := x.Op
			if op == cql.In {
				op = cql.Eq
			}
			ok = holds(op, compareValues(x.of, have, want))
		case x.Op == cql.NotEq:
			ok = (have == nil) != (want == nil)
		case x.Op == cql.Eq || x.Op == cql.In:
			ok = have == nil && want == nil
		}
		if ok {
			return true, nil
		}
	}
	return false, nil
}

// contains reports whether a collection has a value, or a map a key.
func (x *Condition) contains(have, want []byte) bool {
	t := x.Column.Type
	if have == nil {
		return false
	}
	for it := t.Elements(have); it.Next(); {
		isKey := t.Kind == types.Map && it.Index()%2 == 0
		if isKey == (x.Op == cql.ContainsKey) && it.Type().Compare(it.Value(), want) == 0 {
			return true
		}
	}
	return false
}

// part takes the element or field that the condition is about out of the column's value.
func (x *Condition) part(env *Env, v []byte) ([]byte, error) {
	if v == nil || x.Key == nil && x.Field < 0 {
		return v, nil
	}
	var key []byte
	if x.Key != nil {
		var err error
		if key, err = x.Key.Eval(env); err != nil {
			return nil, err
		}
	}
	t := x.Column.Type
	for it := t.Elements(v); it.Next(); {
		value := it.Value()
		switch {
		case x.Field >= 0:
			if it.Index() == x.Field {
				return value, nil
			}
		case t.Kind == types.List:
			if int32(it.Index()) == types.Int32(key) {
				return value, nil
			}
		default:
			if it.Next(); t.Elems[0].Compare(value, key) == 0 {
				return it.Value(), nil
			}
		}
	}
	return nil, nil
}
