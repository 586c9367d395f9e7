package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// termsOf returns the values of a unique index over the table's columns. Outside a partial index they are NULL.
func (b *writeBinder) termsOf(x *schema.Index) []*eval.Expr {
	terms, where := b.indexTerms(x)
	for i := 0; i < len(terms) && where != nil; i++ {
		terms[i] = b.function("CASE", where, terms[i], eval.Constant(terms[i].Type, nil))
	}
	return terms
}

// indexTerms returns the terms of a unique index over the table's columns, and its condition or nil.
func (b *writeBinder) indexTerms(x *schema.Index) (terms []*eval.Expr, where *eval.Expr) {
	fields := b.withGenerated(unscanned(b.target.fields))
	if !x.IsComputed() {
		for _, c := range x.Columns(b.t) {
			terms = append(terms, lookup(fields, c.Name).Expr)
		}
		return terms, nil
	}
	for i := range x.Shape.Terms {
		terms = append(terms, b.ofSchema(b.t, x.Shape.Terms[i].Value.SQL(b.t), fields))
	}
	if x.Shape.Where != nil {
		where = b.convert(b.ofSchema(b.t, x.Shape.Where.SQL(b.t), fields), boolean)
	}
	return terms, where
}

// checkConflictTarget finds the unique indexes that ON CONFLICT is about.
func (b *writeBinder) checkConflictTarget() {
	c := b.st.Conflict
	uniques := slices.DeleteFunc(b.t.Indexes.Unique(), func(x *schema.Index) bool { return x.Unique.Stage != schema.UniqueReady })
	if c.Constraint == "" && c.Terms == nil {
		checkArbiters(uniques)
		b.w.Arbiters = uniques
		return
	}
	k := b.newBlock(relation{&operators.One{}, b.withGenerated(unscanned(b.target.fields))}, b.with)
	named, given := k.exprs(c.Terms), []*eval.Expr(nil)
	if c.Where != nil {
		given = b.conjuncts(k.as(c.Where, boolean))
	}
	names := func(constraint string, terms []*eval.Expr, where *eval.Expr) bool {
		if c.Constraint != "" {
			return c.Constraint == constraint
		}
		return hasAll(named, terms) && hasAll(terms, named) && (where == nil || hasAll(given, b.conjuncts(where)))
	}
	var key []*eval.Expr
	for _, column := range b.keys() {
		key = append(key, lookup(k.scope.fields, column.Name).Expr)
	}
	isKey := names(b.t.KeyName(), key, nil) || c.Constraint == b.t.Name+schema.KeyIndexSuffix
	if b.at = c.At; isKey && b.t.PrimaryIndex() == nil {
		b.w.Arbiters = keyIndexes(b.t, uniques)
		b.w.Unique = len(b.w.Arbiters) > 0
		return
	}
	for _, x := range uniques {
		if terms, where := b.indexTerms(x); names(x.Name, terms, where) {
			b.w.Arbiters, b.w.Unique = []*schema.Index{x}, true
			checkArbiters(b.w.Arbiters)
			return
		}
	}
	if b.at = c.At; c.Constraint != "" {
		eval.FailAs("42704", "constraint %s for table %s does not exist; its primary key is %s", c.Constraint, b.t.Name, b.t.KeyName())
	}
	const unmatched = "there is no unique constraint matching the ON CONFLICT specification"
	if b.t.HiddenKey() != nil {
		eval.FailAs("42P10", unmatched+"; table %s has no primary key", b.t.FullName())
	}
	eval.FailAs("42P10", unmatched+"; the primary key is (%s)", QuoteColumns(b.keys()))
}

// checkArbiters refuses the indexes in which several rows may have the inserted values.
func checkArbiters(indexes []*schema.Index) {
	if slices.ContainsFunc(indexes, (*schema.Index).IsDeferrable) {
		eval.FailAs(sqlstate.NotInPrerequisiteState, "ON CONFLICT does not support deferrable unique constraints as arbiters")
	}
}

func hasAll(list, wanted []*eval.Expr) bool {
	return !slices.ContainsFunc(wanted, func(e *eval.Expr) bool { return !slices.ContainsFunc(list, e.Equal) })
}
