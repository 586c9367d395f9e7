package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

func init() {
	constructs["ROW"] = func(k *block, e *syntax.Expr) *eval.Expr {
		fields := k.rowFields(e)
		for _, f := range fields {
			k.settle(f)
		}
		return eval.Record(nil, fields...)
	}
	constructs["FIELD"] = func(k *block, e *syntax.Expr) *eval.Expr {
		return k.member(k.expr(e.Args[0]), e.Args[1].Text)
	}
}

// member selects a field of a record or user type.
func (b *binder) member(of *eval.Expr, name string) *eval.Expr {
	for _, f := range b.fieldsOf(of) {
		if f.name == name {
			return f.Expr
		}
	}
	eval.FailAs("42703", "%s has no field %s", of, name)
	return nil
}

func (b *binder) fieldsOf(e *eval.Expr) (fields []field) {
	if !eval.HasFields(e.Type) {
		eval.FailAs("42809", "%s is of type %s, which has no fields", e, e.Type)
	}
	b.charge((exprBytes + termBytes*e.Terms()) * len(e.Type.Elems))
	for i := range e.Type.Elems {
		f := field{Expr: eval.Field(e, i), name: eval.FieldName(e.Type, i)}
		if c, ok := b.tableColumnOf(e); ok {
			f.Matching = b.matchingOfPart(c.table, "("+c.Name+")."+f.name, f.Type, true)
		}
		fields = append(fields, f)
	}
	return fields
}

// star gives the fields of *, t.* or (value).*.
func (k *block) star(e *syntax.Expr) (fields []field) {
	if e.Args != nil {
		return k.fieldsOf(k.expr(e.Args[0]))
	}
	if fields = k.scope.table(e.Path); fields == nil {
		k.at = e.At
		eval.FailAs("42P01", "no table in the FROM clause matches %s", strings.Join(append(e.Path, "*"), "."))
	}
	k.charge(exprBytes / 4 * len(fields))
	return withoutGenerated(fields)
}

func withoutGenerated(fields []field) []field {
	return slices.DeleteFunc(slices.Clone(fields), func(f field) bool { return f.generated })
}

// wholeRow makes a record of the columns of one table. It is NULL where an outer join found no row of the table.
func (b *binder) wholeRow(fields []field) *eval.Expr {
	if fields = withoutGenerated(fields); len(fields) == 1 && fields[0].plain {
		return fields[0].Expr
	}
	if fields[0].scan == nil { // as in PostgreSQL, the whole row of a table gains its new columns
		b.noteRow(fields)
	}
	var names []string
	for _, f := range fields {
		names = append(names, f.name)
	}
	b.charge(exprBytes * len(fields))
	row := eval.Record(names, relation{fields: fields}.exprs()...)
	side := fields[0].nullable
	if side == nil {
		return row
	}
	if side.found == nil {
		side.found = b.column("found", boolean)
		*side.node = &operators.Project{
			Input: *side.node, Exprs: []*eval.Expr{constant(boolean, "true")}, As: []int{side.found.Index},
		}
	}
	return eval.Form(eval.OpCase, row.Type, side.found, row, eval.Constant(row.Type, nil))
}

// rowFields binds the fields of a row constructor, or takes a value apart.
func (k *block) rowFields(e *syntax.Expr) (list []*eval.Expr) {
	if e.Kind == syntax.Subquery && e.Text == operators.Single {
		row := k.scalar(e, true)
		return relation{fields: k.fieldsOf(row)}.exprs()
	}
	if !e.IsRow() {
		return relation{fields: k.fieldsOf(k.expr(e))}.exprs()
	}
	for _, a := range e.Args {
		if a.Kind == syntax.Star {
			all := k.star(a)
			k.noteRow(all)
			list = append(list, relation{fields: all}.exprs()...)
		} else {
			list = append(list, k.expr(a))
		}
	}
	return list
}

// rowComparison binds a comparison with a row constructor field by field. It returns nil for any other call.
func (k *block) rowComparison(e *syntax.Expr) *eval.Expr {
	if !slices.ContainsFunc(e.Args, (*syntax.Expr).IsRow) || mirrored[e.Text] == "" &&
		!slices.Contains([]string{"<>", "SAME", "IN", "BETWEEN", "BETWEEN SYMMETRIC"}, e.Text) {
		return nil
	}
	if slices.ContainsFunc(e.Args, func(a *syntax.Expr) bool { return a.Kind == syntax.Null || a.Kind == syntax.Marker }) {
		return nil // it takes the type of the whole row
	}
	left := k.rowFields(e.Args[0])
	if e.Text == "BETWEEN SYMMETRIC" {
		between := func(low, high []*eval.Expr) *eval.Expr {
			return k.function("AND", k.compareRows(">=", left, low), k.compareRows("<=", left, high))
		}
		one, other := k.rowFields(e.Args[1]), k.rowFields(e.Args[2])
		return k.function("OR", between(one, other), between(other, one))
	}
	var tests []*eval.Expr
	for i, a := range e.Args[1:] {
		op := e.Text
		switch op {
		case "IN":
			op = "="
		case "BETWEEN":
			op = []string{">=", "<="}[i]
		}
		tests = append(tests, k.compareRows(op, left, k.rowFields(a)))
	}
	switch {
	case len(tests) == 1:
		return tests[0]
	case e.Text == "IN":
		return k.function("OR", tests...)
	}
	return k.function("AND", tests...)
}

