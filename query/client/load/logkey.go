package load

import (
	"slices"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A log table has logKeyColumns hidden columns, which follow the declared ones, and logShards partitions.
const (
	logKeyColumns = 3
	logShards     = 1024
)

// logKey has the markers of a log table's hidden key. A file may have the column arrival, as nodedb unload writes it.
type logKey struct{ arrival, shard, sequence int }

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
			columns = l.source.extend(optional(name))
		}
		return slices.IndexFunc(columns, func(c column) bool { return c.name == name })
	}
	l.log = &logKey{marker(schema.LogArrival), marker(schema.LogShard), marker(schema.LogSequence)}
	columns = slices.Clone(columns)
	columns[l.log.shard].kind = "partition_key"
	return columns, header, nil
}
