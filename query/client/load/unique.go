package load

import (
	"context"
	"slices"
)

// A batch for a table with unique indexes is a transaction, in which each indexed value is one more partition. Batches
// of one partition run one after the other.
const (
	uniqueBatchValues = 16
	uniqueInFlight    = 128
)

// fitUniqueIndexes lowers the bounds of requests if the table has unique indexes.
func (l *loader) fitUniqueIndexes(ctx context.Context, conn Conn) error {
	options, err := schemaMapKeys(ctx, conn, "SELECT options FROM system_schema.indexes", l.keyspace, l.table, "indexes")
	if err != nil {
		return err
	}
	uniques := len(slices.DeleteFunc(options, func(name string) bool { return name != "unique" }))
	if uniques > 0 {
		l.o.BatchRows = min(l.o.BatchRows, max(1, uniqueBatchValues/uniques))
		l.o.InFlight = min(l.o.InFlight, uniqueInFlight)
	}
	return nil
}
