package sql

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

func (k *block) subquery(e *syntax.Expr) *eval.Expr {
	switch {
	case e.Text == operators.Single:
		return k.scalar(e, false)
	case e.Text == "array":
		return k.arrayOfQuery(e)
	case e.Text != operators.Exists && e.Args[0].IsRow():
		return k.rowSubquery(e, false)
	}
	k.countPart()
	left, r := k.exprs(e.Args), k.query(e.Query, k.scope)
	a := &operators.Apply{Sub: r.node, Test: e.Text}
	if k.at = e.At; a.Test != operators.Exists {
		both := k.comparable(left[0], r.only())
		a.Left, a.Value = both[0], both[1]
		if of := cmp.Or(left[0].Enum, r.only().Enum); of != nil && a.Test != "=" && a.Test != "<>" {
			a.Left, a.Value = rankOf(withEnum(a.Left, of)), rankOf(withEnum(a.Value, of))
		} else if by := collationOf(left[0], r.only()); by.Name != "" && ordering[a.Test] {
			a.Left, a.Value = sortKey(a.Left, by.Name), sortKey(a.Value, by.Name)
		}
	}
	return k.ask(a, boolean)
}

// only gives the column of a subquery that must have one.
func (r relation) only() *eval.Expr {
	if len(r.fields) != 1 {
		eval.FailAs("42601", "the subquery must return exactly one column, but returns %d", len(r.fields))
	}
	return r.fields[0].Expr
}

// scalar binds a subquery that gives one value, or with asRow one record.
func (k *block) scalar(e *syntax.Expr, asRow bool) *eval.Expr {
	k.countPart()
	r := k.query(e.Query, k.scope)
	a := &operators.Apply{Sub: r.node, Test: operators.Single}
	if k.at = e.At; asRow && (len(r.fields) > 1 || !eval.HasFields(r.only().Type)) {
		a.Value = eval.Record(nil, r.exprs()...)
	} else {
		a.Value = r.only()
	}
	return k.ask(a, a.Value.Type)
}

// arrayOfQuery binds ARRAY(query).
func (k *block) arrayOfQuery(e *syntax.Expr) *eval.Expr {
	k.countPart()
	r := k.query(e.Query, k.scope)
	k.at = e.At
	r.fields = []field{{Expr: r.only(), name: "element"}}
	element := &syntax.Expr{Kind: syntax.Name, At: e.At, End: e.End, Path: []string{"element"}}
	all := &syntax.Expr{Kind: syntax.Call, At: e.At, End: e.End, Text: "array_agg", Args: []*syntax.Expr{element}}
	r = k.selection(&syntax.Query{}, &syntax.Select{Items: []syntax.Item{{Expr: all, Alias: "array"}}}, r, k.scope)
	array := k.ask(&operators.Apply{Sub: r.node, Test: operators.Single, Value: r.only()}, r.only().Type)
	return withEnum(eval.Form(eval.OpCoalesce, array.Type, array, eval.Constant(array.Type, types.AppendInt32(nil, 0))), array.Enum)
}

// ask adds a subquery to the block, and gives the column of its answers.
func (k *block) ask(a *operators.Apply, t *types.Type) *eval.Expr {
	if a.As = k.column("subquery", t); a.Test == operators.Single {
		a.As.Reported, a.As.Declared = a.Value.Reported, a.Value.Declared
		a.As.Collation = eval.Collation{Name: collationOf(a.Value).Name}
	}
	if g := k.guard; g != nil && g.clause == k.clause && g.holds != nil && !g.holds.Volatile() && !k.unguarded {
		a.When = g.holds
	}
	if k.add(k.apply(a)); k.defersErrors {
		return k.deferErrors(a)
	}
	return a.As
}

// deferErrors returns the answer of a subquery as an expression that fails in the subquery's place.
func (k *block) deferErrors(a *operators.Apply) *eval.Expr {
	failure := k.column("error", text)
	a.Deferral = &operators.Deferral{As: failure, Encode: func(err error) []byte {
		if !isAboutValues(err) {
			eval.Fail(err)
		}
		return []byte(sqlstate.Of(err) + " " + err.Error())
	}}
	raise := eval.RowFunction("raise", a.As.Type, 1, func(_ *eval.Run, args []*eval.Vector, i int) any {
		state, message, _ := strings.Cut(args[0].S[i], " ")
		eval.FailAs(state, "%s", message)
		return nil
	}, failure)
	answer := eval.Form(eval.OpCase, a.As.Type, eval.IsNull(failure), a.As, raise)
	answer.Reported, answer.Declared = a.As.Reported, a.As.Declared
	return answer
}

// add puts a step on top of the rows, or of the groups, whichever the clause is about.
func (k *block) add(n operators.Node) {
	if !n.Shape().Uses().And(k.setColumns).Empty() {
		eval.FailAs("0A000", "a set-returning function cannot be compared with a subquery; move it to FROM")
	}
	if k.clause == overRows {
		*n.Shape().Inputs[0], k.node = k.node, n
	} else {
		k.later = append(k.later, n)
	}
}

