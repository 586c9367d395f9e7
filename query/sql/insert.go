package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (b *writeBinder) insert() {
	s := &RowStatement{}
	if b.st.Query != nil {
		b.insertQuery(s)
	} else {
		b.insertValues(s)
	}
	if key := b.t.HiddenKey(); key != nil {
		b.w.FreshKeys = key.Default == "uuid()" && !slices.Contains(s.Columns, key)
	}
	given := len(s.Columns)
	for _, c := range b.t.Columns {
		if !slices.Contains(s.Columns, c) && (c.Default != "" || b.st.Table.Columns == nil && b.st.Query == nil && c.Kind < schema.Static) {
			s.Columns, s.Values = append(s.Columns, c), append(s.Values, b.defaultOf(c))
		}
	}
	for _, c := range slices.Concat(b.t.Declared(), s.Columns) { // side effects happen in the declared order
		if i := slices.Index(s.Columns, c); i >= 0 {
			b.input, s.Values[i] = b.computed(b.input, s.Values[i])
		}
	}
	b.at = b.st.Table.At
	s.Plan = b.planInsert(b.t, s.Columns)
	b.w.Blind, b.w.Ordered = s, b.st.Query == nil
	generates := b.st.Conflict == nil && b.numbersKey(s, given)
	s.Plan.Writes()[0].GeneratesKey = generates
	isFresh := func(c *schema.Column) bool { return plan.IsFreshKey(b.t, c) }
	s.Plan.Writes()[0].AddsRows = b.st.Conflict == nil && slices.ContainsFunc(s.Columns[given:], isFresh)
	b.w.Unique = b.st.Conflict == nil && RefusesDuplicates(b.t) || generates && b.t.Transactional()
	if b.st.Conflict != nil || b.st.Returning != nil {
		b.read()
	}
	if b.st.Conflict != nil {
		b.conflict()
	} else {
		b.findEqualKeys(given)
		b.findMixedStatics(given)
	}
}

// numbersKey reports whether a sequence gives a row a value of its key. The first columns of s are those that are given.
func (b *writeBinder) numbersKey(s *RowStatement, given int) bool {
	for i, c := range s.Columns {
		isDefault := func(row []*syntax.Expr) bool { return syntax.IsDefault(b.source, row[i]) }
		if plan.IsNumberedKey(b.t, c) && (i >= given || slices.ContainsFunc(b.st.Values, isDefault)) {
			return true
		}
	}
	return false
}

// RefusesDuplicates reports whether SQL's INSERT fails for a key that a table has already.
func RefusesDuplicates(t *schema.Table) bool {
	return dialect.StrictWrites.On(t) && t.Transactional() && t.HiddenKey() == nil
}

func generatedAlways(c *schema.Column) bool {
	s, _ := plan.SequenceOf(c)
	return s.Always
}

// checkGiven refuses an INSERT's own value for a column that is GENERATED ALWAYS.
func (b *writeBinder) checkGiven(c *schema.Column) {
	if b.t.Constraints.GenerationOf(c) != nil {
		eval.FailAs(plan.GeneratedAlways, "cannot insert a non-DEFAULT value into column %s, which is generated", c.Name)
	}
	if !b.st.Overriding && generatedAlways(c) {
		eval.Fail(sqlstate.WithHint(sqlstate.Errorf(plan.GeneratedAlways, "cannot insert a non-DEFAULT value into column %s, "+
			"which is GENERATED ALWAYS", c.Name), "Use OVERRIDING SYSTEM VALUE to override."))
	}
}

// checkIdentity is checkGiven for SET.
func (b *writeBinder) checkIdentity() {
	for _, a := range b.st.Set {
		if c, ok := b.t.Column(a.Column); ok && (generatedAlways(c) || b.t.Constraints.GenerationOf(c) != nil) && !syntax.IsDefault(b.source, a.Value) {
			b.at = a.At
			eval.FailAs(plan.GeneratedAlways, "column %s is GENERATED ALWAYS, and can only be updated to DEFAULT", c.Name)
		}
	}
}

// targetColumns returns the columns that INSERT or COPY names, or else the table's in their declared order.
func (b *binder) targetColumns(t *schema.Table, names []string) (columns []*schema.Column) {
	if names == nil {
		return slices.Clone(t.Declared())
	}
	for _, name := range names {
		c := b.columnOf(t, name)
		if slices.Contains(columns, c) {
			eval.FailAs("42701", "column %s is specified more than once", name)
		}
		columns = append(columns, c)
	}
	return columns
}

