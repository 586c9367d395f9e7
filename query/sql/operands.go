package sql

import (
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// operands is comparable for an operator such as =. PostgreSQL reports its mismatched types as a missing operator.
func (b *binder) operands(args ...*eval.Expr) []*eval.Expr {
	err := func() (err error) {
		defer eval.Catch(&err)
		args = b.comparable(args...)
		return nil
	}()
	if sqlstate.Of(err) == sqlstate.DatatypeMismatch {
		err = sqlstate.With(sqlstate.UndefinedFunction, err)
	}
	eval.Check(err)
	return args
}
