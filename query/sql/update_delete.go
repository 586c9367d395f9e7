package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// change binds an UPDATE or DELETE that finds its rows by a query.
func (b *writeBinder) change() {
	b.read()
	r := b.target
	if b.st.From != nil {
		other := b.from(b.st.From, b.with)
		r = relation{&operators.Join{Inputs: []operators.Node{r.node, other.node}}, slices.Concat(r.fields, other.fields)}
	}
	b.target.fields = r.fields // RETURNING sees the other tables too
	k := b.newBlock(r, b.with)
	if b.conditions(k); b.deleteBySeries(k) {
		return
	}
	var keys []*eval.Expr
	for _, c := range b.keys() {
		keys = append(keys, b.current(c))
	}
	b.w.Key = b.keyed(RowStatement{}, b.keys(), keys)
	if b.w.Change = b.w.Key; b.st.Kind == "UPDATE" {
		b.assign(k, keys)
	}
	if b.input = k.node; b.st.From != nil { // a row may have several partners
		b.w.Distinct = len(keys)
	}
	if len(b.t.Statics) > 0 {
		b.statics(keys)
	}
	if b.w.Distinct > 0 {
		sorted := &operators.Sort{Input: b.input}
		for _, key := range keys[:b.w.Distinct] {
			sorted.Order = append(sorted.Order, eval.Order{By: key})
		}
		b.input = sorted
	}
}

// conjunctsOf splits a WHERE clause, which may be nil, at its ANDs.
func conjunctsOf(e *syntax.Expr) (all []*syntax.Expr) {
	if e == nil {
		return nil
	}
	if e.Kind != syntax.Call || e.Text != "AND" {
		return []*syntax.Expr{e}
	}
	for _, a := range e.Args {
		all = append(all, conjunctsOf(a)...)
	}
	return all
}

// conditions binds WHERE, and notes the conditions that a concurrent write to the row could make false.
func (b *writeBinder) conditions(k *block) {
	var mutable eval.Set
	for i, c := range b.t.Columns {
		if c.Kind >= schema.Static {
			mutable = mutable.Or(eval.ColumnsOf(b.w.Current[i]))
		}
	}
	for _, e := range conjunctsOf(b.st.Where) {
		k.where(e)
		f, ok := k.node.(*operators.Filter)
		for i := 0; ok && i < len(f.Where); i++ {
			b.check()
			c, list := f.Where[i], &b.w.Where
			if c.Volatile() {
				list = &b.w.Recheck
			}
			if !eval.ColumnsOf(c).And(mutable).Empty() && !slices.Contains(*list, c) {
				*list = append(*list, c)
			}
		}
	}
}

// derived returns the places in Current of the columns that the input passes to a subquery or a CQL selector.
func (b *writeBinder) derived() (places []int) {
	var columns eval.Set
	var walk func(operators.Node)
	walk = func(n operators.Node) {
		switch n.(type) {
		case *operators.Filter, *operators.Sort:
		default:
			columns = columns.Or(n.Shape().Uses())
		}
		for _, in := range n.Shape().Inputs {
			walk(*in)
		}
	}
	walk(b.input)
	for i, c := range b.t.Columns {
		isColumn := func(e cql.Expr) bool { return Selector{CQL: e}.ColumnName() == c.Name }
		selected := func(s Selector) bool { return s.Computed && hasPart(s.CQL, isColumn) }
		if columns.Has(b.w.Current[i].Index) || slices.ContainsFunc(b.scan.Selectors, selected) {
			places = append(places, i)
		}
	}
	return places
}

// reads reports whether the statement, without RETURNING, reads a column.
func (b *writeBinder) reads(c *schema.Column, exprs eval.Set) bool {
	i := slices.Index(b.t.Columns, c)
	return exprs.Or(usedIn(b.input)).Has(b.w.Current[i].Index) || slices.Contains(b.derived(), i)
}

// statics adapts an UPDATE or DELETE to static columns, which all rows of a partition share.
func (b *writeBinder) statics(keys []*eval.Expr) {
	b.w.Partition = b.keyed(RowStatement{}, b.t.PartitionKey, keys)
	if b.st.Kind == "DELETE" {
		b.w.Statics = b.keyed(RowStatement{}, b.t.PartitionKey, keys, build.Names(b.t.Statics)...)
		b.w.Sweep = !slices.ContainsFunc(slices.Concat(b.t.Clustering, b.t.Regulars), func(c *schema.Column) bool { return b.reads(c, nil) })
		return
	}
	set := b.w.Change
	if set.Plan != nil && !slices.Contains(set.Columns, b.t.Clustering[0]) { // it sets only static columns
		b.w.Statics, b.w.Distinct = set, len(b.t.PartitionKey)
		return
	}
	for _, c := range b.t.Statics {
		if slices.Contains(set.Columns, c) && b.reads(c, eval.ColumnsOf(set.Values...)) {
			eval.FailAs("0A000", "an UPDATE that reads and sets static column %s cannot also set regular columns; "+
				"use two statements", c.Name)
		}
	}
}