// columnsFor returns the columns of an INSERT whose rows have so many values.
func (b *writeBinder) columnsFor(names []string, values int) []*schema.Column {
	b.at = b.st.Table.At
	columns := b.targetColumns(b.t, names)
	if values > len(columns) || values < len(columns) && names != nil {
		what := "VALUES has"
		if b.st.Query != nil {
			what = "its query returns"
		}
		eval.FailAs("42601", "INSERT has %d target columns, but %s %d", len(columns), what, values)
	}
	return columns[:values:values]
}

func (b *writeBinder) insertValues(s *RowStatement) {
	s.Columns = b.columnsFor(b.st.Table.Columns, len(b.st.Values[0]))
	for _, c := range s.Columns {
		s.Values = append(s.Values, b.column(c.Name, ColumnType(c)))
	}
	columns := slices.Clone(s.Values)
	all := &operators.Union{Columns: eval.ColumnsOf(columns...)}
	var constants *operators.Values // the last of all.Inputs, if it is one
	for _, row := range b.st.Values {
		if len(row) != len(columns) {
			b.at = row[0].At
			eval.FailAs("42601", "VALUES lists must all be the same length")
		}
		one := operators.Node(&operators.One{})
		k := b.newBlock(relation{node: one}, b.with)
		values := make([]*eval.Expr, len(row))
		for i, e := range row {
			if !syntax.IsDefault(b.source, e) {
				b.checkGiven(s.Columns[i])
			}
			values[i] = k.assigned(e, s.Columns[i])
		}
		if len(b.st.Values) == 1 && eval.AnyEffects(values...) { // currval sees the default of an earlier column
			b.input, s.Values = k.node, values
			return
		}
		if k.node != one { // it has a subquery
			p := &operators.Project{Input: k.node, Exprs: values}
			for _, c := range columns {
				p.As = append(p.As, c.Index)
			}
			all.Inputs, constants = append(all.Inputs, p), nil
			continue
		}
		if constants == nil {
			constants = &operators.Values{Columns: columns}
			all.Inputs = append(all.Inputs, constants)
		}
		constants.List = append(constants.List, values)
	}
	if b.input = all; len(all.Inputs) == 1 {
		b.input = all.Inputs[0]
	}
}

func (b *writeBinder) insertQuery(s *RowStatement) {
	r, names := b.query(b.st.Query, b.with), b.st.Table.Columns
	if names == nil {
		b.checkColumnOrder(r.fields)
	}
	if names == nil && b.matchesByName() {
		for _, f := range r.fields {
			if _, ok := b.t.Column(f.name); !ok {
				b.at = b.st.Table.At
				var err error
				func() {
					defer eval.Catch(&err)
					b.columnOf(b.t, f.name)
				}()
				eval.Fail(sqlstate.WithHint(err, "In a keyspace that CREATE SCHEMA did not make, "+
					"INSERT … SELECT matches columns by name. List the target columns to match them by position."))
			}
			names = append(names, f.name)
		}
	}
	s.Columns = b.columnsFor(names, len(r.fields))
	for _, c := range s.Columns {
		b.checkGiven(c)
	}
	r.fields = slices.Clone(r.fields)
	for i, c := range s.Columns {
		r.fields[i].Expr = b.toColumn(r.fields[i].Expr, c)
	}
	r = b.project(r)
	b.input, s.Values = r.node, r.exprs()
}

// matchesByName reports whether an INSERT without a column list matches its query's columns by name. It does for CQL
// tables, whose SELECT * is not in the declared order, unless the query names no column at all.
func (b *writeBinder) matchesByName() bool {
	if dialect.DeclaredOrder.On(b.t) || b.t.HiddenKey() != nil {
		return false
	}
	sel := b.st.Query.Select
	return sel == nil || slices.ContainsFunc(sel.Items, func(item syntax.Item) bool {
		if item.Alias != "" || item.Kind == syntax.Name || item.Kind == syntax.Star {
			return true
		}
		_, isColumn := b.t.Column(b.title(item.Expr))
		return isColumn
	})
}

// inserted returns the value that an INSERT has for a column, or nil.
func (b *writeBinder) inserted(c *schema.Column) *eval.Expr {
	if i := slices.Index(b.w.Blind.Columns, c); i >= 0 {
		return b.w.Blind.Values[i]
	}
	return nil
}

// nameInserted has an INSERT read each row before it writes it, and returns the values of the key.
func (b *writeBinder) nameInserted() (keys []*eval.Expr) {
	for _, c := range b.keys() {
		if keys = append(keys, b.inserted(c)); b.inserted(c) == nil {
			eval.FailAs("23502", "ON CONFLICT and RETURNING require a value for primary key column %s", c.Name)
		}
	}
	b.w.Key = b.keyed(RowStatement{}, b.keys(), keys)
	return keys
}

