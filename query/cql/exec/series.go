package exec

import (
	"bytes"
	"math"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// checkPoints refuses the rows of a statement that a series table cannot keep. A DELETE may name any time.
func (m *mutator) checkPoints(rows []row.Entry) error {
	t, now := m.w.Table, m.r.sources().Now() // not env.Now, which stays ahead after the clock was
	if m.ttl != 0 {
		return m.badTTL("A TTL cannot be set in series table %s: its points expire by their time, "+
			"with ALTER TABLE … WITH series = {'keep': '%ds'}", t.FullName(), m.ttl)
	}
	for i := range rows {
		tick, ok := t.PointTime(rows[i].Clustering)
		if !ok {
			return invalid("The time column %s of series table %s cannot be empty", t.Clustering[0].Name, t.FullName())
		}
		if m.w.Remove == plan.RemoveRows {
			continue
		}
		if err := t.CheckPoint(tick, now); err != nil {
			return schemaError(err)
		}
	}
	return nil
}

// checkExpired applies plan.CheckExpired to a client's aggregate of a series table.
func (w *walk) checkExpired() error {
	t := w.sel.Table
	if t.Series == nil || !w.sel.Grouped || !w.r.plan.Written {
		return nil
	}
	first, last, ok := timesOf(&w.r.env, w.sel.Where)
	if !ok {
		return nil
	}
	warnings, err := plan.CheckExpired(t, first, last)
	w.r.warnings = append(w.r.warnings, warnings...)
	return err
}

// timesOf returns the ticks that a WHERE clause of a series table selects, if there are any.
func timesOf(env *plan.Env, where *plan.Where) (first, last int64, ok bool) {
	t := where.Table
	slices, empty, err := where.Slices(env)
	if err != nil || empty {
		return 0, 0, false
	}
	var in series.Span
	if n := len(slices); n > 0 {
		in = series.Span{Start: slices[0].Start, End: slices[n-1].End}
	}
	first, last = layoutOf(t).TimesOf(in)
	return first, last, true
}

// atStaleMark reports whether the row at hand is a staleness mark.
func (w *walk) atStaleMark() bool {
	v, _ := w.sel.Samples.Eval(&w.r.env) // reading a column cannot fail
	return len(v) == 8 && plan.IsStaleMark(types.Float64(v))
}

// deleteRollups appends the deletion of the rollups whose points a DELETE of a partition covers. It fails if the DELETE
// covers only some points of a rollup that exists, or that may be being written.
func (m *mutator) deleteRollups(dst []coordinator.Write, p plan.Partition) ([]coordinator.Write, error) {
	t := m.w.Table
	if m.w.Remove == plan.RemoveNothing || !t.Has(schema.TraitRollups) {
		return dst, nil
	}
	spans, _, err := m.w.Where.Slices(&m.r.env)
	if m.w.Remove == plan.RemovePartition {
		spans = []storeapi.Slice{{}}
	}
	for i := 0; i < len(spans) && err == nil; i++ {
		first, last := ticksIn(t, series.Span{Start: spans[i].Start, End: spans[i].End})
		dst, err = m.deleteSteps(dst, t, p, first, last)
	}
	return dst, err
}

// deleteSteps is deleteRollups for the ticks from first to last of one table. Its rollup table may have rollups too.
func (m *mutator) deleteSteps(
	dst []coordinator.Write, t *schema.Table, p plan.Partition, first, last int64,
) ([]coordinator.Write, error) {
	// A window that is due may be in the middle of its summary, which has an older timestamp than this DELETE.
	now := m.r.sources().Now()
	k, s := m.r.x.Catalog().Keyspaces[t.Keyspace], t.Series.DueAt(now)
	if k == nil || k.Companion(t) == nil || first >= s.Cutoff() || first > last {
		return dst, nil
	}
	rollups, key := k.Companion(t), m.w.Where.Clustering
	withinTicks := m.w.Remove == plan.RemoveRows || len(key) > 1 || len(key) == 1 && len(key[0].Columns) > 1
	if plan.DividesRollup(s, first, last) || withinTicks && (plan.HasRollupAt(s, first) || plan.HasRollupAt(s, last)) {
		return nil, plan.DividedRollupError(t)
	}
	h, lastStep, stamp := row.EmptyHeader, last, max(m.stamp, now.UnixMicro())
	if last != math.MaxInt64 {
		lastStep = max(last, math.MinInt64+s.Ticks(s.Rollup)) - s.Ticks(s.Rollup) + 1
	}
	switch {
	case m.w.Remove == plan.RemovePartition:
		h.Deletion = stamp
	case m.w.Remove == plan.RemoveRows || first > lastStep:
		return dst, nil
	default:
		steps := layoutOf(rollups).SpanOf(first, lastStep)
		h.Ranges = []row.RangeDeletion{{Start: steps.Start, End: steps.End, Timestamp: stamp}}
	}
	if m.stamp < now.Add(-schema.ClosedFor).UnixMicro() {
		return nil, invalid("The timestamp of this DELETE is over a minute old, and the rollups of %s don't know the "+
			"timestamps of their points: leave it out, correct the client's clock, or add the condition %s >= %d",
			t.FullName(), t.Clustering[0].Name, s.Cutoff())
	}
	deletion := row.Mutation{Storage: rollups.Storage, Token: p.Token, Key: p.Key, Header: h.Append(nil)}
	return m.deleteSteps(append(dst, coordinator.Write{Table: rollups, Mutation: deletion}), rollups, p, first, last)
}

func layoutOf(t *schema.Table) *series.Definition {
	return &series.Definition{Layout: series.Layout{Time: t.Clustering[0].Type.Kind, Desc: t.Clustering[0].Desc}}
}

// ticksIn returns the ticks at which a span has rows. REQUIRES: the time is a timestamp or a bigint.
func ticksIn(t *schema.Table, in series.Span) (first, last int64) {
	at := t.Clustering[0]
	excludes := func(tick int64) bool {
		key, _ := at.Type.AppendKey(nil, types.AppendInt64(nil, tick), at.Desc) // eight bytes are a valid time
		return tick != math.MinInt64 && tick != math.MaxInt64 && !in.Holds(key) &&
			(len(in.Start) <= len(key)+1 || !bytes.HasPrefix(in.Start, key))
	}
	if first, last = layoutOf(t).TimesOf(in); excludes(first) {
		first++
	}
	if excludes(last) {
		last--
	}
	return first, last
}
