package load

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A batch for a table with unique indexes is a transaction, in which each indexed value is one more partition. Batches
// of one partition run one after the other.
const (
	uniqueBatchValues = 16
	uniqueInFlight    = 128
)

// fitUniqueIndexes lowers the bounds of requests if the table has unique indexes.
func (l *loader) fitUniqueIndexes(ctx context.Context, conn Conn) error {
	var rows [][][]byte
	res, err := conn.Query(ctx, "SELECT options FROM system_schema.indexes WHERE keyspace_name = ? AND table_name = ?",
		&wire.Params{Consistency: 1, Values: [][]byte{[]byte(l.keyspace), []byte(l.table)}})
	if err == nil {
		rows, err = res.All()
	}
	if err != nil && session.Passing(err) {
		return fmt.Errorf("%w %s.%s: reading its indexes: %w", ErrTable, l.keyspace, l.table, err)
	}
	uniques := 0
	for _, r := range rows {
		if len(r) != 1 || len(r[0]) == 0 {
			continue
		}
		for it := types.NewMap(types.VarcharType, types.VarcharType, true).Elements(r[0]); it.Next(); it.Next() {
			if string(it.Value()) == "unique" {
				uniques++
			}
		}
	}
	if uniques > 0 {
		l.o.BatchRows = min(l.o.BatchRows, max(1, uniqueBatchValues/uniques))
		l.o.InFlight = min(l.o.InFlight, uniqueInFlight)
	}
	return nil
}
