package transaction

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// minFetchedTogether is the number of reads from which they share their requests. On a cold disk, the bulk read waits
// for a few blocks before it gives up, and fewer reads in parallel would be done by then.
var minFetchedTogether = sizes.Vary("transaction.minFetchedTogether", 128, 2)

// fetchMany is the bulk read: it returns a page for each of some reads of partitions, of any tables. A page is either
// whole, or nil. The caller then reads it alone, and so also learns of any error.
func (val *validator) fetchMany(ctx context.Context, reads []coordinator.ReadRequest) [][]byte {
	if len(reads) < minFetchedTogether {
		return make([][]byte, len(reads))
	}
	return val.cluster.ReadPartitions(ctx, reads)
}
