package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A table that was declared without a primary key has a hidden one. The loader draws its values, and not the node:
// a write whose outcome is unknown is retried, and must then write the same row.

// declaredColumns puts the columns of a table that SQL's SELECT * shows in their declared order into that order, which
// a file without a header is expected to have. A hidden key is last, and the name of its last column is returned.
// It also notes the columns' defaults and SQL types.
func (l *loader) declaredColumns(ctx context.Context, conn Conn, all []column) (hiddenKey string, err error) {
	rows, err := l.schemaRows(ctx, conn, "SELECT column_name, position, hidden, sql_schema, default_value, sql_type "+
		"FROM system_views.declared_columns")
	if err != nil && session.Passing(err) {
		return "", fmt.Errorf("%w %s: reading its columns: %w", ErrTable, l.name, err)
	}
	l.defaults, l.isNodedb = map[string]string{}, err == nil
	order, declared := map[string]int32{}, false
	for _, row := range slices.DeleteFunc(rows, func(row [][]byte) bool { return len(row) != 6 }) {
		name := string(row[0])
		l.defaults[name], order[name] = string(row[4]), types.Int32(row[1])
		if string(row[2]) == "\x01" && order[name] >= order[hiddenKey] {
			hiddenKey = name
		}
		declared = declared || hiddenKey != "" || string(row[3]) == "\x01"
		if i := slices.IndexFunc(all, func(c column) bool { return c.name == name }); i >= 0 {
			all[i].sqlType = string(row[5])
		}
	}
	if declared {
		slices.SortStableFunc(all, func(a, b column) int { return int(order[a.name] - order[b.name]) })
	}
	return hiddenKey, nil
}

// drawKey sets the hidden key, which depends only on the load's seed and the row's number.
func (l *loader) drawKey(w *row) {
	id, number := l.journal.Seed, uint64(l.before+w.number)
	if l.log == nil {
		binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])^number)
		w.set(len(w.values)-2, id[:]) // the last marker before the timestamp
		return
	}
	sequence, arrival := binary.LittleEndian.Uint64(id[8:])>>2+number, l.journal.Began
	if l.journal.file == nil {
		arrival = l.o.Now()
	}
	w.set(l.log.shard, types.AppendInt32(nil, int32(sequence/DefaultBatchRows%logShards))) // The rows of a batch share it.
	w.set(l.log.sequence, types.AppendInt64(nil, int64(sequence)))
	if w.values[l.log.arrival] == nil {
		w.set(l.log.arrival, types.AppendInt64(nil, arrival.UnixMilli()))
	}
}
