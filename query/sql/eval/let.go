package eval

import "slices"

// opLet has a variable, its value and a body as arguments.
const opLet = "let"

// Let evaluates value once for each row, however often body uses it. variable is a column that no operator makes.
func Let(variable, value, body *Expr) *Expr {
	e := Form(opLet, body.Type, variable, value, body)
	e.Reported = body.Reported
	return e
}

// hideVariable removes the variable of a new Let from the columns that it needs.
func (e *Expr) hideVariable() {
	if e.columns = e.columns.Without(e.Args[0].columns); e.columns.Empty() {
		e.columns = nil
	}
}

func (x *Run) let(e *Expr, b *Batch) *Vector {
	with := b.Only(e.columns)
	with.Put(e.Args[0].Index, x.Eval(e.Args[1], b))
	return x.Eval(e.Args[2], with)
}

// WrittenAs is like Equal, but also holds for two calls of the same volatile function.
func (e *Expr) WrittenAs(o *Expr) bool {
	if !e.volatile {
		return e.Equal(o)
	}
	return e.Op == o.Op && e.terms == o.terms && e.Type.Equal(o.Type) && slices.EqualFunc(e.Args, o.Args, (*Expr).WrittenAs)
}
