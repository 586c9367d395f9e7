package plan

import (
	"errors"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Formula is a SQL expression of a table's schema, ready to be evaluated: a default, a CHECK, a generated column or a part
// of an index. It is safe for concurrent use.
type Formula struct {
	Type  *types.Type
	Needs []Need // for the sequences and functions that it calls
	// Eval returns the value for a row, which is nil for a default. While it works, it charges the account of memory,
	// which may be nil.
	Eval func(r *Row, sources *Sources, memory *budget.Meter) ([]byte, error)
}

// Truth is the column that a condition is compiled for.
var Truth = &schema.Column{Name: "condition", Kind: schema.Regular, Type: types.BooleanType}

// FormulaCompiler compiles an expression over a table's columns as a value of a column, or for nil of its own type.
// It is sql.CompileFormula, which this package cannot import.
type FormulaCompiler func(s *Schema, t *schema.Table, text string, as *schema.Column) (*Formula, error)

// Formula calls s.CompileFormula, and fails if there is none.
func (s *Schema) Formula(t *schema.Table, text string, as *schema.Column) (*Formula, error) {
	if s.CompileFormula == nil {
		return nil, errors.New("this program cannot evaluate SQL expressions")
	}
	return s.CompileFormula(s, t, text, as)
}

// sqlDefault compiles a default that is a SQL expression. Without a table it is accepted, but cannot be evaluated: the
// sequences and types that it names may be created later.
func sqlDefault(s *Schema, t *schema.Table, col *schema.Column, text string) (*Expr, error) {
	f := &Formula{Eval: func(*Row, *Sources, *budget.Meter) ([]byte, error) {
		return nil, errors.New("sql() can only be the default of a column, in an INSERT")
	}}
	if t != nil {
		var err error
		if f, err = s.Formula(t, text, col); err != nil {
			return nil, err
		}
	}
	call := func(env *Env, _ *Expr, _ [][]byte) ([]byte, error) { return f.Eval(nil, env.Sources, env.Scratch) }
	return &Expr{Op: OpCall, Type: col.Type, Name: col.Name, Func: &Function{Name: "sql", Result: col.Type, Call: call}}, nil
}
