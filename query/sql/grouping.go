package sql

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Grouping sets are one Group. Below it, each row is repeated for each set, with the set's number as a further key and
// with NULL for the keys that the set lacks. Aggregates read the original columns.

// Limits of GROUP BY, which are PostgreSQL's.
const (
	MaxGroupingSets  = 4096
	maxCubeElements  = 12
	maxGroupingFlags = 31 // arguments of grouping()
)

// groupingCall is grouping(args), whose column has a bit for each argument that the row's set lacks.
type groupingCall struct {
	args []*eval.Expr
	as   *eval.Expr
}

func init() {
	constructs["grouping"] = func(k *block, e *syntax.Expr) *eval.Expr {
		if k.clause == overRows {
			eval.FailAs("42803", "grouping() is not allowed in WHERE, ON, GROUP BY or an aggregate")
		}
		takes(e.Text, len(e.Args), 1, maxGroupingFlags)
		defer k.enter(k.enter(overRows))
		args := k.exprs(e.Args)
		for _, c := range k.groupings {
			if slices.EqualFunc(c.args, args, (*eval.Expr).Equal) {
				return c.as
			}
		}
		as := k.column(k.title(e), types.IntType)
		k.groupings = append(k.groupings, groupingCall{args, as})
		return as
	}
}

func isGroupingList(e *syntax.Expr) bool {
	return e.Kind == syntax.Call && slices.Contains([]string{"ROW", "ROLLUP", "CUBE", "GROUPING SETS"}, e.Text)
}

// bindGroupedParts binds the subqueries and set-returning functions of GROUP BY before the select list, which then
// finds their columns by their text.
func (k *block) bindGroupedParts(elements []*syntax.Expr, items []syntax.Item) {
	for _, e := range elements {
		if isGroupingList(e) {
			k.bindGroupedParts(e.Args, items)
			continue
		}
		for i, item := range items {
			if e.Kind == syntax.Number && item.Kind == syntax.Star {
				break
			}
			if e.Kind == syntax.Number && e.Text == strconv.Itoa(i+1) ||
				e.Kind == syntax.Name && len(e.Path) == 1 && e.Path[0] == item.Alias && lookup(k.scope.fields, item.Alias) == nil {
				e = item.Expr
				break
			}
		}
		k.bindParts(e)
	}
}

func (k *block) bindParts(e *syntax.Expr) {
	if e.Kind != syntax.Subquery && !isSetFunction(e) {
		for _, a := range e.Args {
			k.bindParts(a)
		}
		return
	}
	k.allowsSets = true
	k.groupedParts[k.textOf(e)] = k.expr(e)
	k.allowsSets = false
}

// groupingSets binds an element of GROUP BY. It returns its sets, as positions in the keys of the group.
func (k *block) groupingSets(e *syntax.Expr, items []field) (sets []eval.Set) {
	if !isGroupingList(e) {
		key := k.key(e, items)
		i := slices.IndexFunc(k.group.Keys, key.Equal)
		if i < 0 {
			i, k.group.Keys = len(k.group.Keys), append(k.group.Keys, key)
		}
		return []eval.Set{eval.SetOf(i)}
	}
	if e.Text == "CUBE" && len(e.Args) > maxCubeElements {
		eval.FailAs("54011", "CUBE may have at most %d elements", maxCubeElements)
	}
	if e.Text != "GROUPING SETS" {
		sets = []eval.Set{nil}
	}
	for _, a := range e.Args {
		switch part := k.groupingSets(a, items); e.Text {
		case "ROW":
			sets = k.crossSets(sets, part)
		case "CUBE":
			sets = k.crossSets(sets, append(part, nil))
		case "ROLLUP":
			sets = slices.Insert(sets, 0, sets[0].Or(part[0]))
		default:
			sets = append(sets, part...)
		}
		checkSets(len(sets))
	}
	return sets
}

func checkSets(n int) {
	if n > MaxGroupingSets {
		eval.FailAs("54001", "GROUP BY may have at most %d grouping sets", MaxGroupingSets)
	}
}

