package plan

import (
	"math"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// cellCall compiles WRITETIME, MAXWRITETIME and TTL of a column, or of an element, field or slice of it. Of a collection or user type that isn't frozen,
// and of a slice, WRITETIME and TTL are lists with an item for each element or field; MAXWRITETIME is the latest.
func (c *compiler) cellCall(e *cql.Call) (*Expr, error) {
	arg := e.Args[0]
	ref, ok := arg.(*cql.Column)
	switch a := arg.(type) {
	case *cql.Element:
		ref, ok = a.Of.(*cql.Column)
	case *cql.Field:
		ref, ok = a.Of.(*cql.Column)
	case *cql.Slice:
		ref, ok = a.Of.(*cql.Column)
	}
	if !ok {
		return nil, at(e, "Cannot use function %s on %s: the argument must be a column", e.Name.Name, arg)
	}
	col, err := c.cellOf(e, ref)
	if err != nil {
		return nil, err
	}
	x := &Expr{Op: OpWriteTime, Type: types.BigintType, Column: col, Name: e.Name.Name}
	switch e.Name.Name {
	case "ttl":
		x.Op, x.Type = OpTTL, types.IntType
	case "maxwritetime":
		x.Op = OpMaxWriteTime
	}
	one := !col.Type.IsMultiCell() || x.Op == OpMaxWriteTime
	if arg != cql.Expr(ref) {
		if c.hides(col) { // whether a part is there is hidden, too
			x.Column = &schema.Column{Name: col.Name, ID: noColumn, Kind: col.Kind, Type: col.Type}
		}
		inside := c.inside
		c.inside = true // the part is looked for in the very row
		part, err := c.expr(arg, nil, "")
		if c.inside = inside; err != nil {
			return nil, err
		}
		x.Args = []*Expr{part}
		one = one || part.Op != OpSlice
	}
	if !one {
		x.Type = types.NewList(x.Type, false)
	}
	return c.perRow(x), nil
}

// markerCall compiles row_writetime and row_ttl, which read the row marker that INSERT writes. Their argument says which
// table of a join is meant.
func (c *compiler) markerCall(e *cql.Call) (*Expr, error) {
	if c.table == nil || !c.inRow || c.table.Virtual {
		return nil, at(e, "%s is not allowed here", e)
	}
	isKey := false
	if len(e.Args) == 1 {
		if ref, ok := e.Args[0].(*cql.Column); ok {
			col, err := c.column(ref.Ident)
			if err != nil {
				return nil, err
			}
			isKey = col.Kind < schema.Static
		}
	}
	if !isKey {
		return nil, at(e, "The function %s requires one argument, a PRIMARY KEY column", e.Name.Name)
	}
	marker := &schema.Column{Name: e.String(), ID: row.Marker, Kind: schema.Regular, Type: types.BlobType}
	x := &Expr{Op: OpWriteTime, Type: types.BigintType, Column: marker, Name: e.Name.Name}
	if e.Name.Name == "row_ttl" {
		x.Op, x.Type = OpTTL, types.IntType
	}
	return c.perRow(x), nil
}

// noColumn is an id that no cell has.
const noColumn = math.MaxUint16 - 1

// cellOf finds the column that WRITETIME and TTL are of: one that isn't part of the key.
func (c *compiler) cellOf(e *cql.Call, ref *cql.Column) (*schema.Column, error) {
	col, err := c.column(ref.Ident)
	switch {
	case err != nil:
		return nil, err
	case col.Kind == schema.PartitionKey || col.Kind == schema.Clustering:
		return nil, at(e, "Cannot use selection function %s on PRIMARY KEY part %s", e.Name.Name, col.Name)
	case c.table.Virtual && !isCDC(c.table):
		return nil, at(e, "Cannot use selection function %s on the virtual table %s", e.Name.Name, c.table.Name)
	}
	return col, nil
}

// sliceRef compiles c[from..to]: the elements of a set, or the entries of a map, from one to the other, both included.
func (c *compiler) sliceRef(e *cql.Slice) (*Expr, error) {
	of, err := c.expr(e.Of, nil, "")
	if err != nil {
		return nil, err
	}
	if of.Type.Kind != types.Map && of.Type.Kind != types.Set {
		return nil, at(e, "Invalid slice selection: %s of type %s is not a collection", e.Of, of.Type)
	}
	x := &Expr{Op: OpSlice, Type: of.Type, Args: []*Expr{of, nil, nil}, Name: of.Name}
	for i, bound := range []cql.Expr{e.From, e.To} {
		x.Args[i+1] = &Expr{Op: OpConst, Type: of.Type.Elems[0], Value: unset}
		if bound == nil {
			continue
		}
		if x.Args[i+1], err = c.expr(bound, of.Type.Elems[0], "key("+of.Name+")"); err != nil {
			return nil, err
		}
	}
	return x, nil
}

// slice cuts a set or map; a bound that is null leaves nothing, one that is unset is open.
func (e *Expr) slice(env *Env) ([]byte, error) {
	of, err := e.source(env)
	if err != nil || of == nil {
		return nil, err
	}
	within, ok, err := e.bounds(env)
	if err != nil || !ok {
		return nil, err
	}
	var values [][]byte
	for it := e.Type.Elements(of); it.Next(); {
		v := it.Value()
		in := within(v)
		if in {
			values = append(values, v)
		}
		if e.Type.Kind == types.Map && it.Next() && in {
			values = append(values, it.Value())
		}
	}
	if len(values) == 0 && e.Type.IsMultiCell() {
		return nil, nil
	}
	return buildValue(e.Type, values), nil
}

// bounds reads a slice's bounds: within tells whether a key lies between them. ok is false where one is null.
func (e *Expr) bounds(env *Env) (within func(key []byte) bool, ok bool, err error) {
	var bounds [2][]byte
	for i := range bounds {
		if bounds[i], err = e.Args[i+1].Eval(env); err != nil || bounds[i] == nil {
			return nil, false, err
		}
	}
	t := e.Args[0].Type.Elems[0]
	return func(key []byte) bool {
		return (IsUnset(bounds[0]) || t.Compare(key, bounds[0]) >= 0) && (IsUnset(bounds[1]) || t.Compare(key, bounds[1]) <= 0)
	}, true, nil
}

// selected tells which elements of its column WRITETIME, MAXWRITETIME or TTL is about. Of a frozen one, that has one cell, it is all or nothing.
func (e *Expr) selected(env *Env) (func(path []byte) bool, error) {
	if len(e.Args) == 0 {
		return nil, nil
	}
	part := e.Args[0]
	if !e.Column.Type.IsMultiCell() {
		v, err := part.Eval(env)
		there := v != nil && (part.Op != OpSlice || types.Count(v) > 0)
		return func([]byte) bool { return there }, err
	}
	switch part.Op {
	case OpField:
		return func(path []byte) bool { return len(path) == 2 && int(path[0])<<8|int(path[1]) == part.Index }, nil
	case OpSlice:
		within, ok, err := part.bounds(env)
		if err != nil || !ok {
			return func([]byte) bool { return false }, err
		}
		return within, nil
	}
	key, err := part.Args[1].Eval(env)
	if err != nil {
		return nil, err
	}
	t := e.Column.Type.Elems[0]
	return func(path []byte) bool { return key != nil && !IsUnset(key) && t.Compare(path, key) == 0 }, nil
}

// stamps evaluates WRITETIME, MAXWRITETIME and TTL.
func (e *Expr) stamps(env *Env) ([]byte, error) {
	which, err := e.selected(env)
	if err != nil {
		return nil, err
	}
	if env.Row.Values != nil && (which == nil || which(nil)) {
		return e.cdcStamp(&env.Row), nil
	}
	var keys elementKeys
	if len(e.Args) > 0 && e.Args[0].selectsKeys() {
		keys = e.Args[0].selectedKeys(env)
	}
	list := e.Type.Kind == types.List
	switch e.Op {
	case OpMaxWriteTime:
		return env.Row.maxWriteTime(e.Column, keys, which), nil
	case OpTTL:
		return env.Row.ttl(e.Column, keys, which, list), nil
	}
	return env.Row.writeTime(e.Column, keys, which, list), nil
}
