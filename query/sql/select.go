package sql

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// block is one SELECT that is being bound.
//
// All its expressions are bound over the rows of FROM, with a column for each aggregate. Only then is it known whether
// rows are grouped, and what comes after the groups is lifted onto their keys.
type block struct {
	*binder
	scope   *scope
	node    operators.Node
	clause  clause
	group   operators.Group
	later   []operators.Node // after the groups, in this order; their inputs aren't set yet
	windows map[string]*syntax.Window
	aliases []syntax.Item // what names mean that no table has

	guard        *guard // nil outside of conditional expressions
	inOuterJoin  bool   // the block is its ON
	unguarded    bool   // its subqueries run for all rows, as those of a FULL JOIN must
	defersErrors bool   // a subquery fails only when its answer is used
	hasGroupBy   bool
	groupings    []groupingCall
	groupedParts map[string]*eval.Expr // see bindGroupedParts
	allowsSets   bool                  // set-returning functions may be called before the groups
	expands      []*operators.Expand   // of the select list, which come after the steps of later
	setColumns   eval.Set              // that they make

	conditions []*eval.Expr        // of WHERE
	gapfill    *gapfill            // nil unless time_bucket_gapfill is called
	fills      []*operators.Window // of locf and interpolate without OVER

	returns *writeBinder // the write whose RETURNING it is, or nil
}

// clause says what an expression may hold.
type clause uint8

const (
	overRows    clause = iota
	overGroups         // aggregates
	overWindows        // and window functions
)

func (b *binder) newBlock(r relation, s *scope) *block {
	k := &block{binder: b, scope: s.inner(r.fields), node: r.node}
	k.scope.block = k
	return k
}

// enter begins a clause, and gives the one to come back to.
func (k *block) enter(c clause) (before clause) {
	before, k.clause = k.clause, c
	return before
}

func (b *binder) selection(q *syntax.Query, sel *syntax.Select, from relation, s *scope) relation {
	k := b.newBlock(from, s)
	k.windows, k.hasGroupBy = sel.Windows, len(sel.Group) > 0
	k.where(sel.Where)
	k.groupedParts = map[string]*eval.Expr{}
	k.bindGroupedParts(sel.Group, sel.Items)
	k.enter(overWindows)
	items := k.items(sel.Items)
	k.aliases = sel.Items
	var order []eval.Order
	for _, o := range q.Order {
		order = append(order, eval.Order{By: k.key(o.Expr, items), Desc: o.Desc, NullsFirst: o.NullsFirst})
	}
	var per []*eval.Expr
	for _, e := range sel.DistinctOn {
		per = append(per, k.key(e, items))
	}
	lift := k.grouping(sel, items)
	for i := range items {
		lift.all(&items[i].Expr)
	}
	lift.order(order)
	lift.list(per)
	r := b.project(relation{k.node, items})
	list := r.node.(*operators.Project)
	sortedBy := eval.KeysOf(order)
	for i, o := range order {
		if at := slices.IndexFunc(items, func(f field) bool { return f.Equal(o.By) }); at >= 0 {
			order[i].By = r.fields[at].Expr
		} else if sel.Distinct {
			eval.FailAs(sqlstate.InvalidColumnReference,
				"for SELECT DISTINCT, ORDER BY expressions must appear in the select list; %s does not", o.By)
		} else {
			r.node, order[i].By = b.computed(r.node, o.By)
		}
	}
	if sel.Distinct {
		b.noteRow(items)
		r.node = distinct(r.node, r.exprs()...)
	}
	computed, columns := slices.Concat(sortedBy, list.Exprs), slices.Concat(eval.KeysOf(order), r.exprs())
	for i, e := range per {
		if at := slices.IndexFunc(computed, e.WrittenAs); at >= 0 && e.Volatile() {
			per[i] = columns[at]
		}
	}
	keys := eval.ColumnsOf(slices.Concat(sortedBy, eval.KeysOf(order), per)...)
	r.node = b.ordered(r.node, q, order, per, s)
	if sorted := &r.node; order != nil && !sel.Distinct {
		if limit, ok := r.node.(*operators.Limit); ok && limit.Per == nil { // the rows that OFFSET skips have effects too
			sorted = &limit.Input
		}
		postponeEffects(list, sorted, keys)
	}
	return r
}