func (b *binder) crossSets(left, right []eval.Set) (sets []eval.Set) {
	checkSets(len(left) * len(right))
	b.check()
	for _, l := range left {
		for _, r := range right {
			sets = append(sets, l.Or(r))
		}
	}
	return sets
}

// groupBy binds GROUP BY into the keys of the block's group, and returns the grouping sets. later are the steps of the
// select list that come after the groups.
func (k *block) groupBy(sel *syntax.Select, items []field, later []operators.Node) []eval.Set {
	g, sets := &k.group, []eval.Set{nil}
	for _, e := range sel.Group {
		sets = k.crossSets(sets, k.groupingSets(e, items))
	}
	made := g.Shape().Makes.Or(k.setColumns)
	for _, n := range later {
		made = made.Or(n.Shape().Makes)
	}
	for _, c := range k.groupings {
		made = made.Or(eval.ColumnsOf(c.as))
	}
	for _, key := range g.Keys {
		if !eval.ColumnsOf(key).And(made).Empty() {
			eval.FailAs("42803", "GROUP BY cannot refer to an aggregate, window function or subquery in the select list")
		}
		_, as := k.computed(nil, key)
		if len(sets) > 1 && key.Op == eval.OpColumn && !operators.Outputs(k.node).Has(key.Index) {
			as = k.column(key.Name, key.Type) // a column of an outer query keeps its value there
			as.Declared = key.Declared
		}
		g.As, k.Groups = append(g.As, as.Index), true
	}
	if !sel.GroupDistinct {
		return sets
	}
	var distinct []eval.Set
	for _, s := range sets {
		if k.check(); !slices.ContainsFunc(distinct, func(o eval.Set) bool { return s.In(o) && o.In(s) }) {
			distinct = append(distinct, s)
		}
	}
	return distinct
}

// groupingValue is the value of grouping() for the rows of a set.
func (k *block) groupingValue(c groupingCall, keys []*eval.Expr, set eval.Set) (bits int64) {
	for _, a := range c.args {
		i := slices.IndexFunc(keys, a.Equal)
		if i < 0 {
			eval.FailAs("42803", "the arguments of grouping() must be expressions of GROUP BY; %s is not", a)
		}
		if bits <<= 1; !set.Has(i) {
			bits |= 1
		}
	}
	return bits
}

// groupOnce completes a group that has one set, and returns the top of its tree.
func (k *block) groupOnce(set eval.Set) operators.Node {
	g := &k.group
	if g.Keys == nil {
		g.Seed = &operators.One{}
	}
	if k.groupings == nil {
		return g
	}
	p := &operators.Project{Input: g}
	for _, c := range k.groupings {
		value := k.convert(eval.Integer(k.groupingValue(c, g.Keys, set)), c.as.Type)
		p.Exprs, p.As = append(p.Exprs, value), append(p.As, c.as.Index)
	}
	return p
}

// groupBySets completes a group that has several sets.
func (k *block) groupBySets(sets []eval.Set) operators.Node {
	g := &k.group
	keys := slices.Clone(g.Keys)
	var table []*eval.Vector // a row for each set
	var columns []*eval.Expr
	addColumn := func(as *eval.Expr, value func(set int) int64) *eval.Expr {
		k.charge(9 * len(sets))
		k.check()
		v := eval.NewVector(as.Type, len(sets))
		for i := range sets {
			v.I[i] = value(i)
		}
		table, columns = append(table, v), append(columns, as)
		return as
	}
	masked, nulls := &operators.Project{}, &operators.Project{}
	for i, key := range keys {
		if g.Input, key = k.computed(g.Input, key); !slices.ContainsFunc(sets, func(s eval.Set) bool { return !s.Has(i) }) {
			g.Keys[i] = key
			continue
		}
		has := addColumn(k.column("grouped by "+key.Name, boolean), func(set int) int64 {
			return int64(eval.SetOf(i).And(sets[set]).Len())
		})
		null := eval.Constant(key.Type, nil)
		g.Keys[i] = k.column(key.Name, key.Type)
		g.Keys[i].Declared = key.Declared
		masked.Exprs = append(masked.Exprs, eval.Form(eval.OpCase, key.Type, has, key, null))
		masked.As, nulls.Exprs = append(masked.As, g.Keys[i].Index), append(nulls.Exprs, null)
	}
	more := []*eval.Expr{addColumn(k.column("grouping set", bigint), func(set int) int64 { return int64(set) })}
	for _, c := range k.groupings {
		more = append(more, addColumn(c.as, func(set int) int64 { return k.groupingValue(c, keys, sets[set]) }))
	}
	for _, c := range more {
		g.Keys, g.As = append(g.Keys, c), append(g.As, c.Index)
	}
	var all, empty []int
	for i, s := range sets {
		if all = append(all, i); s.Empty() {
			empty = append(empty, i)
		}
	}
	repeat := func(n operators.Node, rows []int) operators.Node {
		return &operators.Expand{Input: n, Calls: []*eval.Generator{eval.Listed(table, rows, columns)}}
	}
	masked.Input = repeat(g.Input, all)
	if g.Input = masked; empty != nil { // an empty set has a row even if the input has none
		nulls.Input, nulls.As = repeat(&operators.One{}, empty), masked.As
		g.Seed, g.BeyondSeed = nulls, true
	}
	return g
}

