package ddl

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// DryRun returns the catalog that a statement leads to if all tables are empty.
// REQUIRES: it creates a type or an index, sets a property, or adds or renames a constraint.
func DryRun(text string, d *syntax.DDL, s *plan.Schema) (*schema.Catalog, error) {
	p, err := Prepare(text, d, s, "")
	if err != nil {
		return nil, err
	}
	engine := &dryEngine{schema: *s}
	engine.schema.Memory = budget.NewMeter(context.Background(), nil)
	_, err = p.Body.(*Statement).Run(context.Background(), engine, &exec.Params{})
	return engine.schema.Catalog, err
}

// dryEngine is an Engine and a Draft without rows. It lacks the methods that the statements of DryRun do not call.
type dryEngine struct {
	Engine
	schema plan.Schema
}

func (e *dryEngine) Run(_ context.Context, p *plan.Plan, _ *exec.Params) (*exec.Result, error) {
	if change, ok := p.Body.(*plan.Change); ok {
		if change.Op == schema.CreateIndex && change.More.Txn != nil {
			change.More.Txn.Ready = true
		}
		next, err := applied(e.schema.Catalog, change)
		if err != nil {
			return nil, err
		}
		e.schema.Catalog = next
	}
	return &exec.Result{}, nil
}

func (e *dryEngine) Schema() *plan.Schema                    { return new(e.schema) }
func (e *dryEngine) Draft() Draft                            { return e }
func (*dryEngine) Allow(*plan.Plan) error                    { return nil }
func (*dryEngine) TakeLocks(context.Context, Locks) error    { return nil }
func (*dryEngine) LocksTaken() int64                         { return 0 }
func (*dryEngine) Expect(_, _ *schema.Change) error          { return nil }
func (*dryEngine) WaitsForCommit() bool                      { return false }
func (*dryEngine) Lock(context.Context, *schema.Table) error { return nil }
func (*dryEngine) DropAtCommit(*schema.Table)                {}

func (*dryEngine) CheckReferences(context.Context, *exec.Params, *schema.Link) error { return nil }

func (*dryEngine) BuildReferences(context.Context, *exec.Params, *schema.Link) (bool, error) {
	return false, nil
}
