package load

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A log table has logKeyColumns hidden columns, which follow the declared ones, and logShards partitions.
const (
	logKeyColumns = 3
	logShards     = 1024
)

// logKey draws the hidden key of a log table's rows. A file may have the column arrival, as nodedb unload writes it.
type logKey struct {
	arrival, shard, sequence int   // markers
	next                     int64 // sequence number; it starts at random, as a node's does
}

// beginLog is beginSource for a log table.
func (l *loader) beginLog(all []column) (columns []column, header string, err error) {
	// The source accepts rows without a regular column.
	optional := func(name string) column { return column{name: name, kind: "regular", position: -1} }
	all = slices.Clone(all[:len(all)-logKeyColumns])
	if len(l.file.Names) > 0 || l.file.Format == formats.NDJSON {
		all = append(all, optional(schema.LogArrival))
	}
	l.file.KeepNullRows()
	if columns, header, err = l.source.begin(all); err != nil {
		return nil, "", err
	}
	marker := func(name string) int {
		if !slices.ContainsFunc(columns, func(c column) bool { return c.name == name }) {
			columns = l.source.numbered(optional(name))
		}
		return slices.IndexFunc(columns, func(c column) bool { return c.name == name })
	}
	l.log = &logKey{marker(schema.LogArrival), marker(schema.LogShard), marker(schema.LogSequence), rand.Int64N(1 << 62)}
	columns = slices.Clone(columns)
	columns[l.log.shard].kind = "partition_key"
	return columns, header, nil
}

// draw completes a row's key. The rows of one batch share a shard.
func (k *logKey) draw(w *row, now time.Time) {
	k.next++
	w.set(k.shard, types.AppendInt32(nil, int32(k.next/DefaultBatchRows%logShards)))
	w.set(k.sequence, types.AppendInt64(nil, k.next))
	if w.unset[k.arrival] || w.values[k.arrival] == nil {
		w.set(k.arrival, types.AppendInt64(nil, now.UnixMilli()))
	}
}