// ordered adds ORDER BY, DISTINCT ON (per), OFFSET and LIMIT.
func (b *binder) ordered(n operators.Node, q *syntax.Query, order []eval.Order, per []*eval.Expr, s *scope) operators.Node {
	k := b.newBlock(relation{node: n}, s)
	limit := &operators.Limit{Count: k.limit(q.Limit), Offset: k.limit(q.Offset)}
	n = k.node
	for i, o := range order {
		if hasRank(o.By) {
			n, order[i].By = b.computed(n, rankOf(o.By))
		}
	}
	if order != nil {
		n = &operators.Sort{Input: n, Order: order}
	}
	if per != nil {
		n = &operators.Limit{Input: n, Count: eval.Integer(1), Per: per}
	}
	if q.Limit == nil && q.Offset == nil {
		return n
	}
	for i := 0; q.Ties && i < len(order); i++ {
		limit.Ties = append(limit.Ties, order[i].By)
	}
	if sort, ok := n.(*operators.Sort); ok && limit.IsFixed() {
		sort.Top = limit
	}
	limit.Input = n
	return limit
}

// limit binds LIMIT or OFFSET, which may have subqueries and columns of outer queries.
func (k *block) limit(e *syntax.Expr) *eval.Expr {
	if e == nil {
		return nil
	}
	n := k.expr(e)
	if k.at = e.At; !k.fits(n, bigint) && !eval.IsNumber(n.Type) {
		eval.FailAs(sqlstate.DatatypeMismatch, "%s is of type %s, but %s is required", n, n.Type, bigint)
	}
	return k.convert(n, bigint)
}

// computed gives an expression a column, so that it is evaluated once for a row.
func (b *binder) computed(n operators.Node, e *eval.Expr) (operators.Node, *eval.Expr) {
	if e.Op == eval.OpColumn {
		return n, e
	}
	c := b.columnFor(e.String(), e.Type, e)
	return &operators.Project{Input: n, Exprs: []*eval.Expr{e}, As: []int{c.Index}}, c
}

func (k *block) rowCount(e *syntax.Expr) *eval.Expr {
	if e == nil {
		return nil
	}
	n := k.as(e, bigint)
	if !n.Fixed() {
		eval.Failf("the offsets of a window frame must be constants or bind parameters")
	}
	return n
}

func (k *block) where(e *syntax.Expr) {
	switch {
	case e == nil:
	case e.Kind == syntax.Call && e.Text == "AND":
		for _, a := range e.Args {
			k.where(a)
		}
	case e.Kind == syntax.Subquery && len(e.Args) == 1 && e.Args[0].IsRow():
		holds := k.rowSubquery(e, true)
		k.node = filter(k.node, holds)
	default:
		holds := k.as(k.anyAsIn(e), boolean)
		// As a join, IN takes part in the order of joins, and finds rows by key.
		if a, ok := k.node.(*operators.Apply); ok && a.As == holds && a.Test == "=" && a.Domain == nil && !a.Left.Volatile() {
			sub, value := k.computed(a.Sub, a.Value)
			k.node, holds = &operators.Join{Inputs: []operators.Node{a.Input, distinct(sub, value)}}, eval.Compare("=", a.Left, value)
		}
		all := k.conjuncts(holds)
		k.node, k.conditions = filter(k.node, all...), append(k.conditions, all...)
	}
}

func (k *block) items(list []syntax.Item) (fields []field) {
	for _, item := range list {
		if item.Kind != syntax.Star {
			f := field{Expr: k.expr(item.Expr)}
			f.name, f.postgresName = k.namesOf(item)
			fields = append(fields, f)
			k.noteItem(item, fields[len(fields)-1:])
			continue
		}
		all := k.star(item.Expr)
		k.noteItem(item, all)
		for _, f := range all {
			fields = append(fields, field{Expr: f.Expr, name: f.name, postgresName: f.postgresName})
		}
		if len(fields) > MaxColumns {
			eval.FailAs(sqlstate.ProgramLimitExceeded, "a select list may have at most %d columns", MaxColumns)
		}
	}
	return fields
}

