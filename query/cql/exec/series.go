package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

// checkPoints refuses the rows of a statement that a series table cannot keep. A DELETE may name any time.
func (m *mutator) checkPoints(rows []row.Entry) error {
	t, now := m.w.Table, m.r.sources().Now() // not env.Now, which stays ahead after the clock was
	if m.ttl != 0 {
		return m.badTTL("A TTL cannot be set in series table %s.%s: its points expire by their time, "+
			"with ALTER TABLE … WITH series = {'keep': '%ds'}", t.Keyspace, t.Name, m.ttl)
	}
	for i := range rows {
		tick, ok := t.PointTime(rows[i].Clustering)
		if !ok {
			return invalid("The time column %s of series table %s.%s cannot be empty", t.Clustering[0].Name, t.Keyspace, t.Name)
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

// warnOfExpired tells the client of an aggregate that reaches into the expired time of a series table.
func (w *walk) warnOfExpired() {
	t := w.sel.Table
	if t.Series == nil || !w.sel.Grouped {
		return
	}
	slices, empty, err := w.sel.Where.Slices(&w.r.env)
	if err != nil || empty {
		return
	}
	var in series.Span
	if n := len(slices); n > 0 {
		in = series.Span{Start: slices[0].Start, End: slices[n-1].End}
	}
	d := series.Definition{Layout: series.Layout{Time: t.Clustering[0].Type.Kind, Desc: t.Clustering[0].Desc}}
	first, last := d.TimesOf(in)
	w.r.warnings = append(w.r.warnings, plan.ExpiredWarning(t, first, last)...)
}
