package unload

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

// timePair is a write time in the result, which a TTL follows.
type timePair struct {
	index int
	of    string // a column's name, or cells.RowItself
}

// selectRowTimes appends the selectors of the row's own write time and TTL, or notes that the server lacks them.
func (u *unload) selectRowTimes(ctx context.Context, t *cells.Table, selectors []string) ([]string, error) {
	switch own, err := cells.MarkerSelectors(ctx, u.s, t); {
	case err != nil:
		return nil, err
	case own != nil:
		u.times = append(u.times, timePair{len(selectors), cells.RowItself})
		return append(selectors, own...), nil
	case len(u.times) == 0:
		u.note(t.String() + " has only primary key columns, whose write times this server doesn't reveal. " +
			"nodedb load writes these rows with the current time and no TTL, and so brings back those deleted in between")
	default:
		u.note(fmt.Sprintf("This server doesn't reveal a row's own TTL. After nodedb load, a row of %s expires with "+
			"its last value, and a row without values never expires", t))
	}
	return selectors, nil
}

// nameTimes gives the file's columns of write times and expiries their names and types.
func (u *unload) nameTimes() {
	for _, pair := range u.times {
		written, expires := &u.written[pair.index], &u.written[pair.index+1]
		written.Name = cells.TimeName(pair.of)
		expires.Name, expires.Type = cells.EndName(pair.of), written.Type
	}
}

// convertTimes turns the TTLs of a row that was read at the second now into expiries.
func (u *unload) convertTimes(row [][]byte, now int64) {
	for _, pair := range u.times {
		i := pair.index
		many := u.columns[i].Type.Kind == types.List
		row[i], row[i+1] = cells.Stamps(many, row[i]), cells.Ends(many, row[i+1], now)
		if pair.of == cells.RowItself && row[i+1] == nil {
			row[i+1] = types.AppendInt64(nil, 0) // Two empty fields would mean that the marker is unknown.
		}
	}
}
