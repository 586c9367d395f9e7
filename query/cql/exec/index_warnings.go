package exec

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// exactMatchWarning returns a warning if a table compares text exactly, in spite of the options of its new index.
func exactMatchWarning(after *schema.Catalog, ch *schema.Change) string {
	t, exists := after.Table(ch.Keyspace, ch.Name)
	if ch.Op != schema.CreateIndex || !exists || !t.SQL || !(&schema.Index{Using: ch.Index.Using, Options: ch.Index.Options}).Analyses() {
		return ""
	}
	return fmt.Sprintf("Table %s compares text as PostgreSQL does. So SQL does not use this index, and CQL refuses the "+
		"conditions on column %s that its options would change. Index lower(%[2]s) instead.", t.FullName(), ch.Index.Column)
}

// warnIfLeftOutOfViews warns of written rows that have no valid key in a materialized view.
func (m *mutator) warnIfLeftOutOfViews(key []byte, rows []row.Entry) {
	t := m.w.Table
	for _, v := range t.Views {
		leftOut := func(e row.Entry) bool { return v.LeavesOut(t, key, e, m.r.env.Now) }
		if !slices.ContainsFunc(rows, leftOut) {
			continue
		}
		warning := fmt.Sprintf("A row was written to table %s, but materialized view %s does not show it: its key in the view "+
			"is empty, or longer than %d bytes", t.Name, v.Name, schema.MaxKey)
		if !slices.Contains(m.r.warnings, warning) {
			m.r.warnings = append(m.r.warnings, warning)
		}
	}
}