// key is an item of the select list, by its number or name, or else an expression.
func (k *block) key(e *syntax.Expr, items []field) *eval.Expr {
	if k.at = e.At; e.Kind == syntax.Number {
		n, err := strconv.Atoi(e.Text)
		if err != nil || n < 1 || n > len(items) {
			eval.FailAs(sqlstate.InvalidColumnReference, "position %s is not in the select list", e.Text)
		}
		if k.noteNumbered(items); k.notesNames() {
			k.viewNames.uses[e.At] = nameUse{origin: items[n-1].name}
		}
		return k.settle(items[n-1].Expr)
	}
	if e.Kind == syntax.Name {
		k.noteUse(e, noColumn, "")
	}
	if e.Kind == syntax.Name && len(e.Path) == 1 && (k.clause != overRows || lookup(k.scope.fields, e.Path...) == nil) {
		if f := lookup(items, e.Path...); f != nil {
			position := 1 + slices.IndexFunc(items, func(item field) bool { return item.Expr == f.Expr })
			k.noteUse(e, "result column", " "+strconv.Itoa(position)+" ")
			return k.settle(f.Expr)
		}
		if f, _ := k.scope.find(e.Path); f == nil && byPostgresName(items, e.Path) != nil {
			return k.settle(byPostgresName(items, e.Path).Expr)
		}
	}
	x := k.settle(k.expr(e))
	if x.Volatile() { // ORDER BY random() means the select list's random()
		if i := slices.IndexFunc(items, func(f field) bool { return f.WrittenAs(x) }); i >= 0 {
			return items[i].Expr
		}
	}
	return x
}

// grouping adds GROUP BY, HAVING, and the steps that waited for them.
func (k *block) grouping(sel *syntax.Select, items []field) lifter {
	g, later := &k.group, k.later
	k.later = nil
	k.enter(overRows)
	sets := k.groupBy(sel, items, later)
	k.noteBuckets(g.Keys)
	if k.enter(overGroups); sel.Having != nil {
		having := &operators.Filter{Where: k.conjuncts(k.as(sel.Having, boolean))}
		k.later = append(k.later, having)
	}
	lift := lifter{block: k, keys: slices.Clone(g.Keys), sets: sets}
	grouped := sel.Group != nil || g.Calls != nil || sel.Having != nil || k.groupings != nil
	if g.Calls != nil && k.readsSamples() {
		k.skipMarks(&k.node)
	} else if !grouped && k.readsSamples() {
		k.skipMarksInWindows(k.node, later)
	}
	if grouped {
		if lift.rows, g.Input = operators.Outputs(k.node), k.node; len(sets) == 1 {
			k.node = k.groupOnce(sets[0])
		} else {
			k.node = k.groupBySets(sets)
		}
	}
	k.fillGaps(lift.keys, len(sets))
	for _, n := range k.expands {
		later = append(later, n)
	}
	k.at = sel.Items[0].At
	for _, n := range append(k.later, later...) {
		lift.step(n)
		*n.Shape().Inputs[0], k.node = k.node, n
	}
	return lift
}

// lifter rewrites expressions over rows as ones over their groups.
type lifter struct {
	*block
	rows eval.Set     // the columns before the groups; empty without groups
	keys []*eval.Expr // as GROUP BY has them
	sets []eval.Set   // of positions in keys
}

func (l lifter) all(places ...**eval.Expr) {
	if l.rows.Empty() && l.keys == nil {
		return
	}
	for _, p := range places {
		*p = (*p).Replace(func(e *eval.Expr) *eval.Expr {
			l.check()
			// A constant elsewhere stays one, even where a grouping set makes the key NULL.
			if i := slices.IndexFunc(l.keys, e.Equal); i >= 0 && (!e.Fixed() || e == l.keys[i]) {
				return l.columns[l.group.As[i]]
			}
			if e.Op == eval.OpColumn && l.rows.Has(e.Index) && !l.dependent(e) {
				eval.FailAs("42803", "column %s must appear in GROUP BY or be used in an aggregate function, "+
					"such as any_value(%[1]s)", e.Name)
			}
			return nil
		})
	}
}

func (l lifter) list(list []*eval.Expr) {
	for i := range list {
		l.all(&list[i])
	}
}

func (l lifter) order(list []eval.Order) {
	for i := range list {
		l.all(&list[i].By)
	}
}

func (l lifter) step(n operators.Node) {
	switch n := n.(type) {
	case *operators.Filter:
		l.list(n.Where)
	case *operators.Project:
		l.list(n.Exprs)
	case *operators.Expand:
		for _, g := range n.Calls {
			l.list(g.Args)
		}
	case *operators.Apply:
		l.all(&n.Left, &n.When)
		l.list(n.Outer)
	case *operators.Window:
		l.all(&n.Call.Filter, &n.Start.Offset, &n.End.Offset)
		l.list(n.Call.Args)
		l.list(n.Partition)
		l.order(n.Call.Order)
		l.order(n.Order)
		for i, o := range n.Order {
			l.node, n.Order[i].By = l.computed(l.node, o.By)
		}
		for i, e := range n.Partition {
			l.node, n.Partition[i] = l.computed(l.node, e)
		}
	}
}
