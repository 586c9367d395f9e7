package ddl

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var errCutOff = errors.New("the node is cut off")

// cutOffEngine fails at its fence. It calls between before and after each schema change.
type cutOffEngine struct {
	*testEngine
	between func()
}

func (*testEngine) RequireAwaited(*schema.Table) error          { return nil }
func (cutOffEngine) Fence(context.Context, *schema.Table) error { return errCutOff }

func (cutOffEngine) Expect(step, next *schema.Change) error {
	next.SQL().Expects = append(next.SQL().Expects, step.Append(nil))
	return nil
}

func (e cutOffEngine) Run(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error) {
	if _, isChange := p.Body.(*plan.Change); !isChange {
		return &exec.Result{}, nil
	}
	e.between()
	defer e.between()
	res, err := e.testEngine.Run(ctx, p, params)
	if err != nil {
		return nil, wire.From(wire.CodeInvalid, err)
	}
	exec.ReportDecision(ctx, e.schema.Catalog)
	return res, nil
}

// Two clients send one statement. The second succeeds at each moment of the first, which fails.
func TestFailureUndoesNothingThatAnotherStatementReported(t *testing.T) {
	for text, holds := range map[string]func(*schema.Table) bool{
		"ALTER TABLE p ALTER v SET NOT NULL": func(p *schema.Table) bool {
			v, _ := p.Column("v")
			return v.NotNull()
		},
		"ALTER TABLE p ADD COLUMN IF NOT EXISTS c uuid DEFAULT gen_random_uuid()": func(p *schema.Table) bool {
			_, exists := p.Column("c")
			return exists
		},
	} {
		for moment, overtaken := 1, true; overtaken; moment++ {
			e := newEngine(t)
			e.must("CREATE TABLE p (k int PRIMARY KEY, v int) WITH (transactional_mode = off)")
			e.lacksDraft, overtaken = true, false
			left := moment
			first := cutOffEngine{e, func() {
				if left--; left == 0 {
					overtaken = true
					e.must(text)
				}
			}}
			parsed, _ := syntax.ParseDDL(text)
			_, err := (&Statement{DDL: parsed, source: text, keyspace: "app"}).Run(t.Context(), first, &exec.Params{})
			p, _ := e.schema.Catalog.Table("app", "p")
			if err == nil || holds(p) != overtaken || !overtaken && strings.Contains(err.Error(), "in part") {
				t.Errorf("%s, moment %d: the second ran: %t, the change holds: %t, the first got %v", text, moment, overtaken, holds(p), err)
			}
		}
	}
}
