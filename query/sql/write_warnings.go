package sql

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// review gives the statement the refusals and warnings that the same writes would get in CQL.
func (w *Write) review(p *plan.Plan) {
	for _, s := range []*RowStatement{w.Blind, w.Change} {
		if s != nil && s.Plan != nil {
			eval.Check(plan.CheckStreams(s.Plan.Writes()))
			p.ReviewServed(s.Plan.Writes())
		}
	}
	if w.Kind == "DELETE" && w.Scan != nil {
		w.Scan.ofDelete = true // it may find no point of a series that has rollups
	}
}

// warnOfColumnOrder warns if the query of an INSERT without a column list fits the table both by name and by position,
// with different results.
func (b *writeBinder) warnOfColumnOrder(fields []field) {
	var named []*schema.Column
	declared := b.t.Declared()
	for _, f := range fields {
		c, _ := b.t.Column(f.name)
		if !slices.Contains(declared, c) || slices.Contains(named, c) {
			return
		}
		named = append(named, c)
	}
	placed := declared[:len(named)]
	if slices.Equal(named, placed) {
		return
	}
	how, filled := "by position, not by name", placed
	if b.matchesByName() {
		isStar := func(item syntax.Item) bool { return item.Kind == syntax.Star }
		if sel := b.st.Query.Select; sel != nil && slices.ContainsFunc(sel.Items, isStar) { // the user chose no order
			return
		}
		how, filled = "by name, not by position", named
	}
	b.Cautions.Caution(fmt.Sprintf("This INSERT matches columns %s: it writes (%.200s) of its query to (%.200s) of "+
		"table %s. To choose the order, list the columns after the table's name",
		how, QuoteColumns(named), QuoteColumns(filled), b.t.Name))
}
