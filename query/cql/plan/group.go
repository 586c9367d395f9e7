package plan

import (
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// groupColumn gives the key column that a term of GROUP BY is about: itself, or the one that a function is called with, which can only be the last term.
func (c *compiler) groupColumn(g cql.Expr, s *Select) (*schema.Column, error) {
	ref, ok := g.(*cql.Column)
	if !ok {
		return c.groupCall(g, s)
	}
	col, err := c.column(ref.Ident)
	switch {
	case err != nil:
		return nil, err
	case col.Kind != schema.PartitionKey && col.Kind != schema.Clustering:
		return nil, refuse(dberr.UnsupportedClause, g,
			"Group by is currently only supported on the columns of the PRIMARY KEY, got %s; it is %s",
			col.Name, keyText(s.Table))
	case s.GroupCall != nil:
		return nil, refuse(dberr.UnsupportedClause, g,
			"Functions are only supported on the last element of the GROUP BY clause")
	}
	return col, nil
}

func (c *compiler) groupCall(g cql.Expr, s *Select) (*schema.Column, error) {
	if call, ok := g.(*cql.Call); ok && isAggregate(call.Name.Name) {
		return nil, refuse(dberr.UnsupportedClause, g,
			"Aggregate functions are not supported within the GROUP BY clause, got: system.%s", call.Name.Name)
	}
	c.inRow = true
	x, err := c.expr(g, nil, "[selection]")
	c.inRow = false
	if err != nil {
		return nil, err
	}
	var columns []*schema.Column
	x.columns(&columns)
	switch {
	case x.Op == OpToken:
		columns = s.Table.PartitionKey[:1]
	case len(columns) == 0:
		return nil, refuse(dberr.UnsupportedClause, g,
			"GROUP BY functions must have one clustering column name as parameter")
	case len(columns) > 1:
		return nil, refuse(dberr.UnsupportedClause, g,
			"GROUP BY functions accept only one clustering column as parameter, got: %s",
			strings.ReplaceAll(names(columns), ", ", ","))
	}
	if columns[0].Kind != schema.Clustering {
		return nil, refuse(dberr.UnsupportedClause, g,
			"Group by functions are only supported on clustering columns, got %s", columns[0].Name)
	}
	s.GroupCall = x
	return columns[0], nil
}

// columns adds the columns that an expression looks at.
func (e *Expr) columns(list *[]*schema.Column) {
	if e.Column != nil {
		*list = append(*list, e.Column)
	}
	for _, a := range e.Args {
		a.columns(list)
	}
}

// monotonic refuses a function of GROUP BY by which the rows of a group could lie apart.
func (e *Expr) monotonic() error {
	if e.Op == OpColumn {
		return nil
	}
	var later []*schema.Column
	for _, a := range e.Args[min(1, len(e.Args)):] {
		a.columns(&later)
	}
	if e.Op != OpCall || !e.Func.Monotonic || len(later) > 0 {
		return refuse(dberr.UnsupportedClause, e.at,
			"Only monotonic functions are supported in the GROUP BY clause. Got: %s", e.Name)
	}
	return e.Args[0].monotonic()
}