// readBack has an INSERT read each row if RETURNING asks for a column that it does not write: an upsert keeps that value.
func (b *writeBinder) readBack(returned eval.Set) {
	for i, c := range b.t.Columns {
		if returned.Has(b.w.Current[i].Index) && b.inserted(c) == nil {
			b.nameInserted()
			b.w.Change, b.w.Unique = b.w.Blind, b.w.Unique || b.w.GeneratesKey()
			return
		}
	}
}

func (b *writeBinder) conflict() {
	b.checkConflictTarget()
	keys := b.nameInserted()
	if b.st.Set == nil {
		return
	}
	target := keys
	// The row that is updated has a key of its own if the target is a unique index, or if it has 1.0 for the proposed 1.00.
	if b.w.Unique || dialect.StrictWrites.On(b.t) && b.t.HasSpellings() {
		keys = slices.Clone(b.w.Current[:len(keys)])
	}
	var from []int
	var to []*eval.Expr
	for i, c := range b.t.Columns {
		value := b.inserted(c)
		if value == nil {
			value = eval.Constant(ColumnType(c), nil)
		}
		from, to = append(from, b.w.Current[i].Index), append(to, value)
	}
	fields := unscanned(b.target.fields)
	for _, f := range b.withGenerated(b.target.fields) { // a name without a table means the existing row
		value := collatedLike(substitute(f.Expr, from, to), f.Expr)
		fields = append(fields, field{Expr: value, table: "excluded", name: f.name, hidden: true, generated: f.generated})
	}
	proposed := operators.Node(b.w.Input)
	if b.w.Unique && len(b.st.Values) != 1 {
		target = b.termsOf(b.w.Arbiters[0])
		for i, term := range target {
			proposed, target[i] = b.computed(proposed, substitute(term, from, to))
		}
	}
	k := b.newBlock(relation{b.input, fields}, b.with)
	k.defersErrors = true
	b.assign(k, keys)
	if b.st.Where != nil {
		b.w.Where = append(b.w.Where, k.as(b.st.Where, boolean))
	}
	b.divideSubqueries(k.node)
	if len(b.st.Values) != 1 {
		count := &eval.Call{Name: "count", Args: []*eval.Expr{eval.Integer(1)}, As: b.column("count", bigint)}
		groups := distinct(proposed, target...)
		groups.Calls = []*eval.Call{count}
		b.w.Repeated = filter(groups, eval.Compare(">", count.As, eval.Integer(1)))
		for _, value := range target { // nulls never conflict
			b.w.Repeated = filter(b.w.Repeated, b.function("NOT", b.function("IS NULL", value)))
		}
	}
}

// divideSubqueries adds the subqueries of DO UPDATE to the input, except for those that have to wait for the existing row.
// Those with side effects also wait if they can. top is the last of them.
func (b *writeBinder) divideSubqueries(top operators.Node) {
	var steps []operators.Node
	for n := top; n != b.input; n = *n.Shape().Inputs[0] {
		steps = append(steps, n)
	}
	row, unknown := &operators.Given{Name: "Existing row"}, eval.ColumnsOf(b.w.Current...)
	late := operators.Node(row)
	cannotWait := func(n operators.Node) bool { return !b.canWait(n.Shape().Aside) }
	acts := func(n operators.Node) bool { return reachesEffects(n.Shape().Aside) }
	allWait := slices.ContainsFunc(steps, acts) && !slices.ContainsFunc(steps, cannotWait)
	for _, n := range slices.Backward(steps) {
		shape := n.Shape()
		if !allWait && shape.Uses().And(unknown).Empty() {
			*shape.Inputs[0], b.input = b.input, n
			continue
		}
		*shape.Inputs[0], late, unknown = late, n, unknown.Or(shape.Makes)
		b.w.Existing, b.w.Subqueries = row, late
	}
	row.Columns = operators.Outputs(b.input).Or(eval.ColumnsOf(b.w.Current...))
	if !b.canWait(late) {
		eval.Fail(sqlstate.WithHint(sqlstate.Errorf(sqlstate.FeatureNotSupported,
			"a subquery in ON CONFLICT DO UPDATE cannot both read a table and refer to the existing row, "+
				"nor can such a subquery read a volatile query that several rows share"),
			"Refer to the columns of the conflict target as excluded.column."))
	}
}

// canWait reports whether a tree can run while a row is decided. It then has no tables, and shares no results with the
// rest of the statement.
func (b *writeBinder) canWait(tree operators.Node) bool {
	can := true
	visitUpwards(tree, map[operators.Node]bool{}, func(n operators.Node) {
		switch n := n.(type) {
		case *Scan, *Write:
			can = false
		case *operators.Shared:
			can = can && (n.Per != nil || n.Name == "" && len(b.st.Values) == 1 || !isVolatile(n.Input))
		}
	})
	return can
}
