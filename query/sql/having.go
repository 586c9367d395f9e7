package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// havingOfEachPage has a scan that is grouped by its partition key apply HAVING to the partitions that lie within a page.
// f still has to test the rest.
func havingOfEachPage(f *operators.Filter) {
	bottom, over := below(f.Input)
	final, ok := bottom.(*operators.Group)
	if !ok || final.Seed != nil || slices.ContainsFunc(f.Where, (*eval.Expr).Volatile) {
		return
	}
	s, ok := final.Input.(*Scan)
	if !ok || s.Group == nil || len(s.Group.Calls) != len(final.Calls) || !s.hasPartitionsInRuns() {
		return
	}
	var runs, merged []int
	for _, c := range s.Table.PartitionKey {
		runs = append(runs, slices.IndexFunc(s.Group.Keys, func(e *eval.Expr) bool { return s.isColumn(e, c) }))
	}
	var parts []*eval.Expr
	for i, c := range final.Calls { // merging one part gives that part
		part := s.Group.Calls[i]
		if merges[part.Name] != c.Name || c.Args[0] != part.As || eval.ClassOf(c.As.Type) == eval.Floats {
			return
		}
		merged, parts = append(merged, c.As.Index), append(parts, eval.Cast(part.As, c.As.Type))
	}
	var having []*eval.Expr
	for _, e := range over(f.Where...) {
		having = append(having, substitute(e, merged, parts))
	}
	if !slices.Contains(runs, -1) && eval.ColumnsOf(having...).In(s.Group.Shape().Makes) && fault.AggregatePushdown.Take() {
		s.Having, s.Runs = having, runs
	}
}

// hasPartitionsInRuns reports whether the rows of a partition are adjacent, however the scan reads them.
func (s *Scan) hasPartitionsInRuns() bool {
	return !s.Table.Virtual && s.Table.View == nil && len(s.Table.Indexes) == 0 && s.Table.KeyOrder == 0
}
