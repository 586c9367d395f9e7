package sql

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// setFunction binds a call of a set-returning function. It returns nil if it does not accept the arguments.
type setFunction func(b *binder, args []*eval.Expr) *eval.Generator

var (
	// setFunctions is filled by init functions only.
	setFunctions = map[string][]setFunction{}
	// basicSetFunctions are tried after the setFunctions of the same name.
	basicSetFunctions = map[string]setFunction{"unnest": (*binder).unnestCollection, "generate_series": (*binder).series}
)

func defineSet(name string, bind setFunction) { setFunctions[name] = append(setFunctions[name], bind) }

func isSetFunction(e *syntax.Expr) bool {
	return e.Kind == syntax.Call && len(e.Path) == 0 && (setFunctions[e.Text] != nil || basicSetFunctions[e.Text] != nil)
}

func (b *binder) unnestCollection(args []*eval.Expr) *eval.Generator {
	if len(args) != 1 || args[0].Type.Kind != types.List && args[0].Type.Kind != types.Set {
		return nil
	}
	return eval.Unnest(args[0])
}

func (b *binder) series(args []*eval.Expr) *eval.Generator {
	if len(args) == 2 {
		args = append(args, b.convert(eval.Integer(1), types.IntType))
	}
	signatures := [][]*types.Type{{bigint, bigint, bigint}, {decimal, decimal, decimal}}
	isWide := func(e *eval.Expr) bool { return e.Type.Kind == types.Bigint || e.Type.Kind == types.Counter }
	if b.has(dialect.PostgresTypes) && !slices.ContainsFunc(args, isWide) { // the other ports compute in 64 bits
		signatures = slices.Insert(signatures, 0, []*types.Type{types.IntType, types.IntType, types.IntType})
	}
	if b.overload("generate_series", signatures, args); args[0].Type.Kind == types.Decimal {
		return eval.DecimalSeries(args[0], args[1], args[2])
	}
	return eval.Series(args[0], args[1], args[2])
}

// generator binds the call of a set-returning function, and gives it columns. A single one is called name.
func (k *block) generator(e *syntax.Expr, name string) *eval.Generator {
	if e.Distinct || e.Order != nil || e.Filter != nil || e.Over != nil {
		eval.FailAs("42809", "%s is not an aggregate or window function", e.Text)
	}
	args := k.exprs(positional(e).Args)
	k.at = e.At
	for _, bind := range append(slices.Clip(setFunctions[e.Text]), basicSetFunctions[e.Text]) {
		if bind == nil {
			break
		}
		g := bind(k.binder, slices.Clone(args))
		if g == nil {
			continue
		}
		for i, t := range g.Types {
			if g.Names != nil {
				name = g.Names[i]
			}
			g.As = append(g.As, k.column(name, t))
			g.As[i].Collation.Name = collationOf(args...).Name
		}
		if e.Text == "unnest" {
			g.As[0].Enum = args[0].Enum
		}
		return g
	}
	var given []*types.Type
	for _, a := range args {
		given = append(given, a.Type)
	}
	eval.FailAs("42883", "%s does not accept %s", e.Text, typeList(given))
	return nil
}

// expand binds the functions of an item of FROM, which see the tables before it.
func (b *binder) expand(left relation, f *syntax.From, s *scope) relation {
	k, n := b.newBlock(left, s), &operators.Expand{}
	made := relation{node: n}
	calls := splitUnnest(f.Calls)
	for _, call := range calls {
		name := call.Text
		if len(calls) == 1 {
			name = cmp.Or(f.Alias, name)
		}
		if records, ok := recordFunctions[call.Text]; ok && len(call.Path) == 0 && len(calls) == 1 {
			g, fields := records.rows(k, call, f)
			n.Calls, made = append(n.Calls, g), b.project(relation{n, fields})
			continue
		} else if ok && len(calls) > 1 {
			eval.FailAs("0A000", "%s is not supported beside other functions in ROWS FROM", call.Text)
		} else if f.Types != nil {
			eval.FailAs("42601", "a column definition list is only allowed for functions that return records")
		}
		var g *eval.Generator
		if isSetFunction(call) {
			g = k.generator(call, name)
		} else {
			g = eval.Once(k.settle(k.expr(call)))
			g.As = []*eval.Expr{k.column(name, g.Types[0])}
			g.As[0].Collation.Name = collationOf(g.Args...).Name
		}
		n.Calls = append(n.Calls, g)
		for _, c := range g.As {
			made.fields = append(made.fields, field{Expr: c, name: c.Name, plain: len(calls) == 1 && len(g.As) == 1 && !f.Ordinality})
		}
	}
	if f.Ordinality {
		n.Ordinal = b.column("ordinality", bigint)
		made.fields = append(made.fields, field{Expr: n.Ordinal, name: n.Ordinal.Name})
	}
	b.at, n.Input = f.At, k.node
	if _, first := k.node.(*operators.One); !first && n.Shape().Uses().Empty() && volatile(n.Shape().Exprs...) {
		n.Input = &operators.One{} // a call that does not depend on the rows is made once
		made.node = &operators.Join{Inputs: []operators.Node{k.node, made.node}}
	}
	return relation{made.node, slices.Concat(left.fields, made.named(f).fields)}
}

// splitUnnest writes unnest(a, b) as unnest(a), unnest(b).
func splitUnnest(calls []*syntax.Expr) (out []*syntax.Expr) {
	for _, call := range calls {
		if call.Text != "unnest" || len(call.Args) < 2 {
			out = append(out, call)
			continue
		}
		for _, a := range call.Args {
			one := *call
			one.Args = []*syntax.Expr{a}
			out = append(out, &one)
		}
	}
	return out
}

// repeated gives each row of n as many times as an expression says, and a column that numbers the copies from 1.
func (b *binder) repeated(n operators.Node, times *eval.Expr) (*operators.Expand, *eval.Expr) {
	one := eval.Integer(1)
	g := eval.Series(one, b.convert(times, bigint), one)
	g.As = []*eval.Expr{b.column("copy", bigint)}
	return &operators.Expand{Input: n, Calls: []*eval.Generator{g}}, g.As[0]
}

// setCall binds a set-returning function in a select list. Calls at the same depth of nesting share one Expand.
func (k *block) setCall(e *syntax.Expr) *eval.Expr {
	if k.countPart(); k.clause != overWindows && !k.allowsSets || k.guard != nil {
		eval.FailAs("0A000", "set-returning function %s is allowed only in FROM, GROUP BY and the select list, "+
			"and not inside CASE, coalesce, an aggregate or a window function", e.Text)
	}
	g := k.generator(e, e.Text)
	if k.clause == overRows {
		k.node = &operators.Expand{Input: k.node, Calls: []*eval.Generator{g}}
	} else {
		depth := len(k.expands)
		for depth > 0 && eval.ColumnsOf(g.Args...).And(k.expands[depth-1].Shape().Makes).Empty() {
			depth--
		}
		if depth == len(k.expands) {
			k.expands = append(k.expands, &operators.Expand{})
		}
		k.expands[depth].Calls = append(k.expands[depth].Calls, g)
		k.setColumns = k.setColumns.Or(eval.ColumnsOf(g.As...))
	}
	if len(g.As) == 1 {
		return g.As[0]
	}
	return eval.Record(g.Names, g.As...)
}
