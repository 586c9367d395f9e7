package node

import (
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

func measureConstraints(r *metrics.Registry, c *constraints.Counts) {
	r.CounterVecFunc("nodedb_constraint_violations_total", "Statements, batches and commits of this node's clients that a constraint "+
		"has refused. The kind is not_null, check, unique or foreign_key.", []string{"kind"}, func(emit metrics.Emit) {
		emit(float64(c.NotNull.Load()), "not_null")
		emit(float64(c.Check.Load()), "check")
		emit(float64(c.Unique.Load()), "unique")
		emit(float64(c.ForeignKey.Load()), "foreign_key")
	})
	r.CounterVecFunc("nodedb_cascaded_rows_total", "Rows that the actions of foreign keys have changed, also in SQL transactions that "+
		"were then rolled back. The change is delete or update.", []string{"change"}, func(emit metrics.Emit) {
		emit(float64(c.Deleted.Load()), "delete")
		emit(float64(c.Updated.Load()), "update")
	})
}
