package constraints

import (
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// AdmitPast admits a write with an old timestamp.
type AdmitPast func(t *schema.Table, token vnodes.Token, timestamp int64, wait bool) error

// StoreMissing writes a table's missing values to the rows that have them, as if ADD COLUMN had. Other writers may go
// on, because no write gives a row a missing value.
func (c Checker) StoreMissing(t *schema.Table, admit AdmitPast) (err error) {
	// lacking returns the cells that a row needs, or nil.
	lacking := func(ref rowRef, v row.View, wait bool) (cells []row.Cell, _ error) {
		x := t.Unreadable().Visible(v).Index()
		for _, column := range t.Missing().Columns {
			if cell, ok := t.Missing().Cell(&x, column); ok && cell.LiveAt(c.Cluster.Seconds()) {
				cell.Timestamp = max(cell.Timestamp, column.Missing.Since)
				if err := admit(t, ref.partition.Token, cell.Timestamp, wait); err != nil {
					return nil, err
				}
				cells = append(cells, cell)
			}
		}
		return cells, nil
	}
	store := func(e *enforcer, rows []rowRef) (_ []rowRef, err error) {
		for i := 0; i < len(rows) && err == nil; i++ {
			_, err = eachRow(t, e.tx.Pages[i], func(ref rowRef, v row.View) error {
				cells, err := lacking(ref, v, false)
				if cells != nil {
					e.writes = append(e.writes, ref.write(row.View(nil).With(cells...)))
				}
				return err
			})
		}
		return nil, err
	}
	for after := (*row.Position)(nil); ; {
		var rows []rowRef
		after, err = c.bulkPage("storing defaults", t, after, func(ref rowRef, v row.View) error {
			cells, err := lacking(ref, v, true)
			if cells != nil {
				rows = append(rows, ref)
			}
			return err
		})
		if err == nil {
			_, err = c.inRounds(rows, recheckedAtOnce, store)
		}
		if err != nil || after == nil {
			return err
		}
	}
}
