package sql

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

var synonyms = map[string]string{
	"char_length": "length", "character_length": "length", "btrim": "trim", "ceiling": "ceil", "pow": "power",
	"uuid_generate_v4": "gen_random_uuid",
	"mod":              "%", "ifnull": "coalesce", "now": "current_timestamp", "group_concat": "string_agg",
	"stddev": "stddev_samp", "variance": "var_samp", "every": "bool_and", "arg_min": "min_by", "arg_max": "max_by",
	"median": "percentile_cont", "quantile_cont": "percentile_cont", "quantile_disc": "percentile_disc",
	"approx_distinct": "approx_count_distinct", "first": "min_by", "last": "max_by",
}

// form is a function or operator that takes values of any type.
type form struct {
	least, most int // arguments
	bind        func(b *binder, name string, args []*eval.Expr) *eval.Expr
}

// forms is filled by init functions only.
var forms = map[string]form{}

const many = math.MaxInt

func define(least, most int, bind func(*binder, string, []*eval.Expr) *eval.Expr, names ...string) {
	for _, name := range names {
		forms[name] = form{least, most, bind}
	}
}

func init() {
	define(1, many, (*binder).logic, "AND", "OR", "NOT")
	define(2, 2, (*binder).ofOneType, "=", "<>", "<", "<=", ">", ">=", "SAME")
	define(1, many, (*binder).ofOneType, "IS NULL", "IN", "coalesce", "least", "greatest")
	define(3, many, (*binder).cases, "CASE", "CASE OF")
	define(2, 2, (*binder).contains, "CONTAINS", "CONTAINS KEY")
	define(2, many, (*binder).concat, "||")
	define(1, many, (*binder).concat, "concat", "concat_ws")
	define(3, 3, func(b *binder, _ string, a []*eval.Expr) *eval.Expr {
		return b.function("AND", b.function(">=", a[0], a[1]), b.function("<=", a[0], a[2]))
	}, "BETWEEN")
	define(2, 2, func(b *binder, _ string, a []*eval.Expr) *eval.Expr {
		first := b.alike(a...)[0]
		if b.has(dialect.PostgresTypes) && eval.Widens(first.Type, bigint) && !b.loose[a[0]] { // integers are compared as they are
			first = a[0]
		}
		return b.function("CASE", b.function("=", a...), eval.Constant(first.Type, nil), first)
	}, "nullif")
}

// CanonicalName returns the function that a synonym stands for, or the name itself.
func CanonicalName(name string) string { return cmp.Or(synonyms[name], name) }

// RegisteredNames lists the functions, operators and synonyms that the binder resolves, in no order.
func RegisteredNames() []string {
	names := slices.AppendSeq(slices.AppendSeq(eval.FunctionNames(), maps.Keys(forms)), maps.Keys(synonyms))
	return append(slices.AppendSeq(names, maps.Keys(setFunctions)), "grouping", gapfillName, "locf", "interpolate")
}

// function applies a scalar function or an operator.
func (b *binder) function(name string, args ...*eval.Expr) *eval.Expr {
	for _, a := range args {
		b.charge(termBytes * a.Terms())
	}
	if (name == "CASE OF" || name == "nullif") && len(args) > 0 && args[0].Volatile() { // they use it more than once
		value := b.columnFor("value", args[0].Type, args[0])
		return eval.Let(value, args[0], b.reported(name, slices.Concat([]*eval.Expr{value}, args[1:])))
	}
	return b.reported(name, args)
}

// resolve chooses the form or overload of a name. It changes args.
func (b *binder) resolve(name string, args []*eval.Expr) *eval.Expr {
	if x := b.overMatched(name, args); x != nil {
		return x
	}
	if x := b.overNested(name, args); x != nil {
		return x
	}
	if x := b.timeCall(name, args); x != nil {
		return x
	}
	if (name == "like" || name == "ilike") && len(args) > 0 && args[0].Width > 0 && b.has(dialect.PaddedCharacters) { // the padding counts
		args[0] = b.function("rpad", args[0], b.convert(eval.Integer(int64(args[0].Width)), types.IntType))
	}
	if f, ok := forms[name]; ok {
		takes(name, len(args), f.least, f.most)
		return f.bind(b, name, args)
	}
	b.Effects = b.Effects || eval.HasEffects(name)
	var signatures [][]*types.Type
	for _, f := range eval.Overloads(name) {
		signatures = append(signatures, f.Args)
	}
	return eval.Overloads(name)[b.overload(name, signatures, args)].Call(args...)
}

