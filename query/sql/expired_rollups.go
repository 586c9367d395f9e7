package sql

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file reads the expired part of a table with 'keep_rollup' from its rollup table. A GROUP BY of a function of the
// time gets the rollups, or fails, and so does another aggregate with a condition on the time. One without
// is about the kept points, and says so in a warning.

// longestKeep is how far before the cut-off a bound of the time is looked for.
const longestKeep = 100 * 366 * 24 * time.Hour

// hasExpired reports whether some of a table's points may be left only as rollups.
func (s *Scan) hasExpired() bool {
	series := s.Table.Series
	return series != nil && series.KeepRollup > 0 && series.Oldest != math.MinInt64
}

// selectorOf returns the scan's column for a column of its table, or nil.
func (s *Scan) selectorOf(name string) *eval.Expr {
	if i := slices.IndexFunc(s.Selectors, func(c Selector) bool { return !c.Computed && c.Name == name }); i >= 0 {
		return s.Selectors[i].Expr
	}
	return nil
}

func (s *Scan) time() *eval.Expr { return s.selectorOf(s.Table.Clustering[0].Name) }

// noteBuckets marks the scans whose time buckets are among the keys of a GROUP BY.
func (b *binder) noteBuckets(keys []*eval.Expr) {
	for _, s := range b.Scans {
		s.noteBuckets(keys)
	}
}

// times returns the columns that have the time, or a CQL function of it.
func (s *Scan) times() (columns eval.Set) {
	isTime := func(e cql.Expr) bool {
		c, ok := e.(*cql.Column)
		return ok && c.Name == s.Table.Clustering[0].Name
	}
	for _, sel := range s.Selectors {
		if sel.Expr == s.time() || sel.Computed && hasPart(sel.CQL, isTime) {
			columns = columns.Or(eval.SetOf(sel.Index))
		}
	}
	return columns
}

// groupsByTime reports whether a key is a function of the time, other than the time itself or a test of it.
func (s *Scan) groupsByTime(keys []*eval.Expr) bool {
	return s.time() != nil && slices.ContainsFunc(keys, func(key *eval.Expr) bool {
		return operators.HasTimeBucket(s.time(), key) ||
			key.Relabelled() != s.time() && key.Type.Kind != types.Boolean && !key.Columns().And(s.times()).Empty()
	})
}

func (s *Scan) noteBuckets(keys []*eval.Expr) {
	if s.hasExpired() && !s.withRollups && s.groupsByTime(keys) {
		s.lacksExpired = "they are used only by a plain GROUP BY of the table itself, without joins, grouping sets, " +
			"DISTINCT, unions or a WITH query that is read twice"
	}
}

// noteBucketsBelow is noteBuckets for the scans whose time has another column above a subquery, a union or a shared WITH
// query. where are the conditions between the node and its aggregate.
func (b *binder) noteBucketsBelow(n operators.Node, keys, where []*eval.Expr) {
	b.check()
	n, over := below(n)
	keys, where = over(keys...), over(where...)
	switch n := n.(type) {
	case *Scan:
		n.aggregated = append(n.aggregated, where)
		n.noteBuckets(keys)
	case *operators.Filter:
		b.noteBucketsBelow(n.Input, keys, slices.Concat(where, n.Where))
	case *operators.Group:
		if len(n.Calls) == 0 { // as for DISTINCT; another is rewritten or noted by itself
			b.noteBucketsBelow(&operators.Project{Input: n.Input, Exprs: n.Keys, As: n.As}, keys, where)
		}
	case *operators.Lateral:
		b.noteBucketsBelow(n.Input, keys, where)
		b.noteBucketsBelow(n.Sub, keys, where)
	case *operators.Shared:
		b.noteBucketsBelow(n.Input, keys, where)
	default:
		for _, input := range n.Shape().Inputs {
			b.noteBucketsBelow(*input, keys, where)
		}
	}
}

