package txn

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Stats counts the transactions that a node coordinated or recovered. Each that it admitted ends in one of
// the first four.
type Stats struct {
	Snapshots atomic.Int64 // that this node has taken

	Committed atomic.Int64
	ReadOnly  atomic.Int64 // ended without a write, also because a condition failed
	Failed    atomic.Int64 // with nothing written
	Unknown   atomic.Int64 // timed out with votes open
	Retries   atomic.Int64
	Conflicts atomic.Int64 // rounds lost, and turns waited for, by partition
	Reserved  atomic.Int64 // LWTs and transactions that met the rows of a large transaction's COMMIT
	// RecoveredCommits and RecoveredAborts count recoveries by their result.
	RecoveredCommits, RecoveredAborts atomic.Int64

	// Conditional counts LWTs, and SERIAL reads that had to finish a round. Contended counts their rounds that were
	// lost.
	Conditional, Contended atomic.Int64
	// Sole counts the rounds that this node has decided in one step, as the only replica.
	Sole atomic.Int64
	// Forgotten counts the partitions whose past rounds all replicas have deleted.
	Forgotten atomic.Int64
}

// PartitionConflicts is how often this node's transactions lost a round, or waited for a turn, at one partition.
type PartitionConflicts struct {
	pressure.Partition
	Count int64
	Last  time.Time
}

// MaxConflicts bounds the partitions that Conflicts remembers. Beyond it, the half with the oldest conflicts goes.
const MaxConflicts = 256

type conflicts struct {
	mu  sync.Mutex
	all map[pressure.Partition]PartitionConflicts
}

func (c *conflicts) note(id row.StorageID, key []byte) {
	at := pressure.Partition{Table: id, Key: string(key)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[pressure.Partition]PartitionConflicts{}
	}
	was, known := c.all[at]
	if !known && len(c.all) == MaxConflicts {
		byAge := slices.SortedFunc(maps.Values(c.all), func(a, b PartitionConflicts) int { return a.Last.Compare(b.Last) })
		for _, old := range byAge[:MaxConflicts/2] {
			delete(c.all, old.Partition)
		}
	}
	c.all[at] = PartitionConflicts{at, was.Count + 1, time.Now()}
}

// Conflicts lists the partitions at which this node's transactions conflicted last, the most frequent first.
func (c *Coordinator) Conflicts() []PartitionConflicts {
	c.conflicts.mu.Lock()
	defer c.conflicts.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.conflicts.all), func(a, b PartitionConflicts) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Table, b.Table), cmp.Compare(a.Key, b.Key))
	})
}