// guard says for which rows the part of a conditional expression that is being bound is evaluated. Its subqueries must
// not run for the others, where they might fail.
type guard struct {
	holds  *eval.Expr // nil: for all
	clause clause
}

// hasSteps reports whether an expression has a subquery or a set-returning function.
func hasSteps(e *syntax.Expr) bool {
	return e.Kind == syntax.Subquery || isSetFunction(e) || slices.ContainsFunc(e.Args, hasSteps)
}

// needsGuard reports whether a subquery may fail or have side effects, and so must not run once AND or OR is decided.
func needsGuard(e *syntax.Expr) bool {
	if e.Kind == syntax.Subquery && (e.Text == operators.Single || e.Query.Locks != nil) {
		return true
	}
	if e.Kind == syntax.Subquery && e.Query.Select != nil && e.Query.Select.Where != nil &&
		e.Query.Select.Where.Has(func(e *syntax.Expr) bool { return e.Kind == syntax.Call && eval.HasEffects(e.Text) }) {
		return true
	}
	return slices.ContainsFunc(e.Args, needsGuard)
}

// conditional binds CASE, coalesce, AND and OR if they have subqueries, and returns nil otherwise. In the ON of an outer
// join, AND and OR guard nothing: that would make a subquery of one side depend on the other.
func (k *block) conditional(e *syntax.Expr) *eval.Expr {
	isLogic := (e.Text == "AND" || e.Text == "OR") && !k.inOuterJoin && needsGuard(e)
	if !isLogic && (e.Text != "CASE" && e.Text != "CASE OF" && e.Text != "coalesce" || !hasSteps(e)) {
		return nil
	}
	around := k.guard
	defer func() { k.guard = around }()
	var open []*eval.Expr // all are true in the rows that no branch has taken yet
	if around != nil && around.clause == k.clause && around.holds != nil {
		open = append(open, around.holds)
	}
	var args []*eval.Expr
	bind := func(conditions ...*eval.Expr) {
		if k.guard = (&guard{clause: k.clause}); len(conditions) > 0 && hasSteps(e.Args[len(args)]) {
			k.guard.holds = k.function("AND", conditions...)
		}
		args = append(args, k.expr(e.Args[len(args)]))
	}
	bindTest := func() *eval.Expr {
		if bind(open...); slices.ContainsFunc(e.Args[len(args):], hasSteps) {
			args[len(args)-1] = k.evaluatedOnce(args[len(args)-1], open)
		}
		return args[len(args)-1]
	}
	if e.Text == "CASE OF" {
		bindTest()
	}
	for len(args) < len(e.Args)-1 {
		x := bindTest()
		switch e.Text {
		case "coalesce":
			open = append(open, eval.IsNull(x))
			continue
		case "AND", "OR":
			decided := k.function("SAME", k.function("AND", x), constant(boolean, strconv.FormatBool(e.Text == "OR")))
			open = append(open, eval.Not(decided))
			continue
		case "CASE OF":
			x = k.function("=", args[0], x)
		}
		taken := k.function("SAME", k.function("AND", x), constant(boolean, "true"))
		bind(append(slices.Clip(open), taken)...)
		open = append(open, eval.Not(taken))
	}
	bind(open...)
	k.at = e.At
	return k.function(e.Text, args...)
}

// owner gives the block whose rows an aggregate folds: the innermost one that has a column among its arguments, or in
// their subqueries.
func (k *block) owner(e *syntax.Expr) *block {
	outer := k.scope.outer
	for outer != nil && len(outer.fields) == 0 {
		outer = outer.outer
	}
	if outer == nil {
		return k
	}
	reads := k.readBy(e)
	for s := k.scope; s != nil; s = s.outer {
		has := eval.ColumnsOf(relation{fields: s.fields}.exprs()...)
		if s.block != nil {
			has = has.Or(operators.Outputs(s.block.node))
		}
		if !has.And(reads).Empty() {
			return cmp.Or(s.block, k)
		}
	}
	return k
}

// readBy returns the columns that the arguments of an aggregate read. It binds them in a copy of the block, and
// discards the result.
func (k *block) readBy(e *syntax.Expr) eval.Set {
	defer func(parts, scans int) { k.parts, k.Scans = parts, k.Scans[:scans] }(k.parts, len(k.Scans))
	trial := *k
	trial.node, trial.clause, trial.guard = &operators.One{}, overRows, nil
	args := trial.exprs(e.Args)
	for _, o := range e.Order {
		args = append(args, trial.expr(o.Expr))
	}
	if e.Filter != nil {
		args = append(args, trial.expr(e.Filter))
	}
	return eval.ColumnsOf(args...).Or(free(trial.node))
}