// maxOrderedFields bounds the rows that <, <=, > and >= compare: each field nests the condition deeper.
const maxOrderedFields = 100

func (b *binder) compareRows(op string, left, right []*eval.Expr) *eval.Expr {
	if len(left) != len(right) || len(left) == 0 {
		eval.FailAs("42601", "cannot compare a row of %d fields with a row of %d", len(left), len(right))
	}
	var tests []*eval.Expr
	switch last := len(left) - 1; op {
	case "=", "SAME", "<>":
		for i := range left {
			tests = append(tests, b.function(op, left[i], right[i]))
		}
	default:
		if last >= maxOrderedFields {
			eval.FailAs("54011", "%s can compare rows of at most %d fields", op, maxOrderedFields)
		}
		if both := slices.Concat(left, right); volatile(both...) { // the condition uses them more than once
			i := slices.IndexFunc(both, (*eval.Expr).Volatile)
			value := both[i]
			both[i] = b.columnFor("value", value.Type, value)
			both[i].Collation = collationOf(value)
			return eval.Let(both[i], value, b.compareRows(op, both[:len(left)], both[len(left):]))
		}
		// (a, b) > (x, y) is a >= x AND (a > x OR b > y), whose first part can narrow a scan.
		rest := b.function(op, left[last], right[last])
		for i := last - 1; i >= 0; i-- {
			decided := b.function("OR", b.function(op[:1], left[i], right[i]), rest)
			rest = b.function("AND", b.function(op[:1]+"=", left[i], right[i]), decided)
		}
		return rest
	}
	if op == "<>" {
		return b.function("OR", tests...)
	}
	return b.function("AND", tests...)
}

// nullTest is IS NULL. A record is null if all its fields are, and not null if none is.
func (k *block) nullTest(e *syntax.Expr) *eval.Expr {
	x := k.expr(e.Args[0])
	if !eval.IsRecord(x.Type) {
		return k.function("IS NULL", x)
	}
	var tests []*eval.Expr
	for _, f := range k.fieldsOf(x) {
		tests = append(tests, eval.IsNull(f.Expr))
	}
	if e.Operator == "any" {
		return k.function("OR", tests...)
	}
	return k.function("AND", tests...)
}

// rowSubquery binds (a, b) op ANY (query) as tests with EXISTS. With onlyTrue, the result is false in place of NULL.
func (k *block) rowSubquery(e *syntax.Expr, onlyTrue bool) *eval.Expr {
	left := k.rowFields(e.Args[0])
	for i, x := range left {
		if p, c := k.computed(nil, x); !x.Fixed() && c != x {
			left[i] = c
			k.add(p)
		}
	}
	query := k.rereadable(&syntax.From{Query: e.Query}, k.scope, !onlyTrue)
	if !onlyTrue && query.again != nil && isVolatile(query.node) { // Each of the tests below would run it again.
		r := k.read(query)
		k.at = e.At
		sub, holds := k.computed(r.node, k.compareRows(e.Text, left, r.exprs()))
		return k.ask(&operators.Apply{Sub: sub, Test: "=", Left: constant(boolean, "true"), Value: holds}, boolean)
	}
	exists := func(where func(right []*eval.Expr) *eval.Expr) *eval.Expr {
		r := k.read(query)
		k.at = e.At
		return k.ask(&operators.Apply{Sub: filter(r.node, k.conjuncts(where(r.exprs()))...), Test: operators.Exists}, boolean)
	}
	holds := exists(func(right []*eval.Expr) *eval.Expr { return k.compareRows(e.Text, left, right) })
	if onlyTrue {
		return holds
	}
	// A comparison is NULL only if one side has a NULL. Asking for each side in turn keeps the pairs to try few.
	unknown := func(ofLeft bool) *eval.Expr {
		return exists(func(right []*eval.Expr) *eval.Expr {
			side := right
			if ofLeft {
				side = left
			}
			var nulls []*eval.Expr
			for _, x := range side {
				nulls = append(nulls, eval.IsNull(x))
			}
			return k.function("AND", k.function("OR", nulls...), eval.IsNull(k.compareRows(e.Text, left, right)))
		})
	}
	return k.function("OR", holds, k.function("AND", k.function("OR", unknown(true), unknown(false)),
		eval.Constant(boolean, nil)))
}