// primaryKey gives the columns of the table's primary key, or nil if the statement cannot see all of them.
func (s *Scan) primaryKey() []*eval.Expr { return s.selected(s.Table.Key()) }

// selected gives some columns of the table, or nil if the statement cannot see all of them.
func (s *Scan) selected(columns []*schema.Column) (key []*eval.Expr) {
	for _, c := range columns {
		i := slices.IndexFunc(s.Selectors, func(sel Selector) bool { return !sel.Computed && sel.Name == c.Name })
		if i < 0 {
			return nil
		}
		key = append(key, s.Selectors[i].Expr)
	}
	return key
}

// dependent makes a column a key of the group if its table's primary key is in every grouping set: it then has one
// value in each group. For a tag of a series table, the partition key suffices.
func (l lifter) dependent(column *eval.Expr) bool {
	for _, scan := range l.Scans {
		at := slices.IndexFunc(scan.Selectors, func(s Selector) bool { return s.Index == column.Index })
		if at < 0 {
			continue
		}
		key := scan.primaryKey()
		if x := scan.Table.PrimaryIndex(); x != nil && !x.IsDeferrable() {
			key = scan.selected(x.Columns(scan.Table))
		}
		if scan.Selectors[at].Tag != "" && key != nil {
			key = key[:len(scan.Table.PartitionKey)]
		}
		for _, part := range key {
			i := slices.IndexFunc(l.keys, part.Equal)
			if i < 0 || slices.ContainsFunc(l.sets, func(s eval.Set) bool { return !s.Has(i) }) {
				return false
			}
		}
		if g := &l.group; key != nil && !slices.Contains(g.As, column.Index) {
			g.Keys, g.As = append(g.Keys, column), append(g.As, column.Index)
		}
		return key != nil
	}
	return false
}

// setsInTwoSteps has the pages below grouping sets grouped by all their keys, so that only groups are repeated for
// each set. It returns nil if g has no sets, or its aggregates cannot be merged.
func (b *binder) setsInTwoSteps(g *operators.Group) operators.Node {
	masked, ok := g.Input.(*operators.Project)
	if !ok {
		return nil
	}
	repeat, ok := masked.Input.(*operators.Expand)
	if !ok || len(repeat.Shape().Exprs) > 0 {
		return nil
	}
	keys := eval.ColumnsOf(slices.Concat(masked.Exprs, g.Keys)...).And(operators.Outputs(repeat.Input))
	all := distinct(repeat.Input, b.columnsOf(keys)...)
	if all.Calls = g.Calls; keys.Empty() || !all.Shape().Reads.In(operators.Outputs(repeat.Input)) {
		return nil
	}
	out, ok := b.inTwoSteps(all).(*operators.Project)
	if !ok {
		return nil
	}
	final := out.Input.(*operators.Group)
	repeat.Input, final.Input = final.Input, masked
	final.Keys, final.As, final.Seed, final.BeyondSeed = g.Keys, g.As, g.Seed, g.BeyondSeed
	return out
}
