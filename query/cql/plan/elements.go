package plan

import (
	"bytes"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// elementKeys bounds the keys of a map or set that an expression looks at. Both ends are included, and a nil end is
// open. It only saves work: the expression still has to pick its elements from those that it gets.
type elementKeys struct{ first, last []byte }

// keysBetween returns the bounds that are known without a row.
func keysBetween(env *Env, first, last *Expr) elementKeys {
	known := func(e *Expr) (v []byte) {
		if e.Op == OpConst || e.Op == OpMarker {
			v, _ = e.Eval(env) // neither can fail
		}
		if IsUnset(v) {
			return nil
		}
		return v
	}
	return elementKeys{known(first), known(last)}
}

// hasKeys reports whether a column has a cell for each key.
func hasKeys(c *schema.Column) bool {
	return c.Type.IsMultiCell() && (c.Type.Kind == types.Map || c.Type.Kind == types.Set)
}

// selectsKeys reports whether an expression is an element or a slice of such a column.
func (e *Expr) selectsKeys() bool {
	return (e.Op == OpElement || e.Op == OpSlice) && e.Args[0].Op == OpColumn && hasKeys(e.Args[0].Column)
}

// selectedKeys returns the keys of an expression that selectsKeys.
func (e *Expr) selectedKeys(env *Env) elementKeys {
	return keysBetween(env, e.Args[1], e.Args[len(e.Args)-1])
}

// source evaluates the collection of an element or a slice. It may lack other elements.
func (e *Expr) source(env *Env) ([]byte, error) {
	of := e.Args[0]
	if !e.selectsKeys() {
		return of.Eval(env)
	}
	return env.made(env.Row.valueAt(of.Index, of.Column, e.selectedKeys(env)), nil)
}

// testedValue returns what a filter or a condition needs of a column. key is nil unless it tests an element.
func testedValue(env *Env, i int, c *schema.Column, key *Expr, op cql.Operator, operands ...*Expr) []byte {
	seeksKey := op == cql.ContainsKey || op == cql.Contains && c.Type.Kind == types.Set
	if key == nil && seeksKey && !isFloating(c.Type.Elems[0]) { // 0 and -0 are equal, but are two keys
		key = operands[0]
	}
	if key == nil || !hasKeys(c) {
		return env.Row.Value(i, c)
	}
	return env.Row.valueAt(i, c, keysBetween(env, key, key))
}

// valueAt is Value for a column that hasKeys, without the elements beyond some keys.
func (r *Row) valueAt(i int, c *schema.Column, keys elementKeys) []byte {
	if r.Values != nil || c.Kind < schema.Static {
		return r.Value(i, c)
	}
	return r.collection(c, keys)
}

// eachLive calls f with the live cells of a multi-cell column between some keys, in the order of their paths.
func (r *Row) eachLive(c *schema.Column, keys elementKeys, f func(row.Cell)) {
	x := &r.Cells
	if c.Kind == schema.Static {
		x = &r.Static
	}
	outdated := x.Outdated(c.ID, c.Type.LooseKeys())
	var room [2]row.Elements
	for _, paths := range keys.appendPaths(room[:0], c) {
		for i, to := x.SpanOf(paths); i < to; i++ {
			cell := x.At(i)
			if cell.Path = notNil(cell.Path); cell.LiveAt(r.Now) && !outdated[i] && keys.hold(c.Type, cell.Path) {
				f(cell)
			}
		}
	}
}

func (k elementKeys) hold(of *types.Type, key []byte) bool {
	return (k.first == nil || of.Elems[0].Compare(key, k.first) >= 0) &&
		(k.last == nil || of.Elems[0].Compare(key, k.last) <= 0)
}

// appendPaths appends disjoint ranges that cover the keys. Cells are in the order of their paths' bytes, so a type
// with an unrelated order gets the whole column. The ranges don't alias the keys.
func (k elementKeys) appendPaths(dst []row.Elements, c *schema.Column) []row.Elements {
	all := row.Elements{Column: c.ID}
	if k.first == nil && k.last == nil {
		return append(dst, all)
	}
	paths := row.Elements{Column: c.ID, Start: bytes.Clone(k.first)}
	if k.last != nil {
		paths.End = After(k.last)
	}
	switch c.Type.Elems[0].Kind {
	case types.Ascii, types.Varchar, types.Blob, types.Inet, types.Date, types.Time:
		return append(dst, paths)
	case types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Timestamp:
		return appendSignedPaths(dst, paths)
	case types.UUID, types.Timeuuid:
		if len(k.first) > 0 && bytes.Equal(k.first, k.last) {
			return append(dst, paths)
		}
	}
	return append(dst, all)
}

// appendSignedPaths divides a range of integers. As bytes, the empty value comes first, and negative numbers last.
func appendSignedPaths(dst []row.Elements, e row.Elements) []row.Elements {
	const sign = 0x80
	negative := func(b []byte) bool { return len(b) > 0 && b[0] >= sign }
	low, high := row.Elements{Column: e.Column, End: []byte{sign}}, row.Elements{Column: e.Column, Start: []byte{sign}}
	if negative(e.End) {
		low.End, high.End = []byte{0}, e.End
	} else if e.End != nil {
		low.End = e.End
	}
	if negative(e.Start) {
		high.Start = e.Start
	} else if len(e.Start) > 0 {
		low.Start = e.Start
		return append(dst, low)
	}
	return append(dst, low, high)
}

// planElements finds the elements and slices of the columns that the statement doesn't also use whole. If there are
// any, it notes the collections that are not among the used columns.
func (s *Select) planElements(used []int) {
	var whole []*schema.Column
	s.elements, s.unused = nil, nil
	var walk func(list ...*Expr)
	walk = func(list ...*Expr) {
		for _, x := range list {
			switch {
			case x == nil:
			case x.selectsKeys():
				s.elements = append(s.elements, x)
				walk(x.Args[1:]...)
			case x.Column != nil && len(x.Args) == 0:
				if hasKeys(x.Column) {
					whole = append(whole, x.Column)
				}
			default:
				walk(x.Args...)
			}
		}
	}
	walk(s.Exprs...)
	for _, a := range s.Aggregates {
		walk(a.Arg)
	}
	s.elements = slices.DeleteFunc(s.elements, func(x *Expr) bool {
		same := func(c *schema.Column) bool { return c.ID == x.Args[0].Column.ID }
		filters := func(r *Relation) bool { return slices.ContainsFunc(r.Columns, same) }
		return slices.ContainsFunc(whole, same) || slices.ContainsFunc(s.Where.Filters, filters)
	})
	if len(s.elements) == 0 {
		return
	}
	for _, c := range slices.Concat(s.Table.Statics, s.Table.Regulars) {
		if c.Type.IsMultiCell() && !slices.Contains(used, int(c.ID)) {
			s.unused = append(s.unused, row.Elements{Column: c.ID, End: []byte{0}})
		}
	}
}

// Elements returns what the statement needs of some collections, for the bound values in env. It is nil if replicas
// have to read whole rows.
func (s *Select) Elements(env *Env) []row.Elements {
	// A replica could take a hidden cell for the one that keeps its row live.
	if len(s.elements) == 0 || s.Table.Hidden() != nil {
		return nil
	}
	wanted, size := slices.Clone(s.unused), 0
	for _, x := range s.elements {
		keys := x.selectedKeys(env)
		if size += 1 + len(keys.first) + len(keys.last); size > maxReduction {
			return nil
		}
		wanted = keys.appendPaths(wanted, x.Args[0].Column)
	}
	return wanted
}
