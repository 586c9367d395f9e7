package plan

import (
	"errors"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Formula is a SQL expression of a table's schema, ready to be evaluated: a default, a CHECK, a generated column or a part
// of an index. It is safe for concurrent use.
type Formula struct {
	Type *types.Type
	// Eval returns the value for a row, which is nil for a default.
	Eval func(r *Row, sources *Sources) ([]byte, error)
}

// Truth is the column that a condition is compiled for.
var Truth = &schema.Column{Name: "condition", Kind: schema.Regular, Type: types.BooleanType}

// CompileFormula compiles an expression over a table's columns as a value of a column, or for nil of its own type. Writes
// of every protocol need SQL here, which is built on this package. So package sql sets it when it is initialized.
var CompileFormula = func(_ *Schema, _ *schema.Table, _ string, _ *schema.Column) (*Formula, error) {
	return nil, errors.New("this program cannot evaluate SQL expressions")
}

// sqlDefault compiles a default that is a SQL expression. Without a table it is accepted, but cannot be evaluated: the
// sequences and types that it names may be created later.
func sqlDefault(s *Schema, t *schema.Table, col *schema.Column, text string) (*Expr, error) {
	f := &Formula{Eval: func(*Row, *Sources) ([]byte, error) {
		return nil, errors.New("sql() can only be the default of a column, in an INSERT")
	}}
	if t != nil {
		var err error
		if f, err = CompileFormula(s, t, text, col); err != nil {
			return nil, err
		}
	}
	call := func(env *Env, _ *Expr, _ [][]byte) ([]byte, error) { return f.Eval(nil, env.Sources) }
	return &Expr{Op: OpCall, Type: col.Type, Name: col.Name, Func: &Function{Name: "sql", Result: col.Type, Call: call}}, nil
}
