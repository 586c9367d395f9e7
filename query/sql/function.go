package sql

import (
	"maps"
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/flow"
	"github.com/nodedb/nodedb/vnodes/types"
)

var synonyms = map[string]string{
	"substr": "substring", "char_length": "length", "character_length": "length", "btrim": "trim", "ceiling": "ceil", "pow": "power", "mod": "%", "ifnull": "coalesce",
	"now": "current_timestamp", "group_concat": "string_agg", "stddev": "stddev_samp", "variance": "var_samp", "every": "bool_and", "arg_min": "min_by", "arg_max": "max_by",
	"median": "percentile_cont", "quantile_cont": "percentile_cont", "quantile_disc": "percentile_disc", "approx_distinct": "approx_count_distinct",
}

// form is a function or operator that takes values of any type.
type form struct {
	least, most int // arguments
	bind        func(b *binder, name string, args []*flow.Expr) *flow.Expr
}

// forms is filled by init functions only.
var forms = map[string]form{}

const many = math.MaxInt

func define(least, most int, bind func(*binder, string, []*flow.Expr) *flow.Expr, names ...string) {
	for _, name := range names {
		forms[name] = form{least, most, bind}
	}
}

func init() {
	define(1, many, (*binder).logic, "AND", "OR", "NOT")
	define(1, many, (*binder).ofOneType, "=", "<>", "<", "<=", ">", ">=", "SAME", "IS NULL", "IN", "coalesce", "least", "greatest")
	define(3, many, (*binder).cases, "CASE", "CASE OF")
	define(2, 2, (*binder).contains, "CONTAINS", "CONTAINS KEY")
	define(1, many, (*binder).concat, "||", "concat", "concat_ws")
	define(3, 3, func(b *binder, _ string, a []*flow.Expr) *flow.Expr {
		return b.function("AND", b.function(">=", a[0], a[1]), b.function("<=", a[0], a[2]))
	}, "BETWEEN")
	define(2, 2, func(b *binder, _ string, a []*flow.Expr) *flow.Expr {
		a = b.alike(a...)
		return b.function("CASE", b.function("=", a...), flow.Constant(a[0].Type, nil), a[0])
	}, "nullif")
	define(0, 0, func(_ *binder, name string, _ []*flow.Expr) *flow.Expr {
		return flow.Cast(flow.Form(flow.OpNow, timestamp), typeNamed(name[len("current_"):]))
	}, "current_timestamp", "current_date", "current_time")
}

func functionNames() []string {
	return slices.AppendSeq(slices.AppendSeq(flow.FunctionNames(), maps.Keys(forms)), maps.Keys(synonyms))
}

// function applies a scalar function or an operator.
func (b *binder) function(name string, args ...*flow.Expr) *flow.Expr {
	args = slices.Clone(args)
	if f, ok := forms[name]; ok {
		takes(name, len(args), f.least, f.most)
		return f.bind(b, name, args)
	}
	var signatures [][]*types.Type
	for _, f := range flow.Overloads(name) {
		signatures = append(signatures, f.Args)
	}
	return flow.Overloads(name)[b.overload(name, signatures, args)].Call(args...)
}

func takes(name string, n, least, most int) {
	if n < least || n > most {
		flow.Failf("%s doesn't take %d arguments", name, n)
	}
}

func (b *binder) logic(op string, args []*flow.Expr) *flow.Expr {
	if b.overload(op, [][]*types.Type{slices.Repeat([]*types.Type{boolean}, len(args))}, args); op == "NOT" {
		return flow.Not(args[0])
	}
	return flow.Form(op, boolean, args...)
}

func (b *binder) ofOneType(op string, args []*flow.Expr) *flow.Expr {
	switch args = b.alike(args...); op {
	case "SAME":
		return flow.Same(args[0], args[1])
	case "IS NULL":
		return flow.IsNull(args[0])
	case "coalesce":
		return flow.Form(flow.OpCoalesce, args[0].Type, args...)
	case "least", "greatest":
		return flow.Extreme(op, args...)
	case "IN":
		if !slices.ContainsFunc(args[1:], func(e *flow.Expr) bool { return !e.Fixed() }) {
			return flow.Form(flow.OpIn, boolean, args...)
		}
		for i := 1; i < len(args); i++ {
			args[i] = flow.Compare("=", args[0], args[i])
		}
		return flow.Form(flow.OpOr, boolean, args[1:]...)
	}
	return flow.Compare(op, args[0], args[1])
}

func (b *binder) cases(op string, args []*flow.Expr) *flow.Expr {
	subject := args[0]
	if op == "CASE OF" {
		args = args[1:]
	}
	var results []*flow.Expr
	for i := 0; i+1 < len(args); i += 2 {
		if op == "CASE OF" {
			args[i] = b.function("=", subject, args[i])
		}
		b.overload("WHEN", [][]*types.Type{{boolean}}, args[i:i+1])
		results = append(results, args[i+1])
	}
	for i, r := range b.alike(append(results, args[len(args)-1])...) {
		args[min(2*i+1, len(args)-1)] = r
	}
	return flow.Form(flow.OpCase, args[1].Type, args...)
}

func (b *binder) contains(op string, args []*flow.Expr) *flow.Expr {
	if b.loose[args[0]] {
		args[0] = b.convert(args[0], types.NewList(b.settle(args[1]).Type.Freeze(), true))
	}
	t := args[0].Type
	part := len(t.Elems) - 1
	if op == "CONTAINS KEY" {
		part--
	}
	if !t.IsCollection() || part < 0 {
		flow.Failf("%s doesn't take %s", op, t)
	}
	if flow.ClassOf(b.common(args[1], flow.Constant(t.Elems[part], nil))) != flow.ClassOf(t.Elems[part]) {
		flow.Failf("%s holds no %s", t, args[1].Type)
	}
	return flow.Contains(op, args[0], b.convert(args[1], t.Elems[part]), part)
}

func (b *binder) concat(name string, args []*flow.Expr) *flow.Expr {
	for i, a := range args {
		args[i] = b.convert(a, text)
	}
	switch name {
	case "||":
		return flow.Overloads(name)[0].Call(args...)
	case "concat":
		args = slices.Insert(args, 0, constant(text, ""))
	}
	return flow.Concat(args...)
}
