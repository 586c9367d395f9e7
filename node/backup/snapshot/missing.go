package snapshot

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A table that a restore creates has the backup's missing values (vnodes/schema/missing.go), and takes the rows as they
// are. This file is for a table that has other missing values, or none.

func missingOf(columns []*schema.Column) (all map[row.ColumnID]*schema.Missing) {
	for _, c := range columns {
		if c.Missing == nil {
			continue
		}
		if all == nil {
			all = map[row.ColumnID]*schema.Missing{}
		}
		all[c.ID] = c.Missing
	}
	return all
}

// Filler adds the cells that a backup's rows need to mean the same in a table.
type Filler struct {
	table   *schema.Table
	columns map[row.ColumnID]*schema.Missing // the backup's, or nil for none, by the ids of the table
}

// Filler returns the Filler for a table. ids is the result of Into.
func (l Layout) Filler(t *schema.Table, ids Renumbering) Filler {
	f := Filler{t, map[row.ColumnID]*schema.Missing{}}
	for from, to := range ids {
		if c, ok := t.ColumnByID(to); ok && !c.Missing.SameValue(l.Missing[from]) {
			f.columns[to] = l.Missing[from]
		}
	}
	return f
}

// Apply changes a sound mutation that has been renumbered. If the backup's missing values are to be written, its rows
// must be whole: the merge of all replicas and replayed changes.
func (f Filler) Apply(m *row.Mutation) {
	if len(f.columns) == 0 {
		return
	}
	header, _ := row.DecodeHeader(m.Header)
	for i, e := range m.Rows {
		x := row.View(e.Fragment).Index()
		deletion := max(x.Deletion(), header.Covering(e.Clustering))
		last, live := f.table.Missing().LongestLived(&x)
		if !live || last.Timestamp <= deletion {
			continue
		}
		var cells []row.Cell
		for id, missing := range f.columns {
			switch {
			case x.Has(id):
			case missing == nil:
				cells = append(cells, row.UnsetCell(id, last.Timestamp))
			default:
				cells = append(cells, row.Cell{Column: id, Kind: row.Live, Timestamp: max(missing.Since, last.Timestamp),
					Value: missing.Value, Expiry: last.Expiry, TTL: last.TTL})
			}
		}
		m.Rows[i].Fragment = row.View(e.Fragment).With(cells...)
	}
}
