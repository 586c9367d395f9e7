package exec

import (
	"math"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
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
	d := series.Definition{Layout: series.Layout{Time: t.Clustering[0].Type.Kind, Desc: t.Clustering[0].Desc}}
	first, last = d.TimesOf(in)
	return first, last, true
}

// warnOfStaleMarks tells the client why an aggregate of Prometheus' samples is NaN.
func (w *walk) warnOfStaleMarks() {
	if !w.sel.Grouped || plan.TagsOf(w.sel.Table) == nil {
		return
	}
	const lengthBytes = 4
	columns := w.r.plan.Columns
	for i, rest := 0, w.o.rows; len(rest) > 0; i++ {
		value := rest[lengthBytes:][:max(0, types.Int32(rest))]
		if columns[i%len(columns)].Type.Kind == types.Double && len(value) == 8 && math.IsNaN(types.Float64(value)) {
			w.r.warnings = append(w.r.warnings, plan.StaleMarkWarning(w.sel.Table)...)
			return
		}
		rest = rest[lengthBytes+len(value):]
	}
}
