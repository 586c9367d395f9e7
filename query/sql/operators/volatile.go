package operators

import "slices"

// WrittenAs is like Equal, but also holds for two calls of the same volatile function.
func (e *Expr) WrittenAs(o *Expr) bool {
	if !e.volatile {
		return e.Equal(o)
	}
	return e.Op == o.Op && e.terms == o.terms && e.Type.Equal(o.Type) && slices.EqualFunc(e.Args, o.Args, (*Expr).WrittenAs)
}
