package sql

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// ValueOf returns the value that SQL gives a constant of CQL, in its column's type. It returns nil if SQL refuses the
// constant. The caller owns the slice.
func ValueOf(term plan.Term, s *plan.Schema) []byte {
	defer s.Memory.ReleaseTo(s.Memory.Used())
	e, bad := syntax.ParseExpr(term.Text)
	if bad != nil {
		return nil
	}
	var refusal error
	defer eval.Catch(&refusal)
	b := newBinder(term.Text, s, term.Table.Keyspace)
	b.follow(b.rules.Over(s.Catalog, term.Table))
	x := b.convert(b.newBlock(relation{node: &operators.One{}}, &scope{}).expr(e), ColumnType(term.Column))
	run := &eval.Run{Ctx: context.Background(), Pool: formulaMemory, Session: s.Settings, Rules: b.rules}
	defer run.Close()
	return run.Scalar(x).Value(0)
}
