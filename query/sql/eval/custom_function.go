package eval

import "github.com/nodedb/nodedb/vnodes/types"

// Custom returns an expression whose value f computes for each row, as CQL bytes, from its argument's. arg may be nil.
// The expression is volatile, so it is evaluated where it stands and never on a replica.
func Custom(name string, t *types.Type, arg *Expr, f func(x *Run, arg []byte) []byte) *Expr {
	var args []*Expr
	if arg != nil {
		args = append(args, arg)
	}
	e := call(name, t, func(out *Vector, args []*Vector) {
		for i := range out.Null {
			var value []byte
			if len(args) > 0 {
				value = args[0].Value(i)
			}
			out.Set(i, ValueOf(t, f(out.maker, value)), 0)
		}
	}, args...)
	e.volatile = true
	return e
}

// Evaluate calls use with the values of expressions over a batch. They are charged until use returns.
func (x *Run) Evaluate(list []*Expr, b *Batch, use func([]*Vector)) {
	defer x.scratch.ReleaseTo(x.scratch.Used())
	use(x.EvalAll(list, b))
}

// EffectFunction is RowFunction for a function of strict arguments that has to be called once for each row.
func EffectFunction(name string, t *types.Type, f func(x *Run, args []*Vector, i int) any, args ...*Expr) *Expr {
	e := RowFunction(name, t, len(args), f, args...)
	e.volatile = true
	return e
}
