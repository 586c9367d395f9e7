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
	if !slices.ContainsFunc(columns, func(col *schema.Column) bool { return NeedsOneFloat(c.table, col) }) {
		return x
	}
	return c.inOneForm(x, KeyForm)
}

// useOneFloat makes = and IN name the values that withOneFloat writes.
func (r *Relation) useOneFloat(c *compiler) {
	if !r.plain() || r.Op != cql.Eq && r.Op != cql.In {
		return
	}
	form := c.withOneFloat
	if isCounterNumber(c.table, r.Columns[0]) && r.namesNumbers() {
		form = c.withOneNumber
	}
	convert := func(o *Operand) {
		o.Whole = form(o.Whole, r.Columns...)
		for i := range o.Parts {
			o.Parts[i] = form(o.Parts[i], r.Columns[i])
		}
	}
	convert(&r.Operand)
	for i := range r.List {
		convert(&r.List[i])
	}
	r.ListOf = form(r.ListOf, r.Columns...)
}

// isCounterNumber reports whether a column is a decimal in the partition key of a schema's counters. No unique index can
// keep 1.0 and 1.00 from being two rows there, so clients name one form of each number.
func isCounterNumber(t *schema.Table, c *schema.Column) bool {
	return c.Kind == schema.PartitionKey && c.Type.Kind == types.Decimal && t.SQL && t.IsCounter()
}

// namesOneCounter reports whether a write's relation is on such a column. SQL would write to the same form of its number.
func (c *compiler) namesOneCounter(r *Relation) bool {
	return r.plain() && isCounterNumber(c.table, r.Columns[0])
}

// HasCounterNumbers reports whether isCounterNumber holds for a column of a table.
func HasCounterNumbers(t *schema.Table) bool {
	return slices.ContainsFunc(t.PartitionKey, func(c *schema.Column) bool { return isCounterNumber(t, c) })
}

// withOneNumber is withOneFloat for a column for which isCounterNumber holds. The form of a number has the column's
// declared scale, or else no trailing zeros.
func (c *compiler) withOneNumber(x *Expr, columns ...*schema.Column) *Expr {
	col := columns[0]
	if !col.HasLimit() {
		return c.inOneForm(x, KeyForm)
	}
	fit := col.Fitter()
	return c.inOneForm(x, func(t *types.Type, value []byte) []byte {
		return eachNumber(t, value, func(number []byte) []byte {
			if scaled, err := fit(number); err == nil && col.Type.Compare(scaled, number) == 0 {
				return scaled
			}
			return number
		})
	})
}

// oneForm is the name of the functions of inOneForm.
const oneForm = "key"

// inOneForm converts a client's value, unless Env.ExactFloats has the result. x may be nil.
func (c *compiler) inOneForm(x *Expr, form func(*types.Type, []byte) []byte) *Expr {
	if x == nil || !c.schema.Written && !c.schema.GivenKeys || x.Constant() && bytes.Equal(x.Value, form(x.Type, x.Value)) {
		return x
	}
	c.plan.convertsFloats = true
	f := &Function{Name: oneForm, Call: func(env *Env, e *Expr, args [][]byte) ([]byte, error) {
		if slices.Contains(env.ExactFloats, e) {
			return args[0], nil
		}
		return form(e.Type, args[0]), nil
	}}
	return &Expr{Op: OpFit, Type: x.Type, Args: []*Expr{x}, Func: f, Name: x.Name, at: x.at, about: x.about}
}

// ChangedFloats returns the operands of some relations whose values inOneForm changes.
func ChangedFloats(env *Env, relations []*Relation) (changed []*Expr) {
	for _, r := range relations {
		all := append([]*Expr{r.ListOf, r.Operand.Whole}, r.Operand.Parts...)
		for _, o := range r.List {
			all = append(append(all, o.Whole), o.Parts...)
		}
		for _, x := range all {
			if x == nil || x.Op != OpFit || x.Func.Name != oneForm || !x.Args[0].Constant() && x.Args[0].Op != OpMarker {
				continue
			}
			given, _ := x.Args[0].Eval(env) // If it fails, so does x.
			if v, err := x.Eval(env); err == nil && !bytes.Equal(v, given) {
				changed = append(changed, x)
			}
		}
	}
	return changed
}
