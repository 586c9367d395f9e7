package pgcatalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// methods are PostgreSQL's index methods, with their OIDs.
var methods = map[string]int{"btree": btreeOID, "hash": 405, "gist": 783, "gin": 2742, "spgist": 4000, "brin": 3580}

// newIndex returns the relation of an index, or for nil of the primary key. It has no OID yet.
func newIndex(on *relation, x *schema.Index) *relation {
	t := on.table
	rel := &relation{name: t.KeyName(), in: on.in, kind: "i", on: on, index: x, key: t.Key()}
	if x != nil {
		rel.name, rel.key = x.Name, x.Columns(t)
	}
	if x != nil && x.Shape != nil {
		rel.shape, rel.key = *x.Shape, nil
		for _, term := range x.Shape.Terms {
			var c *schema.Column
			if term.Value.IsColumn() {
				c = t.ColumnAt(term.Value.Columns[0])
			}
			rel.key = append(rel.key, c)
		}
		return rel
	}
	if slices.Contains(rel.key, nil) { // it is on no column
		return nil
	}
	for _, c := range rel.key {
		rel.shape.Terms = append(rel.shape.Terms, schema.Term{Value: schema.ColumnExpression(c)})
	}
	return rel
}

// isUnique reports whether an index is the primary key or a unique index.
func (rel *relation) isUnique() bool { return rel.index == nil || rel.index.Unique != nil }

func (rel *relation) isPrimary() bool { return rel.index == nil || rel.shape.Primary }

func (rel *relation) method() string { return cmp.Or(rel.shape.Method, "btree") }

// indexed returns an index's columns and then those of INCLUDE. An expression is nil.
func (rel *relation) indexed() []*schema.Column {
	return slices.Concat(rel.key, rel.on.table.ColumnsAt(rel.shape.Include))
}

// term returns one of indexed as SQL.
func (rel *relation) term(i int) string {
	if c := rel.indexed()[i]; c != nil {
		return quote(c.Name)
	}
	text := rel.expression(i)
	return choose(calledFunction(text) != "", text, "("+text+")")
}

// element is term as pg_get_indexdef prints it.
func (rel *relation) element(i int, pretty bool) string {
	term := rel.term(i)
	return choose(pretty || term[0] != '(', term, "("+term+")")
}

func (rel *relation) expression(i int) string {
	return syntax.WithoutComments(rel.shape.Terms[i].Value.SQL(rel.on.table))
}

// shapeText returns what follows an index's method. Its expressions have the parentheses that PostgreSQL prints.
func (rel *relation) shapeText(pretty bool) string {
	done, rest := "(", syntax.WithoutComments(rel.shape.SQL(rel.on.table))[1:]
	for i, c := range rel.key {
		if before, after, found := strings.Cut(rest, "("+rel.expression(i)+")"); found && c == nil {
			done, rest = done+before+rel.element(i, pretty), after
		}
	}
	return done + rest
}

func (r *reader) indexDefinition(x *relation, pretty bool) string {
	method, terms := x.method(), "("+columnList(slices.DeleteFunc(slices.Clone(x.key), func(c *schema.Column) bool { return c == nil }))+")"
	switch {
	case x.index == nil:
	case x.index.Shape != nil:
		terms = x.shapeText(pretty)
	case x.index.Target != schema.IndexValue:
		terms = "(" + x.index.On() + ")"
	case x.index.IsGlobal():
		method = "global"
	}
	return fmt.Sprintf("CREATE %sINDEX %s ON %s USING %s %s", choose(x.isUnique(), "UNIQUE ", ""), quote(x.name),
		choose(pretty, r.shortName(x.on), x.on.qualified()), method, terms)
}

func (r *reader) indexRows(emit emit) {
	for x := range r.ofKind("i") {
		var class, collations, options []int64
		var expressions []string
		for i, term := range x.shape.Terms {
			of := r.attributes(x)[i].of
			class = append(class, classOf(x.method(), term.Class, of))
			collations = append(collations, int64(attribute{of: of, column: x.key[i]}.collation()))
			if options = append(options, choose[int64](term.Desc, 1, 0)|choose[int64](term.NullsFirst, 2, 0)); x.key[i] == nil {
				expressions = append(expressions, x.term(i))
			}
		}
		var where any
		if x.shape.Where != nil {
			where = "(" + syntax.WithoutComments(x.shape.Where.SQL(x.on.table)) + ")"
		}
		valid := x.index == nil || x.index.Unique == nil && !x.index.Building ||
			x.index.Unique != nil && x.index.Unique.Stage == schema.UniqueReady
		emit(x.oid, x.on.oid, len(x.indexed()), len(x.key), x.isUnique(), x.isPrimary(), x.on.numbers(x.indexed()),
			collations, class, options, valid, x.shape.NullsEqual, orNull(strings.Join(expressions, ", ")), where,
			!x.shape.Deferrable)
	}
}

func init() {
	fill("pg_index", "indexrelid indrelid indnatts indnkeyatts indisunique indisprimary indkey indcollation indclass indoption "+
		"indisvalid indnullsnotdistinct indexprs indpred indimmediate indisready=t indislive=t", (*reader).indexRows)
}
