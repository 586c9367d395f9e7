package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

func (k *block) aggregate(name string, e *syntax.Expr) *eval.Expr {
	if outer := k.owner(e); outer != k {
		return outer.aggregate(name, e)
	}
	if k.clause == overRows {
		eval.FailAs(sqlstate.GroupingError,
			"aggregate function %s is not allowed in WHERE, ON, GROUP BY or another aggregate", e.Text)
	}
	defer k.enter(k.enter(overRows))
	c := k.fold(name, e)
	k.orderByNanos(c)
	of := eval.ColumnsOf(c.Args...).Or(eval.ColumnsOf(c.Filter))
	for _, o := range c.Order {
		of = of.Or(eval.ColumnsOf(o.By))
	}
	if !of.Empty() && of.And(operators.Outputs(k.node)).Empty() {
		eval.FailAs(sqlstate.FeatureNotSupported, "an aggregate in a subquery must reference a column of that subquery")
	}
	if i := slices.IndexFunc(k.group.Calls, c.Equal); i >= 0 {
		c.As = k.group.Calls[i].As
	} else {
		k.group.Calls = append(k.group.Calls, c)
	}
	return k.resultOf(c)
}

func (k *block) orders(list []syntax.Order) (out []eval.Order) {
	for _, o := range list {
		out = append(out, eval.Order{By: k.settle(k.expr(o.Expr)), Desc: o.Desc, NullsFirst: o.NullsFirst})
	}
	return out
}

// fold binds the call of an aggregate function.
func (k *block) fold(name string, e *syntax.Expr) *eval.Call {
	if keyspace, found := k.userAggregates(e); found != nil {
		return k.userFold(e, keyspace, found)
	}
	c := &eval.Call{Name: name, Args: k.exprs(e.Args), Order: k.orders(e.Order), Distinct: e.Distinct}
	if e.Filter != nil {
		c.Filter = k.as(e.Filter, boolean)
	}
	k.evaluateArgumentsOnce(c)
	ranks := strings.HasPrefix(name, "percentile") || name == "mode"
	switch k.at = e.At; {
	case ranks && e.Within && len(c.Order) == 1:
		c.Args = slices.Insert(c.Args, 0, c.Order[0].By)
	case e.Text == "median":
		c.Args = append(c.Args, constant(double, "0.5"))
	case name == "string_agg" && len(c.Args) > 0:
		k.joined(c)
	case name == "ts_change_count" && c.Order == nil:
		if len(c.Args) != 2 {
			eval.Failf("ts_change_count requires two arguments: a value and its time")
		}
		c.Args, c.Order = c.Args[:1], []eval.Order{{By: k.settle(c.Args[1])}}
	case name == "any_value" && c.Order != nil:
		eval.FailAs(sqlstate.FeatureNotSupported, "any_value does not accept ORDER BY; use min_by or max_by")
	}
	if (name == "min" || name == "max") && len(c.Args) == 1 && hasRank(c.Args[0]) {
		name, c.Args = name+"_by", append(c.Args, rankOf(c.Args[0]))
	}
	name = foldFor(k.ofFractions(name, c.Args), c.Args)
	c.Name = name
	given := slices.Clone(c.Args)
	for _, argument := range given {
		k.noteUntyped(argument)
	}
	k.widened(name, c.Args)
	var signatures [][]*types.Type
	for _, o := range eval.FoldOf(name).Overloads {
		signatures = append(signatures, o[1:])
	}
	t := eval.FoldOf(name).Overloads[k.overload(e.Text, signatures, c.Args)][0]
	if (ranks || name == "string_agg") && len(c.Args) > 1 && !c.Args[1].Fixed() {
		eval.FailAs(sqlstate.FeatureNotSupported,
			"%s requires a constant or a bind parameter instead of %s", e.Text, c.Args[1])
	}
	if ranks {
		c.Order = []eval.Order{{By: c.Args[0], Desc: c.Order != nil && c.Order[0].Desc}}
	}
	if name == "array_agg" {
		t = k.arrayAggregate(c)
	} else if name == "percentile_disc"+eval.OfFractions {
		t = types.NewArray(c.Args[0].Type.Freeze())
	} else if t == nil {
		t = c.Args[0].Type
	}
	c.As, c.Order = k.column(k.title(e), t), byRank(c.Order)
	if ofFirstValue[name] {
		c.As.Declared = given[0].Declared
	} else if name == "array_agg" {
		c.As.Enum = given[0].Enum
	}
	c.As.Collation = collationOf(given...)
	c.As.Reported = k.typeToReport(name, t, given)
	c.As.Narrow = ofFirstValue[name] && isNarrow(given[0])
	return c
}