// CheckExpired fails if a statement needs the expired points of the scan's table, and their rollups can't stand for them.
// It returns a warning for an aggregate without a bound of the time, which is about the kept points.
func (s *Scan) CheckExpired(x *eval.Run) (warnings []string) {
	if s.Table.Series == nil || s.Table.Series.Oldest == math.MinInt64 && !s.ofDelete {
		return nil
	}
	if s.ofDelete || s.lacksExpired != "" && s.aggregated == nil {
		return s.checkPeriod(x, s.Where)
	}
	for _, above := range s.aggregated {
		warnings = append(warnings, s.checkPeriod(x, slices.Concat(s.Where, above))...)
	}
	return slices.Compact(warnings)
}

// checkPeriod is CheckExpired for the times that meet some conditions.
func (s *Scan) checkPeriod(x *eval.Run, where []*eval.Expr) (warnings []string) {
	series, r := s.Table.Series, SeriesRead{First: math.MinInt64, Last: math.MaxInt64}
	r.Time = s.time()
	if s.ofDelete {
		series = series.DueAt(x.Now)
	}
	for _, e := range where {
		if !r.narrow(x, e) && r.Time != nil {
			first, last := operators.PeriodOf(x, r.Time, e, series.Cutoff()-series.Ticks(longestKeep), series.Cutoff())
			r.First, r.Last = max(r.First, first), min(r.Last, last)
		}
	}
	switch {
	case r.First >= series.Cutoff() || r.First > r.Last:
	case s.ofDelete && !s.hasExpired(): // The scan finds all points, and the deletion of a single one that is due fails.
		if s.deleted && plan.DividesRollup(series, r.First, r.Last) {
			eval.Fail(plan.DividedRollupError(s.Table))
		}
	case s.ofDelete && !s.withRollups:
		eval.FailAs(sqlstate.FeatureNotSupported, "the points of %s before %s have expired, and this DELETE cannot find "+
			"their rollups: add the condition %s, or delete by the partition key or tags and whole steps of time alone",
			s.Table.FullName(), series.TimeOf(series.Cutoff()).Format(time.RFC3339), s.keptCondition(series))
	case s.lacksExpired != "":
		eval.FailAs(sqlstate.FeatureNotSupported, "%s", s.expiredMessage(s.lacksExpired))
	case !s.withRollups:
		return eval.Must(plan.CheckExpired(s.Table, r.First, r.Last))
	case plan.DividesRollup(series, r.First, r.Last):
		eval.Fail(plan.DividedRollupError(s.Table))
	}
	return nil
}

// keptCondition is the text of a condition that the kept points meet.
func (s *Scan) keptCondition(series *schema.Series) string {
	at := s.Table.Clustering[0]
	if at.Type.Kind == types.Bigint {
		return fmt.Sprint(at.Name, " >= ", series.Cutoff())
	}
	return at.Name + " >= " + types.QuoteString(series.TimeOf(series.Cutoff()).Format(time.RFC3339))
}

func (s *Scan) expiredMessage(why string) string {
	t := s.Table
	cutoff := t.Series.TimeOf(t.Series.Cutoff()).Format(time.RFC3339)
	return fmt.Sprintf("the points of %s before %s have expired, and their rollups cannot answer this query: %s; "+
		"add the condition %s, or query table %s", s.Title(), cutoff, why, s.keptCondition(t.Series), t.CompanionName())
}

// expired is the rewriting of one Group.
type expired struct {
	*binder
	points, rollups *Scan
	why             string   // the rollups can't answer
	masked          []string // the masked columns whose summaries the query reads
	numbers         string   // only the points count in which this column is not NaN; "": all do
}

