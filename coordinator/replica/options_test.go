package replica

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func anyGrowth([]row.Mutation) error { return nil }

// healthy completes the options of a replica that has all its rows, and no large ones.
func healthy(o Options) Options {
	o.Pending = func(row.StorageID) bool { return false }
	o.Lost = func(*storeapi.ReadSpec) bool { return false }
	o.Grow = anyGrowth
	o.LargestRow = func(*storeapi.ReadSpec) int { return 0 }
	o.Paxos.SyncedWrites = true
	return o
}
