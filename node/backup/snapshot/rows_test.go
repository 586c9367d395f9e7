package snapshot

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestRenumberingKeepsMovesOrDropsEachCell(t *testing.T) {
	ids := Renumbering{row.Marker: row.Marker, 1: 1, 2: 2, 3: 5}
	for columns := range 1 << 5 { // the marker, and the columns 1 to 4
		var from, want row.Builder
		from.Reset()
		want.Reset()
		from.Delete(1)
		want.Delete(1)
		for id := range row.ColumnID(5) {
			if c := (row.Cell{Column: id, Kind: row.Live, Timestamp: 2, Expiry: row.NoExpiry}); columns&(1<<id) != 0 {
				from.Add(c)
				if c.Column = ids[id]; id != 4 {
					want.Add(c)
				}
			}
		}
		m := row.Mutation{Rows: []row.Entry{{Fragment: from.Append(nil)}}}
		if ids.Apply(&m); !bytes.Equal(m.Rows[0].Fragment, want.Append(nil)) {
			t.Errorf("the row with the columns %05b has become %x", columns, m.Rows[0].Fragment)
		}
	}
}
