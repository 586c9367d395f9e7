package plan

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Intent is what a SQL transaction has to know of a write before its first row.
type Intent struct {
	Target  *schema.Table // of a batch, the first table
	Deletes bool          // the write is a DELETE
	Skips   bool          // the write has ON CONFLICT DO NOTHING
	// Overwrites has the columns that the write sets, if it does not look at the values of their rows.
	Overwrites []row.ColumnID
	// Touches has the columns that an UPDATE sets or looks at. nil: it may show the client any column.
	Touches []row.ColumnID
}

// Intent describes the CQL writes of a plan.
func (p *Plan) Intent() (intent Intent) {
	for _, w := range p.Writes() {
		if intent.Target == nil {
			intent.Target, intent.Deletes = w.Table, p.Kind == "DELETE"
		}
		if w.If == nil && !w.ReadsRow {
			for _, cell := range slices.Concat(w.Cells, w.Statics) {
				intent.Overwrites = append(intent.Overwrites, cell.Column.ID)
			}
		}
	}
	return intent
}
