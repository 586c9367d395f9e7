package load

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A series table stores a write time for each row, and equal ones take no space. Up to sharedStampRows rows get the same.
var sharedStampRows = sizes.Vary("load.sharedStampRows", 8192, 3)

// schemaMaps returns the maps that a SELECT finds in a table's rows of system_schema. It fails only if another attempt
// may succeed; the error then names what was read.
func (l *loader) schemaMaps(ctx context.Context, conn Conn, query, what string) (all []map[string]string, err error) {
	rows, err := l.schemaRows(ctx, conn, query)
	if err != nil && session.Passing(err) {
		return nil, fmt.Errorf("%w %s: reading its %s: %w", ErrTable, l.name, what, err)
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
func (l *loader) sharesStamp(d digest) bool {
	if l.stamped == nil {
		l.stamped, l.statics = map[uint64]bool{}, map[uint64]uint64{}
	}
	earlier, known := l.statics[d.partition]
	shares := len(l.stamped) > 0 && len(l.stamped) < sharedStampRows && !l.stamped[d.key] && (!known || earlier == d.statics)
	if !shares {
		clear(l.stamped)
		clear(l.statics)
	}
	if l.stamped[d.key] = true; d.hasStatics {
		l.statics[d.partition] = d.statics
	}
	return shares
}
