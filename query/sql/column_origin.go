package sql

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Origin is the table column that a result column shows unchanged. It is zero for a computed column.
type Origin struct {
	Table  *schema.Table
	Column *schema.Column
}

// Origins returns the origin of each result column, or nil if all are computed.
func (s *Statement) Origins() []Origin {
	s.origins.Do(func() { s.origins.list = s.findOrigins() })
	return s.origins.list
}

func (s *Statement) findOrigins() []Origin {
	if s.Explain || s.Writes() {
		return nil
	}
	byIndex := map[int]Origin{}
	for _, scan := range s.Scans {
		for _, selector := range scan.Selectors {
			if c, ok := scan.Table.Column(selector.ColumnName()); ok {
				byIndex[selector.Index] = Origin{scan.Table, c}
			}
		}
	}
	if len(byIndex) == 0 {
		return nil
	}
	followProjections(s.Root, byIndex, map[operators.Node]bool{})
	origins := make([]Origin, len(s.Columns))
	for i, c := range s.Columns {
		origins[i] = byIndex[c.Index]
	}
	return origins
}

// followProjections adds the columns that are copies of those in byIndex. A column that several inputs fill has
// no origin.
func followProjections(n operators.Node, byIndex map[int]Origin, seen map[operators.Node]bool) {
	if seen[n] {
		return
	}
	seen[n] = true
	for _, input := range n.Shape().Inputs {
		followProjections(*input, byIndex, seen)
	}
	switch n := n.(type) {
	case *operators.Project:
		for i, e := range n.Exprs {
			if len(e.Args) == 2 && e.Type == eval.Bpchar && e.Args[0].Width > 0 { // see printed
				e = e.Args[0]
			}
			if e.Op == eval.OpColumn && byIndex[e.Index].Column != nil {
				byIndex[n.As[i]] = byIndex[e.Index]
			}
		}
	case *operators.Union:
		for _, index := range n.Columns.List() {
			delete(byIndex, index)
		}
	case *operators.Recursion:
		for _, c := range n.Columns {
			delete(byIndex, c.Index)
		}
	}
}
