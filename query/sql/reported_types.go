package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// PostgreSQL's types for computed numbers would break programs on the other ports: a CQL driver can't read a decimal
// into a double, and HTTP writes decimals as strings. So those ports report bigints and doubles.
//
// Invariants:
//  1. All ports compute decimals alike. An expression notes in Expr.Reported what the other ports report, and it is
//     converted only as a column of the statement's result.
//  2. A bigint is reported only for whole numbers, so that the conversion never rounds.
//  3. The other ports do arithmetic in 64 bits, where the PostgreSQL port keeps int and smallint. Expr.Narrow
//     notes that, so that the sum of such values is a bigint on all ports, and is divided as one.

func reportedType(e *eval.Expr) *types.Type { return cmp.Or(e.Reported, e.Type) }

func wordSet(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

var (
	arithmetic   = wordSet("+ - * / % abs sum")
	rounding     = wordSet("round trunc floor ceil")
	counting     = wordSet("length octet_length strpos -")
	inexact      = wordSet("/ ^ power sqrt exp ln log log10 avg var_samp var_pop stddev_samp stddev_pop extract")
	choosing     = wordSet("coalesce least greatest nullif")
	wholeFields  = wordSet("year quarter month week day hour minute dow isodow doy")
	ofFirstValue = wordSet("min max any_value min_by max_by mode percentile_disc lag lead first_value last_value nth_value")
)

// widened converts the narrow numbers among the arguments of arithmetic, in place.
func (b *binder) widened(name string, args []*eval.Expr) {
	if !arithmetic[name] {
		return
	}
	keepsReal := dialect.PostgresCasts
	if name == "sum" && b.written == nil { // The sum is a result, and is not stored.
		keepsReal = dialect.PostgresTypes
	}
	for i, e := range args {
		switch kind := e.Type.Kind; {
		case kind == types.Float && !b.has(keepsReal):
			args[i] = b.convert(e, double)
		case name != "sum" && !b.has(dialect.PostgresTypes) && (kind == types.Tinyint || kind == types.Smallint || kind == types.Int):
			args[i] = b.convert(e, bigint)
		}
	}
}

// reported binds a function, and notes what the other ports report for it.
func (b *binder) reported(name string, args []*eval.Expr) *eval.Expr {
	given := slices.Clone(args)
	if rounding[name] && len(args) == 1 && eval.Widens(args[0].Type, bigint) && !b.has(dialect.PostgresCasts) {
		return b.convert(args[0], bigint)
	}
	if arithmetic[name] || name == "power" {
		b.typeParameters(given, name == "/" || name == "power")
	}
	b.widened(name, given)
	if x := b.overEnums(name, given); x != nil {
		return x
	}
	if x := b.overCollated(name, given); x != nil {
		return x
	}
	e := b.resolve(name, given)
	if choosing[name] || isCase(name) || keepsElements(name, e.Type) {
		e = withEnum(e, commonDeclared(resultsAmong(name, args)).Enum)
	}
	if !b.has(dialect.PostgresTypes) && counting[name] && e.Type.Kind == types.Int {
		e = b.convert(e, bigint)
		e.Narrow = true
		return e
	}
	if e.Type.Kind == types.Bigint && (arithmetic[name] || choosing[name] || isCase(name)) {
		e.Narrow = b.areNarrow(resultsAmong(name, args)...)
	}
	if t := b.typeToReport(name, e.Type, args); t != nil && !t.Equal(reportedType(e)) {
		return e.ReportedAs(t)
	}
	return e
}

func isNarrow(e *eval.Expr) bool { return e.Narrow || eval.Widens(e.Type, types.IntType) }

// areNarrow reports whether some values have a common type that is a bigint only because of the port.
func (b *binder) areNarrow(list ...*eval.Expr) bool {
	return !b.has(dialect.PostgresTypes) && !slices.ContainsFunc(list, func(e *eval.Expr) bool {
		return !isNarrow(e) && !b.loose[e] && e.Op != eval.OpParam
	})
}

func isCase(name string) bool { return name == "CASE" || name == "CASE OF" }

// resultsAmong returns the arguments of a function, without the conditions of a CASE.
func resultsAmong(name string, args []*eval.Expr) []*eval.Expr {
	if !isCase(name) {
		return args
	}
	results := []*eval.Expr{args[len(args)-1]}
	for i := len(args) - 2; i > 0; i -= 2 {
		results = append(results, args[i])
	}
	return results
}

// resultOf returns the value of an aggregate or window function.
func (b *binder) resultOf(c *eval.Call) *eval.Expr {
	if c.Name == "sum" && c.Args[0].Narrow {
		return b.convert(c.As, bigint)
	}
	return c.As
}

// typeParameters gives the bind parameters among some operands the type that the port reports for the others. Beside
// the decimals of an inexact operation, that is a double.
func (b *binder) typeParameters(operands []*eval.Expr, isInexact bool) {
	isParameter := func(e *eval.Expr) bool { return e.Op == eval.OpParam && b.loose[e] }
	if b.has(dialect.PostgresTypes) || !slices.ContainsFunc(operands, isParameter) {
		return
	}
	typed := slices.DeleteFunc(slices.Clone(operands), func(e *eval.Expr) bool { return b.loose[e] })
	var t *types.Type
	if slices.ContainsFunc(typed, func(e *eval.Expr) bool { return e.Reported != nil }) {
		t = b.widestReported(typed...)
	} else if isInexact && slices.ContainsFunc(typed, func(e *eval.Expr) bool { return e.Type.Equal(decimal) }) {
		t = double
	}
	for _, e := range operands {
		if t != nil && isParameter(e) {
			b.convert(e, t)
		}
	}
}

// asWholeNumbers converts the arguments that are reported as bigints, in place, and reports whether there were any.
// It lets a function of integers take a sum, or a part of a date.
func (b *binder) asWholeNumbers(args []*eval.Expr) (found bool) {
	for i, e := range args {
		if e.Reported == bigint && !e.Type.Equal(bigint) {
			args[i], found = b.convert(e, bigint), true
		}
	}
	return found
}

// typeToReport returns what the other ports report for a function whose result has type t. nil means t.
func (b *binder) typeToReport(name string, t *types.Type, args []*eval.Expr) *types.Type {
	if !t.Equal(decimal) && !t.Equal(double) || len(args) == 0 {
		return nil
	}
	first := args[0]
	switch {
	case name == "sign", (name == "extract" || name == "date_part") && first.Op == eval.OpValue &&
		first.Type.IsText() && wholeFields[strings.TrimSuffix(strings.ToLower(first.Value.S[0]), "s")]:
		return bigint
	case inexact[name]:
		return double
	case ofFirstValue[name] && len(args) < 3, rounding[name] && len(args) == 1:
		return b.widestReported(first)
	case rounding[name] && reportedType(first).Equal(double):
		return double
	case name == "lag" || name == "lead":
		return b.widestReported(first, args[2])
	case arithmetic[name], choosing[name], isCase(name):
		return b.widestReported(resultsAmong(name, args)...)
	}
	return nil
}

// widestReported returns the bigint or double that can stand for all of some numbers, or nil.
func (b *binder) widestReported(list ...*eval.Expr) *types.Type {
	var widest *types.Type
	exact := false
	for _, e := range list {
		switch t := reportedType(e); {
		case b.isNull(e) || e.Op == eval.OpValue && e.Value.Null[0]:
		case t.Kind == types.Double || t.Kind == types.Float:
			return double
		case eval.Widens(t, bigint):
			widest = bigint
		default:
			exact = true
		}
	}
	if exact {
		return nil
	}
	return widest
}

// columnFor makes a column that holds the values of some expressions, in type t.
func (b *binder) columnFor(name string, t *types.Type, of ...*eval.Expr) *eval.Expr {
	c := b.column(name, t)
	c.Narrow = t.Kind == types.Bigint && b.areNarrow(of...)
	c.Declared = commonDeclared(of)
	c.Collation.Name = collationOf(of...).Name
	b.labels.noteColumn(c, of)
	if slices.ContainsFunc(of, func(e *eval.Expr) bool { return e.Reported != nil }) {
		c.Reported = b.typeToReport("coalesce", t, of)
	}
	return c
}

// declared is the result of a CAST, which every port reports as written.
func declared(e *eval.Expr) *eval.Expr {
	if e.Reported == nil && !e.Narrow {
		return e
	}
	e = e.ReportedAs(nil)
	e.Narrow = false
	return e
}

// report converts the columns of a statement's result to the types that the session's port reports.
func (b *binder) report(r relation) relation {
	differs := func(f field) bool { return !reportedType(f.Expr).Equal(f.Type) }
	if b.has(dialect.PostgresTypes) || !slices.ContainsFunc(r.fields, differs) {
		return r
	}
	r.fields = slices.Clone(r.fields)
	for i, f := range r.fields {
		if differs(f) {
			r.fields[i].Expr = b.convert(f.Expr, f.Reported)
		}
	}
	return b.project(r)
}