// withExpired returns a Group, or operators that give the same with the expired points. Its conditions were pushed.
func (b *binder) withExpired(g *operators.Group) operators.Node {
	if !slices.ContainsFunc(b.Scans, func(s *Scan) bool { return s.Table.Series != nil }) {
		return g
	}
	bottom, over := below(g.Input)
	s, ok := bottom.(*Scan)
	byTime := ok && s.hasExpired() && s.groupsByTime(over(g.Keys...))
	deletes := ok && s.deleted
	if !deletes && (len(g.Calls) > 0 || !ok || byTime) {
		b.noteBucketsBelow(g.Input, g.Keys, nil)
	}
	if !ok || !s.hasExpired() || g.Seed != nil && len(g.Keys) > 0 || !byTime && !deletes && !s.isAboutAPeriod(g, over(g.Keys...)) {
		return g
	}
	table := b.plan.Catalog.Keyspaces[s.Table.Keyspace].Companion(s.Table)
	if table == nil { // the points expired before the table had 'keep_rollup'
		s.lacksExpired = ""
		return g
	}
	if i := slices.IndexFunc(g.Calls, func(c *eval.Call) bool { return unmergeable(c) || c.User != nil }); i >= 0 {
		if byTime {
			s.lacksExpired = "they have nothing for " + g.Calls[i].As.Name
		}
		return g
	}
	e := &expired{binder: b, points: s}
	needs := b.plan.Needs
	e.rollups = b.table(&syntax.From{Database: settings.DefaultDatabase, Keyspace: table.Keyspace, Name: table.Name}).node.(*Scan)
	b.plan.Needs = needs // a role that may read the points may read their rollups
	recent := &operators.Group{Input: bottom, Keys: over(g.Keys...), As: g.As}
	steps := b.newSteps(g, recent, nil)
	for _, c := range g.Calls {
		own := *c
		own.Args, own.Filter = over(c.Args...), over(c.Filter)[0]
		steps.give(c, steps.merged(&own))
	}
	old := e.group(recent)
	if byTime {
		s.lacksExpired = e.why
	}
	if e.why != "" || !byTime && e.masked != nil {
		return g
	}
	s.withRollups, e.rollups.aggregated = true, [][]*eval.Expr{nil}
	e.rollups.ofDelete = deletes && e.rollups.hasExpired()
	steps.final.Input = &operators.Union{Inputs: []operators.Node{old, recent}, Columns: recent.Shape().Makes}
	return steps.out
}

// isAboutAPeriod reports whether a Group aggregates the points that meet a condition on the time, and has no key with it.
func (s *Scan) isAboutAPeriod(g *operators.Group, keys []*eval.Expr) bool {
	return len(g.Calls) > 0 && !eval.ColumnsOf(s.Where...).And(s.times()).Empty() && eval.ColumnsOf(keys...).And(s.times()).Empty()
}

// skipsNaN returns the column of a condition `column <> 'NaN'`, if its rollups leave NaN out anyway; or "".
func (e *expired) skipsNaN(c *eval.Expr) string {
	if c.Op != "<>" || c.Args[1].Op != eval.OpValue || c.Args[1].Value.Class != eval.Floats || !math.IsNaN(c.Args[1].Value.F[0]) {
		return ""
	}
	if column, ok := e.points.Table.Column(e.fieldOf(c.Args[0])); ok && plan.MayHaveStaleMarks(e.points.Table, column) {
		return column.Name
	}
	return ""
}

// group returns the operators that give from the rollup table what a Group would give of the expired points.
func (e *expired) group(like *operators.Group) operators.Node {
	name := e.points.Table.Clustering[0].Name
	start, last := e.stored(name, e.points.time()), e.stored(name+schema.RollupLast, e.points.time())
	at := e.rollups.time()
	cutoff := eval.Constant(at.Type, types.AppendInt64(nil, e.points.Table.Series.Cutoff()))
	where := []*eval.Expr{eval.Compare("<", at, cutoff)}
	for _, c := range e.points.Where { // a step counts if all of it meets the conditions
		if e.points.skipsMarks(c) { // so did the query that wrote the rollups
			continue
		}
		if name := e.skipsNaN(c); name != "" && e.numbers == "" {
			e.numbers = name
			where = append(where, eval.Compare(">", e.stored(name+schema.RollupCount, eval.Integer(0)), eval.Constant(bigint, make([]byte, 8))))
			continue
		}
		if where = append(where, e.at(c, start)); !eval.ColumnsOf(c).Has(e.points.time().Index) {
			continue
		}
		if terms := operators.TimeTerms(e.points.time(), c); len(terms) != 1 || terms[0] != c {
			e.why = "they cannot decide " + c.String()
		}
		where = append(where, e.at(c, last))
	}
	e.rollups.Where = where
	g := &operators.Group{Input: e.rollups}
	out := &operators.Project{Input: g}
	give := func(value *eval.Expr, as int) {
		out.Exprs, out.As = append(out.Exprs, eval.Cast(value, e.columns[as].Type)), append(out.As, as)
	}
	for i, key := range like.Keys {
		value := e.at(key, start)
		for _, term := range operators.TimeTerms(e.points.time(), key) {
			value = eval.Required(value, eval.Same(e.at(term, start), e.at(term, last)), sqlstate.FeatureNotSupported,
				e.points.expiredMessage("its buckets do not consist of whole steps of the rollups"))
		}
		column := e.column(e.columns[like.As[i]].Name, key.Type)
		g.Keys, g.As = append(g.Keys, value), append(g.As, column.Index)
		give(column, like.As[i])
	}
	for _, c := range like.Calls {
		merge := e.merge(c)
		if merge == nil {
			e.why = "they have nothing for " + c.As.Name
			return nil
		}
		g.Calls = append(g.Calls, merge)
		give(merge.As, c.As.Index)
	}
	if len(g.Keys) > 0 {
		g.Keys[0] = e.requireSummaries(g.Keys[0])
	}
	out.Hides = g.Shape().Makes
	return out
}

