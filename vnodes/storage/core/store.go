// Package core has the tables, the write path and the read path of a store. The parts around it import it, and it calls
// them only through Hooks. Start reading at Store.
package core

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/stall"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
)

// Sentinel errors; operations wrap them with what they did. Package storeapi has those that reach a coordinator.
var (
	ErrLocked   = errors.New("storage: data directory is in use by another process")
	ErrFailStop = errors.New("storage: stopped after a failed write or sync")
)

// SyncMode says when a write is acknowledged.
type SyncMode uint8

const (
	// SyncBatch acknowledges after fsync (group commit). The default.
	SyncBatch SyncMode = iota
	// SyncPeriodic acknowledges once the operating system has the write, and syncs every SyncPeriod: the end of the process takes nothing that was acknowledged, a power
	// loss up to a period of it.
	SyncPeriodic
)

// DefaultSyncPeriod is Cassandra's commitlog_sync_period.
const DefaultSyncPeriod = 10 * time.Second

// Store has the tables, the write path and the read path of one node. Safe for concurrent use.
//
// Invariants:
//  1. done(nil) is called only after the write is visible and a sync that covers it succeeded; in SyncPeriodic that is a write to the log's file.
//  2. A write reads nothing: rows and headers are merge operands, and the merger makes rows of them when somebody reads or compacts.
//     The exceptions are chunks and sorted indexes (WriteReads). They read before they take a lock that other partitions need.
//  3. Whoever rewrites content under a key holds the key's stripe exclusively until its write is visible; plain writers hold it shared
//     until theirs is. The read comes before the lock: writers leave a copy of what they write meanwhile (stripes/watch.go), or they say what
//     they wrote, and that is spared (purging/run.go). A writer that makes a new row a Set claims only that key (stripes/claims.go).
//  4. After the first failed sync or vital write nothing reaches the disk any more and nothing is acknowledged (guardfs.go).
//  5. A read shows only what is durable, as the mode has it: what a crash could take back, it waits for (doubt/indoubt.go).
//  6. What the row cache gives is what a read would give, without what is not synced yet; a write is in it before the write is acknowledged, and before
//     any read that saw it returns (rowfollow.go).
//  7. Who changes content under a key counts that in doubt.Tracker's words while Pebble has the batch: else a flush could hide it from readers (doubt/published.go).
//
// A write takes this way: admit (tables, limits, space) -> one Pebble batch -> its turn where compactions are behind (pace.go) -> stripes shared -> order shared -> ApplyNoSyncWait,
// visible -> stripes free -> the sync queue, bounded by maxInFlight -> order free; and the one sync waiter, in the
// queue's order -> the row cache follows -> out of doubt -> done. Stripes are taken before order, never while it is held.
//
// Rejected: a goroutine per write that waits for its sync (2 to 3 times the CPU), batching by timer (the group commit
// of Pebble's log writer batches by itself while a sync is under way), and Sets after a read (a read before each
// write).
type Store struct {
	storeState
	lock  *pebble.Lock
	cache *pebble.Cache

	Sweeps atomic.Int32 // under way: only then do writers look for runs (purging/run.go)
	slow   stall.Detector
	rows   *rowCache // nil: none

	Statistics Statistics
	Vectors    *vectors.Searcher
	Seals      seals
	Series     seriesTables
	BlobSets   blobSets
	turns      rowTurns
	syncer     syncer
	collapser  collapser
	ramp       memTableRamp
	Compactor  compactor
	cacheRoom  cacheRoom

	mu tablesState
}

// tablesState is what the engine changes under Store.mu.
type tablesState struct {
	sync.Mutex
	headers  map[row.StorageID]bool         // which tables have a header entry in the engine's own space
	rowSizes map[row.StorageID]*sizeBuckets // of the tables that had large rows when the engine opened
}
