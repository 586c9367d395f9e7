package plan

import (
	"bytes"
	"math"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Storage tells 0 from -0, and one NaN from another, but a primary key or a unique index of SQL must not. So only one
// form of each is written there.

// HasFloats reports whether a type is a float of either width, or an array of those.
func HasFloats(t *types.Type) bool {
	if t.Kind == types.List {
		t = t.Elems[0]
	}
	return kindOf(t, types.Float, types.Double)
}

// NeedsOneFloat reports whether clients write only one zero and one NaN to a column, or one form of each number.
func NeedsOneFloat(t *schema.Table, c *schema.Column) bool {
	if !HasFloats(c.Type) {
		return c.Kind == schema.PartitionKey && HasNumberKey(t)
	}
	covers := func(x *schema.Index) bool { return slices.Contains(x.Unique.Columns, c.Name) }
	return dialect.EqualZeros.On(t) && c.Kind < schema.Static || slices.ContainsFunc(t.Indexes.Unique(), covers)
}

// OneFloat returns a value with 0 for -0 and with the NaN of the literal 'NaN', also inside a list or a tuple.
func OneFloat(t *types.Type, value []byte) []byte {
	var f float64
	switch {
	case len(value) == 0:
		return value
	case t.Kind == types.List, t.Kind == types.Tuple:
		var out []byte
		if t.Kind == types.List {
			out = types.AppendCount(nil, types.Count(value))
		}
		for it := t.Elements(value); it.Next(); {
			out = types.AppendElement(out, OneFloat(it.Type(), it.Value()))
		}
		return out
	case t.Kind == types.Float:
		f = float64(types.Float32(value))
	case t.Kind == types.Double:
		f = types.Float64(value)
	default:
		return value
	}
	switch {
	case f == 0:
		return make([]byte, len(value))
	case math.IsNaN(f):
		value, _ = t.ParseText("NaN") // both types accept it
	}
	return value
}

// withOneFloat applies OneFloat to a client's value of some columns, if one of them needs it. x may be nil. The node's
// own statements keep the bytes, so SQL still reaches a -0 that an earlier release has stored.
func (c *compiler) withOneFloat(x *Expr, columns ...*schema.Column) *Expr {
	needs := func(col *schema.Column) bool { return NeedsOneFloat(c.table, col) }
	switch {
	case x == nil || !c.schema.Written || !slices.ContainsFunc(columns, needs):
		return x
	case x.Constant() && bytes.Equal(x.Value, KeyForm(x.Type, x.Value)):
		return x
	}
	c.plan.convertsFloats = true
	return &Expr{Op: OpFit, Type: x.Type, Args: []*Expr{x}, Func: toOneFloat, Name: x.Name, at: x.at, about: x.about}
}

// useOneFloat makes = and IN name the values that withOneFloat writes.
func (r *Relation) useOneFloat(c *compiler) {
	if !r.plain() || r.Op != cql.Eq && r.Op != cql.In {
		return
	}
	convert := func(o *Operand) {
		o.Whole = c.withOneFloat(o.Whole, r.Columns...)
		for i := range o.Parts {
			o.Parts[i] = c.withOneFloat(o.Parts[i], r.Columns[i])
		}
	}
	convert(&r.Operand)
	for i := range r.List {
		convert(&r.List[i])
	}
	r.ListOf = c.withOneFloat(r.ListOf, r.Columns...)
}

var toOneFloat = &Function{Name: "key", Call: func(env *Env, e *Expr, args [][]byte) ([]byte, error) {
	if slices.Contains(env.ExactFloats, e) {
		return args[0], nil
	}
	return KeyForm(e.Type, args[0]), nil
}}

// ChangedFloats returns the operands of some relations whose values withOneFloat changes.
func ChangedFloats(env *Env, relations []*Relation) (changed []*Expr) {
	for _, r := range relations {
		all := append([]*Expr{r.ListOf, r.Operand.Whole}, r.Operand.Parts...)
		for _, o := range r.List {
			all = append(append(all, o.Whole), o.Parts...)
		}
		for _, x := range all {
			if x == nil || x.Func != toOneFloat || !x.Args[0].Constant() && x.Args[0].Op != OpMarker {
				continue
			}
			if v, err := x.Args[0].Eval(env); err == nil && !IsUnset(v) && !bytes.Equal(v, KeyForm(x.Type, v)) {
				changed = append(changed, x)
			}
		}
	}
	return changed
}
