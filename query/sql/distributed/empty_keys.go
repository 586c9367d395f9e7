package distributed

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// refuseEmptyKeys fails at a row that the scan would leave out, and CQL would not: see sql.Scan.KeysMetIfEmpty.
func (s *scan) refuseEmptyKeys(p *plan.Plan, res *exec.Result) {
	for _, key := range s.metIfEmpty {
		at := slices.IndexFunc(p.Columns, func(c plan.ColumnSpec) bool { return c.Name == key.Name })
		for i, rest := 0, res.Rows; at >= 0 && len(rest) > 0; i++ {
			size := int(types.Int32(rest[:4]))
			if size == 0 && i%len(p.Columns) == at {
				eval.FailAs(sqlstate.FeatureNotSupported, "a row of table %s has a zero-length value in key column %s, which "+
					"is the least value in CQL, but NULL in SQL: add %[2]s IS NOT NULL for SQL's result, or write a query that "+
					"CQL answers for Cassandra's", s.node.Table.FullName(), key.Name)
			}
			rest = rest[4+max(0, size):]
		}
	}
}

// mayHaveEmptyKeys reports whether a block's rows have to be read for refuseEmptyKeys. A block has NULL for such a key.
func (s *scan) mayHaveEmptyKeys(ctx context.Context, b *block) bool {
	if s.metIfEmpty == nil {
		return false
	}
	x := s.newRun(ctx)
	defer x.Close()
	for _, key := range s.metIfEmpty {
		nulls := b.where(s, []*eval.Expr{eval.IsNull(key.Expr)})
		if nulls.Columns[key.Index] == nil { // the block has no rows
			continue
		}
		for rows := range operators.RowsOf(x, nulls, key.Columns()) {
			if rows.N > 0 {
				return true
			}
		}
	}
	return false
}
