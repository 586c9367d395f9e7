package sql

import (
	"math"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// StaleMarkWarnings returns a warning if the statement aggregates Prometheus' samples, and its result has a NaN.
func (s *Statement) StaleMarkWarnings(result []*eval.Vector) []string {
	for _, scan := range s.Scans {
		if scan.aggregated && plan.TagsOf(scan.Table) != nil && hasNaN(result) {
			return plan.StaleMarkWarning(scan.Table)
		}
	}
	return nil
}

func hasNaN(columns []*eval.Vector) bool {
	for _, v := range columns {
		for i := 0; v.Class == eval.Floats && i < len(v.Null); i++ {
			if !v.Null[i] && math.IsNaN(v.F[i]) {
				return true
			}
		}
	}
	return false
}
