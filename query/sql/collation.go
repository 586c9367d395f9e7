package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/collation"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A column or COLLATE gives a text its collation, and functions of texts pass it on. As with enums, whatever orders
// such a text goes by rankOf, so operators and storage know nothing of collations.

// These stand in for the name of a collation where a value cannot be ordered.
const (
	conflicting = "(conflicting)" // it is made of columns with different collations
	ofSomeField = "(of a field)"  // it is, or comes from, a row value with a collated field
)

// collatedBytes is the memory that collating takes for each byte of a text.
const collatedBytes = 64

// collate binds COLLATE.
func collate(k *block, e *syntax.Expr) *eval.Expr {
	x, name := k.expr(e.Args[0]), e.Args[1].Text
	if collation.IsByCodePoint(name) {
		name = ""
	} else if collation.Named(name) == nil {
		eval.FailAs(sqlstate.UndefinedObject, "collation %q does not exist; pg_collation lists those that do", name)
	}
	if !k.loose[x] && !x.Type.IsText() && len(x.Type.Elems) == 0 || name != "" && (x.Enum != nil || !holdsText(x.Type)) {
		eval.FailAs(sqlstate.DatatypeMismatch, "collations are not supported by type %s", x.Type)
	}
	declared := x.Declared
	declared.Collation = eval.Collation{Name: name, Explicit: true}
	switch {
	case name != "" || collationOf(x).Name != "": // the result must not be Equal to x, which has another order
		x = mapTexts("collate "+e.Args[1].Text, k.settle(x), text, func(s string) string { return s })
	case e.Args[0].Kind != syntax.String && e.Args[0].Kind != syntax.Null: // other places may share x
		x = eval.Form(eval.OpCast, x.Type, k.settle(x))
	}
	x.Declared = declared
	return x
}

// collatedLike gives a value that is meant for a column the collation of that column.
func collatedLike(value, column *eval.Expr) *eval.Expr {
	if name := column.Collation.Name; collationOf(value).Name != name {
		value = mapTexts("collate "+name, value, text, func(s string) string { return s })
		value.Collation = eval.Collation{Name: name, Explicit: name == ""}
	}
	return value
}

func holdsText(t *types.Type) bool {
	return t.IsText() && !t.Equal(eval.JSONText) || slices.ContainsFunc(t.Elems, holdsText)
}

// collationOf returns the collation of an operation on some values.
func collationOf(list ...*eval.Expr) (common eval.Collation) {
	for _, e := range list {
		if !holdsText(e.Type) || e.Enum != nil {
			continue
		}
		own := e.Collation
		if own == (eval.Collation{}) {
			own = collationOf(e.Args...)
		}
		if own.Name != "" && eval.HasFields(e.Type) {
			own = eval.Collation{Name: ofSomeField}
		}
		switch {
		case own.Explicit && common.Explicit && own != common:
			eval.FailAs("42P21", "collation mismatch between explicit collations")
		case own == common, own == eval.Collation{}, common.Explicit:
		case own.Explicit, common.Name == "":
			common = own
		default:
			common.Name = conflicting
		}
	}
	return common
}

// CollationOf returns the name of the collation of a result's column, or "" if it has none or an indeterminate one.
func (s *Statement) CollationOf(column int) string {
	if name := collationOf(s.Columns[column]).Name; collation.Exists(name) {
		return name
	}
	return ""
}

// hasRank reports whether a value has another order than its type.
func hasRank(e *eval.Expr) bool { return e.Enum != nil || collationOf(e).Name != "" }

func rulesOf(name string) *collation.Collation {
	switch name {
	case conflicting:
		eval.FailAs("42P22", "could not determine which collation to use: add a COLLATE clause")
	case ofSomeField:
		eval.FailAs(sqlstate.FeatureNotSupported, "a row value does not keep the collations of its fields: "+
			"use the columns themselves, or add a COLLATE clause")
	}
	return collation.Named(name)
}

// sortKey returns the bytes by which a collation orders a text, or an array of those.
func sortKey(e *eval.Expr, name string) *eval.Expr {
	return mapTexts("sort key in "+name, e, types.BlobType, rulesOf(name).Key)
}

// mapTexts applies a function to a text or blob, or to each element of an array of them. t is the type of f's results.
func mapTexts(op string, e *eval.Expr, t *types.Type, f func(string) string) *eval.Expr {
	result := t
	if e.Type.Kind == types.List && len(e.Type.Elems[0].Elems) == 0 {
		result = types.NewArray(t)
	} else if len(e.Type.Elems) > 0 {
		eval.FailAs(sqlstate.FeatureNotSupported, "collations are not supported by type %s", e.Type)
	}
	return eval.RowFunction(op, result, 1, func(x *eval.Run, args []*eval.Vector, i int) any {
		memory := eval.Account{Run: x}
		defer memory.Free()
		if memory.Grow(collatedBytes * len(args[0].S[i])); result == t {
			return f(args[0].S[i])
		}
		elements := args[0].ElementsAt(i)
		out := eval.NewVector(t, len(elements.Null))
		for j, s := range elements.S {
			out.S[j], out.Null[j] = f(s), elements.Null[j]
		}
		return eval.ArrayOf(out)
	}, e)
}

var (
	ordering     = wordSet("< <= > >= least greatest")
	caseMappings = map[string]func(*collation.Collation, string) string{
		"lower": (*collation.Collation).Lower, "upper": (*collation.Collation).Upper, "initcap": (*collation.Collation).Title,
	}
)

// overCollated binds the functions that depend on the collation of their arguments, and returns nil for all else.
func (b *binder) overCollated(name string, args []*eval.Expr) *eval.Expr {
	mapping := caseMappings[name]
	if !ordering[name] && name != "ilike" && (mapping == nil || len(args) != 1) {
		return nil
	}
	by := collationOf(args...)
	if by.Name == "" || !ordering[name] && slices.ContainsFunc(args, func(e *eval.Expr) bool { return !e.Type.IsText() }) {
		return nil
	}
	rules := rulesOf(by.Name)
	switch {
	case mapping != nil:
		return mapTexts(name+" in "+by.Name, args[0], text, func(s string) string { return mapping(rules, s) })
	case name == "ilike":
		for i, e := range args {
			args[i] = mapTexts("lower in "+by.Name, b.settle(e), text, rules.Lower)
			args[i].Width = e.Width
		}
		return b.function("like", args...)
	}
	for i, e := range b.operands(args...) {
		args[i] = sortKey(e, by.Name)
	}
	result := b.function(name, args...)
	if choosing[name] {
		result = mapTexts("text of sort key", result, text, collation.TextOf)
		result.Collation = by
	}
	return result
}
