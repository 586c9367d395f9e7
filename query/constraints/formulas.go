package constraints

import (
	"sync"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxFormulas bounds the compiled expressions that a node keeps.
const maxFormulas = 4096

// formulas are the compiled expressions of tables. Safe for concurrent use.
type formulas struct {
	mu       sync.Mutex
	compiled map[formulaID]*plan.Formula
}

type formulaID struct {
	catalog    *schema.Catalog
	table      *schema.Table
	expression *schema.Expression
}

// formula compiles an expression of a table as the value of a column, or for nil of its own type.
func (c Checker) formula(t *schema.Table, e *schema.Expression, as *schema.Column) (*plan.Formula, error) {
	all, names := &c.Node.formulas, c.Schema()
	id := formulaID{names.Catalog, t, e}
	all.mu.Lock()
	defer all.mu.Unlock()
	if f := all.compiled[id]; f != nil {
		return f, nil
	}
	f, err := names.Formula(t, e.SQL(t), as)
	if err != nil {
		return nil, err
	}
	if all.compiled == nil || len(all.compiled) >= maxFormulas {
		all.compiled = map[formulaID]*plan.Formula{}
	}
	all.compiled[id] = f
	return f, nil
}

// evaluate returns the value of an expression for a row, and its type.
func (c Checker) evaluate(r *plan.Row, e *schema.Expression, as *schema.Column) ([]byte, *types.Type, error) {
	f, err := c.formula(r.Table, e, as)
	if err != nil {
		return nil, nil, err
	}
	value, err := f.Eval(r, c.Sources)
	return value, f.Type, err
}
