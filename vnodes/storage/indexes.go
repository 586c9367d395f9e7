package storage

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Indexes builds, probes and sweeps indexes and views. It has three goroutines: the builder (build.go), and the sweeper
// and the cleaner (sweep.go).
type Indexes struct {
	*Store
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

func (si *Indexes) init(s *Store) {
	si.Store, si.look, si.stale = s, make(chan struct{}, 1), make(chan doubtedRead, maxStaleReads)
	si.doubted, si.met = make(chan struct{}, 1), make(chan struct{}, 1)
}

func (si *Indexes) start(o *Options) {
	si.still = o.Still || o.scrubbing
	o.Metrics.GaugeFunc("nodedb_storage_indexes_building",
		"Secondary indexes that are still being built. Queries that need one scan all rows meanwhile.",
		func() float64 { return float64(si.building()) })
	si.jobs.Start(background.Job{Name: "index_build", Wake: si.look, Step: si.buildIndexes})
	si.jobs.Start(si.sweeper())
	si.jobs.Start(si.cleaner())
}

// Build implements IndexHooks.
func (si *Indexes) Build() { background.Signal(si.look) }

// Built reports whether all rows have their entries in an index or a view.
func (si *Indexes) Built(id row.StorageID) bool {
	x := si.tables.Load().indexes[id]
	return x != nil && x.ready.Load()
}

// BuiltShare says how far the build of an index or a view has come through the tokens: from 0 to 1, which only one has that is ready.
func (si *Indexes) BuiltShare(id row.StorageID) float64 {
	switch x := si.tables.Load().indexes[id]; {
	case x == nil:
		return 0
	case x.ready.Load():
		return 1
	default:
		return float64(x.place.Load()>>32) / (1 << 32)
	}
}

// building is the number of indexes that aren't ready.
func (si *Indexes) building() (n int) {
	for _, x := range si.tables.Load().indexes {
		if !x.ready.Load() {
			n++
		}
	}
	return n
}
