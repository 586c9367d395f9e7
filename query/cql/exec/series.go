package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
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
