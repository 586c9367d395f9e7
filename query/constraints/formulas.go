package constraints

import (
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxFormulas bounds the compiled expressions that a node keeps.
var maxFormulas = sizes.Vary("constraints.maxFormulas", 4096, 1)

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
	work := c.round
	if work == nil { // the caller keeps the values of one row at most
		work = new(Work)
		defer work.releaseMemory()
	}
	if work.memory == nil {
		work.memory = c.NewMeter()
	}
	value, err := f.Eval(r, c.Sources, work.memory)
	if err != nil {
		return nil, nil, c.withoutValues(r.Table, e, err)
	}
	size := len(value)
	if as != nil {
		size *= cellCopies
	}
	return value, f.Type, plan.MemoryError(work.memory.Charge(size))
}

// cellCopies is how often a generated value is charged: for its cell, its row, the merged write and the message.
const cellCopies = 4

func (w *Work) releaseMemory() {
	if w.memory != nil {
		w.memory.Reset()
	}
}

// withoutValues replaces the message of an expression's error if it may quote a value that is masked for the client.
func (c Checker) withoutValues(t *schema.Table, e *schema.Expression, err error) error {
	masked := slices.ContainsFunc(t.ColumnsAt(e.Columns), func(c *schema.Column) bool { return c.Mask != nil })
	if refusal, ok := errors.AsType[*wire.Error](err); !masked || c.MayRead(t) || ok &&
		refusal.Code == wire.CodeOverloaded {
		return err
	}
	return wire.Errorf(wire.CodeInvalid, "the expression %.200s of table %s fails for this row. "+
		"The reason requires the permissions SELECT and UNMASK", e.SQL(t), t.Name).WithState(sqlstate.Of(err))
}