func takes(name string, n, least, most int) {
	if n < least || n > most {
		eval.FailAs(sqlstate.UndefinedFunction, "%s does not accept %d arguments", name, n)
	}
}

func (b *binder) logic(op string, args []*eval.Expr) *eval.Expr {
	if b.overload(op, [][]*types.Type{slices.Repeat([]*types.Type{boolean}, len(args))}, args); op == "NOT" {
		return eval.Not(args[0])
	}
	return eval.Form(op, boolean, args...)
}

func (b *binder) ofOneType(op string, args []*eval.Expr) *eval.Expr {
	convert := b.operands
	if choosing[op] || op == "IN" && len(args) > 2 && args[0].Type.Kind == types.Float { // a list takes its own common type
		convert = b.alike
	}
	switch args = convert(args...); op {
	case "SAME":
		return eval.Same(args[0], args[1])
	case "IS NULL":
		return eval.IsNull(args[0])
	case "coalesce":
		return eval.Form(eval.OpCoalesce, args[0].Type, args...)
	case "least", "greatest":
		return eval.Extreme(op, args...)
	case "IN":
		if !slices.ContainsFunc(args[1:], func(e *eval.Expr) bool { return !e.Fixed() }) {
			return eval.Form(eval.OpIn, boolean, withoutWidening(args)...)
		}
		for i := 1; i < len(args); i++ {
			args[i] = eval.Compare("=", args[0], args[i])
		}
		return eval.Form(eval.OpOr, boolean, args[1:]...)
	}
	return eval.Compare(op, args[0], args[1])
}

// withoutWidening converts the integer literals of a long list at once, since their casts would count as terms.
func withoutWidening(list []*eval.Expr) []*eval.Expr {
	if len(list) < eval.MaxTerms/8 {
		return list
	}
	for i, e := range list {
		if e.Op != eval.OpCast || !eval.IsNumber(e.Type) || eval.IsTime(e.Type) {
			continue
		}
		if from := e.Args[0]; from.Op == eval.OpValue && !from.Value.Null[0] && isWhole(from.Type) && eval.Widens(from.Type, e.Type) {
			list[i] = constant(e.Type, from.Value.Text(0))
		}
	}
	return list
}

func (b *binder) cases(op string, args []*eval.Expr) *eval.Expr {
	subject := args[0]
	if op == "CASE OF" {
		args = args[1:]
	}
	var results []*eval.Expr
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
	return eval.Form(eval.OpCase, args[1].Type, args...)
}

func (b *binder) contains(op string, args []*eval.Expr) *eval.Expr {
	if b.loose[args[0]] {
		args[0] = b.convert(args[0], types.NewList(b.settle(args[1]).Type.Freeze(), true))
	}
	t := args[0].Type
	part := len(t.Elems) - 1
	if op == "CONTAINS KEY" {
		part--
	}
	if !t.IsCollection() || part < 0 {
		eval.FailAs(sqlstate.UndefinedFunction, "%s does not accept %s", op, t)
	}
	if eval.ClassOf(b.common(args[1], eval.Constant(t.Elems[part], nil))) != eval.ClassOf(t.Elems[part]) {
		eval.Failf("%s cannot contain a value of type %s", t, args[1].Type)
	}
	return eval.Contains(op, args[0], b.convert(args[1], t.Elems[part]), part)
}

func (b *binder) concat(name string, args []*eval.Expr) *eval.Expr {
	if name == "||" && b.areBlobs(args) {
		return eval.Overloads(name)[1].Call(b.alike(args...)...)
	}
	for i, a := range args {
		if name != "||" {
			a = b.output(a)
		}
		args[i] = b.convert(a, text)
	}
	switch name {
	case "||":
		return eval.Overloads(name)[0].Call(args...)
	case "concat":
		args = slices.Insert(args, 0, constant(text, ""))
	}
	return eval.Concat(args...)
}

// FunctionNames lists the names of all built-in functions in order, without operators.
func FunctionNames() []string {
	names := RegisteredNames()
	for _, topic := range FunctionDocs() { // table functions are listed only here
		for _, f := range topic.Functions {
			for signature := range strings.Lines(f.Signatures) {
				name, _, _ := strings.Cut(signature, "(")
				names = append(names, name)
			}
		}
	}
	isName := regexp.MustCompile(`^[a-z]\w*$`).MatchString
	names = slices.DeleteFunc(names, func(name string) bool { return !isName(name) || name == "like" || name == "ilike" })
	slices.Sort(names)
	return slices.Compact(names)
}
