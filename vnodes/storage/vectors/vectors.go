// Package vectors finds the rows with the nearest vectors, exactly or by an approximate index, and builds such indexes.
// It reaches the storage engine only through Store. Start reading at Searcher, then indexState.
package vectors

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Store is all that a Searcher needs of the storage engine.
type Store interface {
	// Enter keeps the store open until Leave. DB, ReadWhole, ApplyBuilt and Rewrite are used between the two, or in Open.
	Enter() error
	Leave()
	Closing() bool
	// UnlessEnding returns a job's error, or nil if the store is closing or has failed.
	UnlessEnding(error) error
	// ReadError is told the errors of reads from DB, and returns what callers see. Corruption may stop the store.
	ReadError(op string, err error) error

	// Indexes returns all vector indexes, by ascending id. IndexFor returns the one of a table that suits a search, or nil.
	Indexes() []*Index
	IndexFor(table row.StorageID, n *storeapi.Nearest) *Index

	// Read is an ordinary read. Scan ignores spec.Nearest and the row cache. ReadWhole also doesn't wait for a sync.
	Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	Scan(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	ReadWhole(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	// Changed returns the parts of an interval whose rows may have changed since a version, and the current version.
	Changed(table row.StorageID, since uint64, in rowkey.Interval) (list []rowkey.Interval, now uint64, known bool)

	// DB is for the keys of vector indexes only.
	DB() *pebble.DB
	// ApplyBuilt writes entries without a sync, at the pace of compactions, unless the disk is full or the index is gone.
	ApplyBuilt(task *sched.Task, gone *atomic.Bool, b *pebble.Batch) error
	// Rewrite writes a batch that deletes ranges, and closes it.
	Rewrite(*pebble.Batch) error
	// AwaitWriters returns once every write that is not visible yet will call Writes.Add again.
	AwaitWriters()
}

// Link is what a vector index shares with the store's record of it.
type Link struct {
	Ready     *atomic.Bool         // the builder says whether searches run as they should
	Place     *atomic.Uint64       // the builder's progress, as a share of all tokens
	Gone      *atomic.Bool         // the store says that the index was dropped
	StateKey  []byte               // of the entry that holds the index's state
	SweepSoon func(stale [][]byte) // takes over the keys of entries that a search has found stale
}

// Options of New.
type Options struct {
	Store      Store
	Logger     *slog.Logger
	CacheBytes int64         // bounds the cached lists, and also the vectors of exact searches
	PageRows   int           // bounds a page of a build
	MaxStale   int           // bounds what one search gives to Link.SweepSoon
	RetryAfter time.Duration // follows a failed build
}

// Searcher searches the vectors of all tables, by an index (search.go) or exactly (exact.go), and builds their indexes
// (build.go). Safe for concurrent use.
type Searcher struct {
	options Options
	store   Store

	sketches sketches
	lists    listCache
	look     chan struct{} // asks the builder to look, capacity 1

	approximate, exact, scans, stale, builds atomic.Uint64
	progress                                 atomic.Uint64 // of the build that is running: a float64's bits
}

// New returns a Searcher, whose Builder the caller starts.
func New(o Options) *Searcher {
	sr := &Searcher{options: o, store: o.Store, look: make(chan struct{}, 1)}
	sr.sketches.most, sr.sketches.columns = o.CacheBytes, map[sketchID]*sketchedColumn{}
	sr.lists.most = o.CacheBytes
	return sr
}

// Wake makes the builder look at all indexes.
func (sr *Searcher) Wake() { background.Signal(sr.look) }

// Show registers the metrics.
func (sr *Searcher) Show(r *metrics.Registry) {
	r.CounterVecFunc("nodedb_storage_vector_searches_total",
		"Vector searches of a token range, by method: approximate (by the index), exact (in memory) or scan (of all rows).",
		[]string{"method"}, func(emit metrics.Emit) {
			emit(float64(sr.approximate.Load()), "approximate")
			emit(float64(sr.exact.Load()), "exact")
			emit(float64(sr.scans.Load()), "scan")
		})
	show := func(name, help string, n *atomic.Uint64) {
		r.CounterFunc(name, help, func() float64 { return float64(n.Load()) })
	}
	show("nodedb_storage_vector_list_hits_total", "Lists of vector indexes that were found in memory.", &sr.lists.hits)
	show("nodedb_storage_vector_list_misses_total", "Lists of vector indexes that were read from disk.", &sr.lists.misses)
	show("nodedb_storage_vector_stale_entries_total", "Entries of deleted or replaced vectors that searches skipped.", &sr.stale)
	show("nodedb_storage_vector_builds_total", "Finished builds and rebuilds of approximate vector indexes.", &sr.builds)
	r.GaugeFunc("nodedb_storage_vector_build_ratio", "Progress of the running build or rebuild of a vector index; 0 if none is running.",
		func() float64 { return math.Float64frombits(sr.progress.Load()) })
	r.GaugeFunc("nodedb_storage_vector_bytes", "Memory used for vector search: cached lists, centroids, and the vectors of exact searches.",
		func() float64 { return float64(sr.bytes()) })
}

func (sr *Searcher) bytes() int64 {
	total := sr.lists.bytes() + sr.sketches.bytes()
	for _, x := range sr.store.Indexes() {
		for _, g := range x.kept.state.Load().generations() {
			if g != nil {
				total += int64(g.model.Bytes())
			}
		}
	}
	return total
}
