package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// deleteBySeries binds a DELETE of whole series, or of one period of them, as one deletion for each series. A tombstone
// for each point would be many times larger than the points. It reports false for any other statement.
func (b *writeBinder) deleteBySeries(k *block) bool {
	if b.st.Kind != "DELETE" || b.t.Series == nil || b.st.From != nil || b.st.Returning != nil || b.t.Masked() {
		return false
	}
	bounded, ok := b.selectsSeries(k.node)
	at := b.t.Clustering[0]
	if !ok || bounded && (len(b.t.Statics) > 0 || at.Type.Kind == types.Timeuuid) {
		return false
	}
	g, s := &operators.Group{Input: k.node}, &RowStatement{Columns: b.t.PartitionKey}
	for _, c := range b.t.PartitionKey {
		key := b.column(c.Name, b.current(c).Type)
		g.Keys, g.As, s.Values = append(g.Keys, b.current(c)), append(g.As, key.Index), append(s.Values, key)
	}
	call := func(name string, of *types.Type, args ...*eval.Expr) *eval.Expr {
		g.Calls = append(g.Calls, &eval.Call{Name: name, Args: args, As: b.column(name, of)})
		return g.Calls[len(g.Calls)-1].As
	}
	where := build.Equal(build.Names(b.t.PartitionKey)...)
	if time := b.current(at); bounded {
		where, s.Columns = b.scan.BySeries(true).Where, slices.Concat(s.Columns, []*schema.Column{at, at})
		s.Values = append(s.Values, b.wholeStep(call("min", time.Type, time), false), b.wholeStep(call("max", time.Type, time), true))
	}
	s.Plan = b.use(build.Delete(build.NameOf(b.t), where))
	b.w.Blind, b.w.Counts, b.input = s, call("count", bigint), g
	b.scan.deleted = true
	return true
}

// wholeStep moves the time of a point that has expired, or is due, to the first or the last tick of its step, whose
// rollup is deleted. Scan.CheckExpired has refused a DELETE of a part of such a step, by the same clock.
func (b *writeBinder) wholeStep(time *eval.Expr, last bool) *eval.Expr {
	if !b.t.Has(schema.TraitRollups) || b.plan.Catalog.Keyspaces[b.t.Keyspace].Companion(b.t) == nil {
		return time
	}
	series := b.t.Series
	step := series.Ticks(series.Rollup)
	return eval.Custom("step", time.Type, time, func(x *eval.Run, value []byte) []byte {
		tick := types.Int64(value)
		if !plan.HasRollupAt(series.DueAt(x.Now), tick) && tick >= series.Cutoff() {
			return value
		}
		if tick = types.FloorDiv(tick, step) * step; last {
			tick += step - 1
		}
		return types.AppendInt64(nil, tick)
	})
}

// selectsSeries reports whether all conditions on the scan either look at nothing but a series' key, or bound the time.
func (b *writeBinder) selectsSeries(n operators.Node) (bounded, ok bool) {
	if slices.ContainsFunc(b.t.PartitionKey, hasSeveralForms) { // GROUP BY would join series that are stored apart
		return false, false
	}
	var others eval.Set
	for _, s := range b.scan.Selectors {
		if c, isColumn := b.t.Column(s.Name); s.Tag == "" && (s.Computed || !isColumn || c.Kind != schema.PartitionKey) {
			others = others.Or(eval.SetOf(s.Index))
		}
	}
	for n != b.scan {
		f, isFilter := n.(*operators.Filter)
		if !isFilter {
			return false, false
		}
		for _, e := range f.Where {
			switch {
			case e.Volatile():
				return false, false
			case e.Columns().And(others).Empty():
			case operators.BoundsTime(b.scan.time(), e):
				bounded = true
			default:
				return false, false
			}
		}
		n = f.Input
	}
	return bounded, true
}