// stored returns a column of the rollup table with the type of one of the points. It is NULL if there is none: the
// column was added after the last window expired.
func (e *expired) stored(name string, like *eval.Expr) *eval.Expr {
	c := e.rollups.selectorOf(name)
	switch {
	case c == nil:
		return eval.Constant(like.Type, nil)
	case c.Type.Kind == types.Timestamp && !c.Type.Equal(like.Type): // the same milliseconds, as a wall clock
		return eval.Form(eval.OpCast, like.Type, c)
	}
	return c
}

// sumOf returns a field's stored sum. It fails, as the sum of the points did, where finite doubles have overflowed.
func (e *expired) sumOf(field string, like *eval.Expr) *eval.Expr {
	sum := e.stored(field+schema.RollupSum, like)
	if sum.Type.Kind != types.Double {
		return sum
	}
	return eval.RowFunction("checked_sum", sum.Type, 3, func(_ *eval.Run, args []*eval.Vector, i int) any {
		if math.IsInf(args[0].F[i], 0) && !math.IsInf(args[1].F[i], 0) && !math.IsInf(args[2].F[i], 0) {
			eval.FailAs(sqlstate.NumericValueOutOfRange, "value out of range: overflow")
		}
		return args[0].F[i]
	}, sum, e.convert(e.stored(field+schema.RollupMin, sum), double), e.convert(e.stored(field+schema.RollupMax, sum), double))
}

// at says an expression of the points' partition key and time in terms of the rollup table, for one time of a step.
func (e *expired) at(x, time *eval.Expr) *eval.Expr {
	if x.Volatile() {
		e.why = "they cannot decide " + x.String()
	}
	return x.Replace(func(c *eval.Expr) *eval.Expr {
		i := slices.IndexFunc(e.points.Selectors, func(s Selector) bool { return s.Expr == c })
		if i < 0 {
			return nil
		}
		read := e.points.Selectors[i]
		switch column, _ := e.points.Table.Column(read.Name); {
		case c == e.points.time():
			return time
		case read.Tag != "":
			k := slices.IndexFunc(e.rollups.Selectors, func(s Selector) bool { return s.ID == read.ID })
			if k < 0 {
				read.Expr, k = e.column(c.Name, c.Type), len(e.rollups.Selectors)
				e.rollups.Selectors = append(e.rollups.Selectors, read)
			}
			return e.rollups.Selectors[k].Expr
		case !read.Computed && column != nil && column.Kind == schema.PartitionKey:
			return e.stored(column.Name, c)
		}
		e.why = "they cannot be filtered or grouped by " + c.Name
		return nil
	})
}

// fieldOf returns the name of the column with rollups that an expression is, or is a wider number of; or "".
func (e *expired) fieldOf(x *eval.Expr) string {
	if x = x.Relabelled(); x.Op == eval.OpCast && eval.ClassOf(x.Type) == eval.Decimals &&
		eval.ClassOf(x.Args[0].Type) == eval.Ints {
		x = x.Args[0].Relabelled()
	}
	c, ok := e.points.Table.Column(x.Name)
	if !ok || x != e.points.selectorOf(x.Name) || !slices.Contains(e.points.Table.RolledUp(), c) || e.numbers != "" && e.numbers != c.Name {
		return ""
	}
	if c.Mask != nil && !slices.Contains(e.masked, c.Name) {
		e.masked = append(e.masked, c.Name)
	}
	return c.Name
}

