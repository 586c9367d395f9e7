package load

import (
	"context"
	"fmt"
	"slices"
	"uuid"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A table that was declared without a primary key has a hidden one. The loader draws its values, and not the node:
// a write whose outcome is unknown is retried, and must then write the same row.

// declaredColumns puts the columns of a table that SQL's SELECT * shows in their declared order into that order, which
// a file without a header is expected to have. A hidden key is last, and the name of its last column is returned.
// It also notes the columns' defaults.
func (l *loader) declaredColumns(ctx context.Context, conn Conn, all []column) (hiddenKey string, err error) {
	keyspace, table := l.keyspace, l.table
	res, err := conn.Query(ctx, "SELECT column_name, position, hidden, sql_schema, default_value FROM system_views.declared_columns "+
		"WHERE keyspace_name = ? AND table_name = ?", &wire.Params{Consistency: 1, Values: [][]byte{[]byte(keyspace), []byte(table)}})
	if err != nil && !session.Passing(err) {
		return "", nil // the server is not nodedb
	}
	l.defaults, l.isNodedb = map[string]string{}, true
	order, declared := map[string]int32{}, false
	for err == nil && res.Next() {
		row := res.Row()
		if len(row) != 5 {
			continue
		}
		l.defaults[string(row[0])] = string(row[4])
		order[string(row[0])] = types.Int32(row[1])
		if string(row[2]) == "\x01" && order[string(row[0])] >= order[hiddenKey] {
			hiddenKey = string(row[0])
		}
		declared = declared || hiddenKey != "" || string(row[3]) == "\x01"
	}
	if err == nil {
		err = res.Err()
	}
	if err != nil {
		return "", fmt.Errorf("%w %s: reading its columns: %w", ErrTable, l.name, err)
	}
	if declared {
		slices.SortStableFunc(all, func(a, b column) int { return int(order[a.name] - order[b.name]) })
	}
	return hiddenKey, nil
}

// drawKey sets the hidden key, which is the last marker before the timestamp.
func (w *row) drawKey() {
	id := uuid.New()
	w.set(len(w.values)-2, id[:])
}