// joined converts the arguments of string_agg. CQL and HTTP join the texts of blobs, unless the separator is a blob too.
func (b *binder) joined(c *eval.Call) {
	if len(c.Args) == 1 {
		c.Args = append(c.Args, constant(text, ","))
	}
	t := text
	if b.areBlobs(c.Args) && (b.has(dialect.PostgresTypes) || !b.loose[c.Args[1]]) {
		t = types.BlobType
	}
	c.Args[0] = b.convert(c.Args[0], t)
	if b.fits(c.Args[1], t) { // a NULL separator is an empty one
		c.Args[1] = b.function("coalesce", b.convert(c.Args[1], t), eval.Constant(t, []byte{}))
	}
	if c.Distinct && c.Order == nil { // PostgreSQL sorts to find the distinct values
		c.Order = []eval.Order{{By: c.Args[0]}}
	}
}

func (k *block) window(name string, e *syntax.Expr) *eval.Expr {
	if k.countPart(); k.clause != overWindows {
		eval.FailAs(sqlstate.WindowingError, "window functions are allowed only in the select list and ORDER BY, "+
			"and not inside another window function or aggregate")
	}
	if e.Distinct {
		eval.FailAs(sqlstate.FeatureNotSupported, "DISTINCT isn't supported with OVER")
	}
	defer k.enter(k.enter(overGroups))
	over := k.based(*e.Over)
	w := &operators.Window{Order: byRank(k.orders(over.Order)), Unit: cmp.Or(over.Unit, "range"), Start: operators.Bound{Side: -1}}
	for _, p := range over.Partition {
		w.Partition = append(w.Partition, k.settle(k.expr(p)))
	}
	if over.Unit != "" {
		w.Start = k.bound(w, over.Start)
		w.End = k.bound(w, over.End)
		w.Exclude = over.Exclude
	}
	if eval.FoldOf(name) != nil {
		if w.Call = k.fold(name, e); !k.hasGroupBy {
			k.orderByNanos(w.Call)
		}
	} else {
		w.Call = k.positional(name, e)
	}
	k.later = append(k.later, w)
	return k.resultOf(w.Call)
}

// based fills in what a window takes from a named one.
func (k *block) based(w syntax.Window) syntax.Window {
	for steps := 0; w.Base != ""; steps++ {
		base := k.windows[w.Base]
		if base == nil || steps > len(k.windows) {
			eval.FailAs(sqlstate.UndefinedObject, "window %s is not defined in the WINDOW clause", w.Base)
			break
		}
		w.Base, w.Partition, w.Order = base.Base, slices.Concat(base.Partition, w.Partition), slices.Concat(base.Order, w.Order)
		if w.Unit == "" {
			w.Unit, w.Start, w.End, w.Exclude = base.Unit, base.Start, base.End, base.Exclude
		}
	}
	return w
}

func (k *block) bound(w *operators.Window, b syntax.Bound) operators.Bound {
	if b.Offset == nil || w.Unit != "range" {
		return operators.Bound{Side: b.Side, Offset: k.rowCount(b.Offset)}
	}
	if len(w.Order) != 1 {
		eval.FailAs(sqlstate.WindowingError, "RANGE with an offset requires exactly one ORDER BY column")
	}
	key := &w.Order[0]
	if key.By.Type.Kind == types.Time { // a frame does not wrap around midnight
		key.By = k.convert(key.By, interval)
	}
	reach := k.function("+", key.By, k.expr(b.Offset))
	if (b.Side < 0) != key.Desc {
		reach = k.function("-", reach.Args...)
	}
	if key.By = k.convert(key.By, reach.Type); w.Start.Offset != nil {
		w.Start.Offset = k.convert(w.Start.Offset, reach.Type)
	}
	return operators.Bound{Side: b.Side, Offset: reach}
}

// positional binds a window function that is no aggregate.
func (k *block) positional(name string, e *syntax.Expr) *eval.Call {
	args, t := k.exprs(e.Args), bigint
	counts, ok := eval.WindowArgs[name]
	if k.at = e.At; !ok || e.Filter != nil || e.Order != nil {
		eval.FailAs(sqlstate.WrongObjectType,
			"OVER requires an aggregate, or a window function without FILTER or ORDER BY; "+
				"this call of %s is neither", name)
	}
	var declared eval.Declared
	switch takes(name, len(args), counts[0], counts[1]); name {
	case "percent_rank", "cume_dist":
		t = double
	case "ntile":
		if k.overload(name, [][]*types.Type{{bigint}}, args); k.has(dialect.PostgresTypes) {
			t = types.IntType
		}
	case "lag", "lead":
		args = append(args, []*eval.Expr{nil, eval.Integer(1), eval.Constant(args[0].Type, nil)}[len(args):]...)
		t, declared = k.common(args[0], args[2]), args[0].Declared
		k.overload(name, [][]*types.Type{{t, bigint, t}}, args)
	case "first_value", "last_value", "nth_value":
		k.noteUntyped(args[0])
		k.overload(name, [][]*types.Type{{nil}, {nil, bigint}}, args)
		t, declared = args[0].Type, args[0].Declared
	}
	as := k.column(name, t)
	as.Declared = declared
	as.Collation = collationOf(args...)
	as.Reported = k.typeToReport(name, t, args)
	return &eval.Call{Name: name, Args: args, As: as}
}
