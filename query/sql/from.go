package sql

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

func (b *binder) from(f *syntax.From, s *scope) relation {
	if f != nil && (f.Join == "" || f.Alias != "") {
		defer b.nameScans(f, len(b.Scans))
	}
	switch {
	case f == nil:
		return relation{node: &operators.One{}}
	case f.Join != "" && f.Alias != "":
		r := b.join(f, s)
		r.fields = slices.DeleteFunc(r.fields, func(f field) bool { return f.hidden })
		return b.aliased(r, f)
	case f.Join != "":
		return b.join(f, s)
	}
	b.at = f.At
	switch b.countPart(); {
	case f.Sample != nil:
		whole := *f
		whole.Sample = nil
		return b.sample(b.from(&whole, s), f, s)
	case f.Lateral:
		return b.aliased(b.query(f.Query, s.inner(s.before)), f)
	case f.Query != nil:
		return b.aliased(b.query(f.Query, s), f)
	case f.Calls != nil:
		return b.expand(relation{node: &operators.One{}}, f, s.inner(s.before))
	}
	defer b.inThePast(f.Time)()
	for _, d := range slices.Backward(s.with) {
		if f.Keyspace == "" && d.Alias == f.Name {
			b.checkDefinition(f, d)
			return b.aliased(b.read(d), f)
		}
	}
	if r, ok := b.view(f); ok {
		if f.Time != nil && f.Time.Versions {
			eval.FailAs("42809", "%s is a view, but only the rows of a table have versions", f.Name)
		}
		return r.named(f)
	}
	if r, ok := b.catalog(f); ok {
		if b.past != nil {
			eval.FailAs(sqlstate.FeatureNotSupported, "cannot read the past of %s: system tables have no history", f.Name)
		}
		return r.named(f)
	}
	if r, ok := b.sequenceRow(f); ok {
		return r.named(f)
	}
	return b.table(f).named(f)
}

func (b *binder) table(f *syntax.From) relation {
	all := b.use(b.past.reading(build.Select(b.nameOf(f), nil)))
	scan := &Scan{Number: len(b.Scans), Table: all.Body.(*plan.Select).Table, Past: b.past}
	b.Scans, scan.schema = append(b.Scans, scan), b.schema.SchemaName(scan.Table.Keyspace)
	b.noteTable(f, scan.Table.Keyspace)
	r := relation{node: scan}
	columns := all.Columns
	if t := scan.Table; t.HiddenKey() != nil {
		for _, key := range slices.Concat(t.PartitionKey, t.Clustering) {
			columns = append(slices.Clip(columns), plan.ColumnSpec{Name: key.Name, Type: key.Type})
		}
	} else if t.VersionsFrom != 0 {
		key := t.Clustering[len(t.Clustering)-1]
		columns = append(slices.Clip(columns), plan.ColumnSpec{Name: key.Name, Type: key.Type})
	}
	for i, c := range columns {
		e := b.column(c.Name, scan.TypeOf(c))
		if declared, ok := scan.Table.Column(c.Name); ok {
			e.Declared = declaredOf(scan.Table, declared)
			e.Matching = b.matchingOf(scan.Table, declared)
		}
		if e.Enum != nil {
			b.noteObject(plan.Object{Keyspace: e.Enum.Keyspace, Name: e.Enum.Name, IsType: true})
		}
		scan.Selectors, r.fields = append(scan.Selectors, columnSelector(e, c.Name)), append(r.fields, field{Expr: e, name: c.Name, scan: scan})
		r.fields[i].generated = i >= len(all.Columns)
	}
	b.noteSource(f, r)
	if r = b.withArrays(r, scan.Table); b.past == nil { // indexes have only the present
		scan.sorted = b.sortedIndexes(scan, r.fields)
	}
	return r
}

