package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

func (k *block) exprs(list []*syntax.Expr) (out []*eval.Expr) {
	for _, e := range list {
		out = append(out, k.expr(e))
	}
	return out
}

// as binds an expression that has to be of a type.
func (k *block) as(e *syntax.Expr, t *types.Type) *eval.Expr {
	x := k.expr(e)
	if k.at = e.At; !k.fits(x, t) {
		eval.FailAs(sqlstate.DatatypeMismatch, "%s is of type %s, but %s is required", x, x.Type, t)
	}
	return k.convert(x, t)
}

func (k *block) expr(e *syntax.Expr) *eval.Expr {
	k.charge(exprBytes + len(k.columns)/8)
	if len(k.groupedParts) > 0 && (e.Kind == syntax.Subquery || isSetFunction(e)) && k.groupedParts[k.textOf(e)] != nil {
		return k.groupedParts[k.textOf(e)]
	}
	switch k.at = e.At; e.Kind {
	case syntax.Name:
		return k.name(e)
	case syntax.Star:
		return k.wholeRow(k.star(e))
	case syntax.Number:
		return k.number(e.Text)
	case syntax.String, syntax.Null:
		x := constant(text, e.Text)
		if x.Value.Null[0], k.loose[x] = e.Kind == syntax.Null, true; k.literals != nil && len(k.within) == 0 {
			at, end := syntax.StringIn(k.source, e)
			k.literals[x] = &Literal{At: at, End: end}
		}
		k.labels.noteString(k.binder, e, x)
		return x
	case syntax.Marker:
		return k.markers[e.Index]
	case syntax.Cast:
		x := declared(k.cast(e, k.exprs(e.Args)))
		k.noteElements(e.Args[0], x.Type)
		return x
	case syntax.Subquery:
		return k.subquery(e)
	}
	return k.call(e)
}

func (k *block) name(e *syntax.Expr) *eval.Expr {
	if f, members := k.find(e); len(members) > 0 && f.scan != nil {
		return k.selector(e)
	} else if f != nil {
		x := f.Expr
		for _, name := range members {
			x = k.member(x, name)
		}
		return x
	}
	name := strings.Join(e.Path, ".")
	if all := k.aliases; len(e.Path) == 1 {
		if i := slices.IndexFunc(all, func(item syntax.Item) bool { return item.Alias == name }); i >= 0 {
			defer func() { k.aliases = all }()
			k.aliases = nil
			k.countPart()
			k.noteUse(e, "alias", "("+k.textOf(all[i].Expr)+")")
			return k.expr(all[i].Expr)
		}
	}
	for s := k.scope; s != nil; s = s.outer {
		if f := byPostgresName(s.fields, e.Path); f != nil {
			return f.Expr
		}
	}
	if fields := k.scope.table(e.Path); fields != nil {
		return k.wholeRow(fields)
	}
	if !slices.Contains(bareFunctions, name) {
		k.scope.unknown(e.Path)
	}
	return k.call(&syntax.Expr{Kind: syntax.Call, At: e.At, End: e.End, Text: name})
}

func (k *block) cast(e *syntax.Expr, args []*eval.Expr) *eval.Expr {
	from := args[0].Type
	x := k.castByName(e, args)
	k.conversions.note(from, x.Type)
	return x
}

func (k *block) castByName(e *syntax.Expr, args []*eval.Expr) *eval.Expr {
	k.at = e.At
	if x := k.enumCast(e, args[0]); x != nil {
		return x
	}
	if args[0].Enum != nil { // as a text, it has another order
		args[0] = withEnum(args[0], nil)
	} else if args[0].Width > 0 { // as a text, it has no padding
		args[0] = eval.Form(eval.OpCast, text, args[0])
	} else if args[0].Matching > 0 { // as a computed value, it compares as in PostgreSQL
		args[0] = eval.Form(eval.OpCast, args[0].Type, args[0])
	}
	if x := k.timeCast(e, args); x != nil {
		return x
	}
	if x := k.scalarCast(e, args); x != nil {
		return x
	}
	return k.convert(args[0], typeNamed(e.Text))
}

func (k *block) call(e *syntax.Expr) *eval.Expr {
	e = positional(e)
	if x := k.overridden(e); x != nil {
		return x
	}
	if x := k.construct(e); x != nil {
		return x
	}
	name := CanonicalName(e.Text)
	_, isForm := forms[name]
	_, isWindow := eval.WindowArgs[name]
	switch {
	case k.isUserAggregate(e): // with its keyspace, it may have the name of a built-in function
		return k.userAggregate(e)
	case e.Over != nil:
		return k.window(name, e)
	case isWindow:
		eval.FailAs(sqlstate.WrongObjectType, "window function %s requires an OVER clause", name)
	case eval.FoldOf(name) != nil && len(e.Path) == 0:
		return k.aggregate(name, e)
	case e.Distinct || e.Order != nil || e.Filter != nil:
		eval.FailAs(sqlstate.WrongObjectType,
			"%s is not an aggregate function, so DISTINCT, ORDER BY and FILTER are not allowed", name)
	case len(e.Path) > 0 || !isForm && eval.Overloads(name) == nil:
		return k.selector(e)
	}
	args := k.exprs(e.Args)
	k.at = e.At
	k.checkConstants(e)
	return k.function(name, args...)
}
