package sql

import (
	"math"
	"slices"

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

// countsStaleMarks reports whether one of the aggregates of a scan counts Prometheus' staleness marks.
func (s *Scan) countsStaleMarks(calls []*eval.Call) bool {
	column := plan.SampleValues(s.Table)
	if column == nil {
		return false
	}
	values := s.selectorOf(column.Name)
	if values != nil && slices.ContainsFunc(s.Where, func(c *eval.Expr) bool { return mayExcludeNaN(c, values) }) {
		return false
	}
	return slices.ContainsFunc(calls, func(c *eval.Call) bool { return c.Name == "count" && !c.Distinct && c.Filter == nil })
}

// mayExcludeNaN reports whether a condition is about a column, and is no lower bound: NaN is above all numbers.
func mayExcludeNaN(c, column *eval.Expr) bool {
	switch c.Op {
	case ">", ">=":
		c = c.Args[1]
	case "<", "<=":
		c = c.Args[0]
	}
	return eval.ColumnsOf(c).Has(column.Index)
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