func (b *binder) join(f *syntax.From, s *scope) relation {
	left := b.from(f.Left, s)
	if f.Right.Calls != nil && f.Join == "inner" && f.Using == nil && !f.Natural && !f.AsOf {
		k := b.newBlock(b.expand(left, f.Right, s.inner(s.before)), s)
		k.where(f.On)
		return relation{k.node, k.scope.fields}
	}
	after := *s
	after.before = slices.Concat(s.before, left.fields)
	right := b.from(f.Right, &after)
	isLateral := dependsOn(right.node, left.node)
	if b.at = f.At; isLateral && (f.Join == "right" || f.Join == "full") {
		eval.FailAs("42P10", "a LATERAL reference requires an inner join or a LEFT JOIN")
	}
	fields, on := b.using(f, slices.Clone(left.fields), slices.Clone(right.fields))
	if f.AsOf {
		return b.asOfJoin(f, left, right, fields, on, s)
	}
	if f.Join == "right" {
		left, right = right, left
	}
	k := b.newBlock(relation{right.node, fields}, s)
	switch f.Join {
	case "inner":
		k.node = &operators.Join{Inputs: []operators.Node{left.node, right.node}, On: on}
		if isLateral {
			k.node = filter(b.lateral(left.node, right.node, false, true), on...)
		}
		k.where(f.On)
		return relation{k.node, fields}
	case "semi", "anti":
		k.where(f.On)
		a := b.decorrelate(&operators.Apply{
			Input: left.node, Sub: filter(k.node, on...), Test: operators.Exists, As: b.column("matched", boolean),
		})
		if f.Join == "anti" {
			return relation{filter(a, eval.Not(a.As)), left.fields}
		}
		return relation{filter(a, a.As), left.fields}
	}
	if k.inOuterJoin, k.unguarded = true, f.Join == "full"; f.On != nil {
		on = k.conjuncts(k.as(f.On, boolean))
	}
	if f.Join != "full" && dependsOn(k.node, left.node) {
		j := b.lateral(left.node, filter(k.node, on...), true, isLateral).(*operators.Lateral)
		markNullable(fields, &j.Sub, operators.Outputs(j).Without(operators.Outputs(j.Input)))
		return relation{j, fields}
	}
	if dependsOn(k.node, left.node) {
		eval.FailAs("0A000", "a subquery in the ON clause of a FULL JOIN can reference only the right side")
	}
	j := &operators.OuterJoin{Left: left.node, Right: k.node, On: on, Full: f.Join == "full"}
	j.Column = b.columnAt
	if markNullable(fields, &j.Right, operators.Outputs(j.Right)); j.Full {
		markNullable(fields, &j.Left, operators.Outputs(j.Left))
	}
	return relation{j, fields}
}

// sample binds TABLESAMPLE. Both of its methods choose single rows, by a hash of their primary key.
func (b *binder) sample(r relation, f *syntax.From, s *scope) relation {
	k := b.newBlock(relation{node: &operators.One{}}, s)
	percent := k.as(f.Sample, double)
	keys := []*eval.Expr{eval.Form(eval.OpNow, timestamp), constant(text, strconv.Itoa(f.At))}
	if f.Seed != nil {
		keys = []*eval.Expr{k.as(f.Seed, double)}
	}
	scan, ok := r.node.(*Scan)
	if b.at = f.At; !ok {
		eval.FailAs("42809", "TABLESAMPLE can be applied only to a table")
	}
	if !percent.Fixed() || !keys[0].Fixed() {
		eval.FailAs("0A000", "the arguments of TABLESAMPLE must be constants or bind parameters")
	}
	key := scan.primaryKey()
	if key == nil {
		key = r.exprs()
	}
	r.node = filter(scan, eval.Sampled(percent, append(keys, key...)...))
	return r
}

// using gives the fields of a join, and the conditions of its USING.
func (b *binder) using(f *syntax.From, left, right []field) (fields []field, on []*eval.Expr) {
	names := f.Using
	for _, l := range left {
		if f.Natural && !l.hidden && !l.generated && lookup(right, l.name) != nil {
			names = append(names, l.name)
		}
	}
	if f.Natural {
		b.noteNatural(f, names)
	}
	for _, name := range names {
		l, r := lookup(left, name), lookup(right, name)
		if l == nil || r == nil {
			eval.FailAs(sqlstate.UndefinedColumn,
				"column %s in the USING clause must exist on both sides of the join", name)
		}
		both := field{Expr: l.Expr, name: name}
		switch f.Join {
		case "right":
			both.Expr = r.Expr
		case "full":
			both.Expr = b.function("coalesce", l.Expr, r.Expr)
		}
		l.hidden, r.hidden = true, true
		fields, on = append(fields, both), append(on, b.function("=", l.Expr, r.Expr))
	}
	return slices.Concat(fields, left, right), on
}