// requireSummaries makes a query fail on a step that shows no summary of a masked column which the query reads. The role
// then lacks UNMASK, or an earlier release, which left masked columns out, has summarised the step.
func (e *expired) requireSummaries(step *eval.Expr) *eval.Expr {
	for _, name := range e.masked {
		summarised := eval.Not(eval.IsNull(e.stored(name+schema.RollupCount, eval.Integer(0))))
		step = eval.Required(step, summarised, sqlstate.FeatureNotSupported,
			e.points.expiredMessage("they show nothing of the masked column "+name))
	}
	return step
}

// merge returns the aggregate of the rollup table that gives a partial aggregate of the points, or nil.
func (e *expired) merge(c *eval.Call) *eval.Call {
	time, timeName := e.points.time(), e.points.Table.Clustering[0].Name
	call := func(name string, args ...*eval.Expr) *eval.Call {
		t := args[0].Type
		if e.numbers != "" { // releases before 0.6.0 summarised NaN too
			most := e.stored(e.numbers+schema.RollupMax, e.points.selectorOf(e.numbers))
			args[0] = eval.Required(args[0], eval.Compare("<>", most, constant(double, "NaN")), sqlstate.FeatureNotSupported,
				e.points.expiredMessage("some of them include NaN"))
		}
		if name == "sum" && eval.ClassOf(t) != eval.Floats {
			t = decimal
		}
		return &eval.Call{Name: name, Args: args, As: e.column(c.As.Name, t)}
	}
	isTime := func(i int) bool { return operators.WithoutNanos(c.Args[i]) == time }
	end := map[string][3]string{ // of the values, of the first or last point, and of its time
		"min": {schema.RollupMin, schema.RollupFirst, schema.RollupFirstAt},
		"max": {schema.RollupMax, schema.RollupLast, schema.RollupLastAt},
	}
	suffixes, extreme := end[c.Name]
	if f := c.Filter; f != nil {
		if !extreme || !isTime(0) || f.Op != "NOT" || f.Args[0].Op != "is_null" || e.fieldOf(f.Args[0].Args[0]) == "" {
			return nil
		}
		at := e.stored(e.fieldOf(f.Args[0].Args[0])+suffixes[2], time)
		if c.Args[0].Op == eval.OpWithNanos {
			at = eval.CallWithNanos(at, eval.Integer(0))
		}
		return call(c.Name, at)
	}
	switch {
	case e.numbers != "" && c.Name == "count" && (len(c.Args) == 0 || isTime(0)):
		return call("sum", e.stored(e.numbers+schema.RollupCount, c.As))
	case e.numbers != "" && extreme && isTime(0):
		return call(c.Name, e.stored(e.numbers+suffixes[2], time))
	case c.Name == "count" && (len(c.Args) == 0 || isTime(0)):
		return call("sum", e.stored(timeName+schema.RollupCount, c.As))
	case extreme && isTime(0):
		return call(c.Name, e.stored(timeName+suffixes[1], time))
	}
	switch field := e.fieldOf(c.Args[0]); {
	case field == "":
	case c.Name == "count":
		return call("sum", eval.Form(eval.OpCoalesce, bigint, e.stored(field+schema.RollupCount, c.As), eval.Integer(0)))
	case c.Name == "sum":
		return call("sum", e.sumOf(field, c.As))
	case extreme:
		return call(c.Name, e.stored(field+suffixes[0], c.As))
	case extremeOf[c.Name] != "" && isTime(1):
		suffixes = end[extremeOf[c.Name]]
		return call(c.Name, e.stored(field+suffixes[1], c.As), e.stored(field+suffixes[2], time))
	}
	return nil
}

// noteWindow has an aggregate over a window warn of expired points, as one of a group does.
func (b *binder) noteWindow(w *operators.Window) {
	if eval.FoldOf(w.Call.Name) != nil && slices.ContainsFunc(b.Scans, func(s *Scan) bool { return s.Table.Series != nil }) {
		b.noteBucketsBelow(w.Input, nil, nil)
	}
}
