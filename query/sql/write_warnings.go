package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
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
	if w.Kind == "DELETE" && w.Scan != nil && w.Table.Has(schema.TraitRollups) {
		w.Scan.ofDelete = p.Catalog.Keyspaces[w.Table.Keyspace].Companion(w.Table) != nil
	}
}

// checkColumnOrder refuses an INSERT without a column list in a keyspace, if its query fits the table both by name and by
// position, with different results.
func (b *writeBinder) checkColumnOrder(fields []field) {
	if dialect.DeclaredOrder.On(b.t) {
		return
	}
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
	isStar := func(item syntax.Item) bool { return item.Kind == syntax.Star }
	if sel := b.st.Query.Select; sel != nil && slices.ContainsFunc(sel.Items, isStar) && b.matchesByName() {
		return // the user chose no order
	}
	b.at = b.st.Table.At
	eval.FailAs(sqlstate.AmbiguousColumn, "this INSERT could write its query's columns to (%.200s) by name, or to "+
		"(%.200s) by position: add one of these lists after the table's name", QuoteColumns(named), QuoteColumns(placed))
}
