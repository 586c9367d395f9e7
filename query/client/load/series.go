package load

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A series table stores a write time for each row, and equal ones take no space. Up to sharedStampRows rows get the same.
var sharedStampRows = sizes.Vary("load.sharedStampRows", 8192, 3)

// extensionsOf returns the names of the options that nodedb adds to a table. A server that is not nodedb has none.
func extensionsOf(ctx context.Context, conn Conn, keyspace, table string) (names []string, err error) {
	all, err := schemaMaps(ctx, conn, "SELECT extensions FROM system_schema.tables", keyspace, table, "options")
	for _, extensions := range all {
		names = slices.AppendSeq(names, maps.Keys(extensions))
	}
	slices.Sort(names)
	return names, err
}

// schemaMaps returns the maps that a SELECT finds in a table's rows of system_schema. It fails only if another attempt
// may succeed; the error then names what was read.
func schemaMaps(ctx context.Context, conn Conn, query, keyspace, table, what string) (all []map[string]string, err error) {
	var rows [][][]byte
	res, err := conn.Query(ctx, query+" WHERE keyspace_name = ? AND table_name = ?",
		&wire.Params{Consistency: 1, Values: [][]byte{[]byte(keyspace), []byte(table)}})
	if err == nil {
		rows, err = res.All()
	}
	if err != nil && session.Passing(err) {
		return nil, fmt.Errorf("%w %s.%s: reading its %s: %w", ErrTable, keyspace, table, what, err)
	}
	for _, r := range rows {
		if len(r) != 1 || len(r[0]) == 0 {
			continue
		}
		m := map[string]string{}
		for it := types.NewMap(types.VarcharType, types.BlobType, true).Elements(r[0]); it.Next(); {
			key := string(it.Value())
			it.Next()
			m[key] = string(it.Value())
		}
		all = append(all, m)
	}
	return all, nil
}

// sharesStamp reports whether a row of a series table may have the timestamp of the row before it. Of rows with the
// same key, and of rows that give one partition different static values, the later one needs a higher timestamp.
func (l *loader) sharesStamp(w *row, key uint64) bool {
	if l.stamped == nil {
		l.stamped, l.statics = map[uint64]bool{}, map[uint64]uint64{}
	}
	var partition uint64
	values := w.hashOf(l.stmt.columns, "static")
	if values != 0 {
		partition = w.hashOf(l.stmt.columns, "partition_key")
	}
	earlier, known := l.statics[partition]
	shares := len(l.stamped) > 0 && len(l.stamped) < sharedStampRows && !l.stamped[key] &&
		(values == 0 || !known || earlier == values)
	if !shares {
		clear(l.stamped)
		clear(l.statics)
	}
	if values != 0 {
		l.statics[partition] = values
	}
	l.stamped[key] = key != 0
	return shares
}

// hashOf returns a hash of the values that a row sets in the columns of a kind, or 0 if there are none.
func (w *row) hashOf(columns []column, kind string) (sum uint64) {
	const prime = 1099511628211
	for i, c := range columns {
		if c.kind != kind || w.unset[i] {
			continue
		}
		if sum = sum*prime + uint64(i) + 1; w.values[i] != nil {
			sum = sum*prime + xxhash.Sum64(w.values[i])
		}
	}
	return sum
}
