package sql

import (
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// DeclaredColumns returns, for each result column, the table column that it shows unchanged, if that was declared
// with a SQL type such as varchar(20). The others are nil.
func (s *Statement) DeclaredColumns() []*schema.Column {
	if s.Explain || s.Writes() {
		return nil
	}
	byIndex := map[int]*schema.Column{}
	for _, scan := range s.Scans {
		byName := map[string]*schema.Column{}
		for _, c := range scan.Table.Columns {
			if c.SQLType != "" {
				byName[quote(c.Name)] = c
			}
		}
		for _, selector := range scan.Selectors {
			if c := byName[selector.CQL]; c != nil {
				byIndex[selector.Index] = c
			}
		}
	}
	if len(byIndex) == 0 {
		return nil
	}
	followProjections(s.Root, byIndex, map[operators.Node]bool{})
	columns := make([]*schema.Column, len(s.Columns))
	for i, c := range s.Columns {
		columns[i] = byIndex[c.Index]
	}
	return columns
}

// followProjections adds the columns that are copies of those in byIndex.
func followProjections(n operators.Node, byIndex map[int]*schema.Column, seen map[operators.Node]bool) {
	if seen[n] {
		return
	}
	seen[n] = true
	for _, input := range n.Shape().Inputs {
		followProjections(*input, byIndex, seen)
	}
	if p, ok := n.(*operators.Project); ok {
		for i, e := range p.Exprs {
			if e.Op == operators.OpColumn && byIndex[e.Index] != nil {
				byIndex[p.As[i]] = byIndex[e.Index]
			}
		}
	}
}
