// Package indexing builds secondary indexes and views, and removes their stale entries. The core writes and reads the
// entries. Start reading at Indexes.
package indexing

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// Indexes builds, probes and sweeps indexes and views. It has three goroutines: the builder (build.go), and the sweeper
// and the cleaner (purging/sweep.go).
type Indexes struct {
	*core.Store
	look    chan struct{}    // asks the builder to look, capacity 1
	stale   chan doubtedRead // what reads leave to the cleaner
	met     chan struct{}    // wakes the cleaner; capacity 1
	doubted chan struct{}    // wakes the sweeper for an epoch or for a walk; capacity 1
	failing row.StorageID    // the index whose build failed last time; only buildIndexes uses it
	changes indexLog
	mayWalk atomic.Bool // a walk may be due sooner than the sweeper has planned
	still   bool        // the store is only looked at, so there are no walks

	rowsChecked atomic.Int64 // by the sweeper
}

func (si *Indexes) Init(s *core.Store) {
	si.Store, si.look, si.stale = s, make(chan struct{}, 1), make(chan doubtedRead, maxStaleReads)
	si.doubted, si.met = make(chan struct{}, 1), make(chan struct{}, 1)
}

func (si *Indexes) Start(o *core.Options) {
	si.still = o.Still || o.Scrubbing
	o.Metrics.GaugeFunc("nodedb_storage_indexes_building",
		"Secondary indexes that are still being built. Queries that need one scan all rows meanwhile.",
		func() float64 { return float64(si.building()) })
	si.Jobs.Start(background.Job{Name: "index_build", Wake: si.look, Step: si.buildIndexes})
	si.Jobs.Start(si.sweeper())
	si.Jobs.Start(si.cleaner())
}

// Build implements IndexHooks.
func (si *Indexes) Build() { background.Signal(si.look) }

// Built reports whether all rows have their entries in an index or a view.
func (si *Indexes) Built(id row.StorageID) bool {
	x := si.Tables.Load().Indexes[id]
	return x != nil && x.Ready.Load()
}

// BuiltShare says how far the build of an index or a view has come through the tokens: from 0 to 1, which only one has that is ready.
func (si *Indexes) BuiltShare(id row.StorageID) float64 {
	switch x := si.Tables.Load().Indexes[id]; {
	case x == nil:
		return 0
	case x.Ready.Load():
		return 1
	default:
		return float64(x.Progress.Load()>>32) / (1 << 32)
	}
}

// building is the number of indexes that aren't ready.
func (si *Indexes) building() (n int) {
	for _, x := range si.Tables.Load().Indexes {
		if !x.Ready.Load() {
			n++
		}
	}
	return n
}
