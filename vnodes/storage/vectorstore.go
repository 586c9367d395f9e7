package storage

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// vectorStore implements vectors.Store.
type vectorStore struct{ partStore }

func (s vectorStore) Indexes() (all []*vectors.Index) {
	indexes := s.e.tables.Load().indexes
	for _, id := range slices.Sorted(maps.Keys(indexes)) {
		if x := indexes[id]; x.Vector != nil {
			all = append(all, x.vectors)
		}
	}
	return all
}

func (s vectorStore) IndexFor(id row.StorageID, n *storeapi.Nearest) *vectors.Index {
	t := s.e.table(id)
	if t == nil {
		return nil
	}
	if indexes := t.indexes.Load(); indexes != nil {
		for _, x := range *indexes {
			if x.Vector != nil && x.Column == n.Column && x.Vector.Measure == n.Measure {
				return x.vectors
			}
		}
	}
	return nil
}

func (s vectorStore) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	return s.e.Read(ctx, spec, buf)
}

func (s vectorStore) Scan(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	return s.e.read(ctx, s.e.db, spec, buf)
}

func (s vectorStore) ReadWhole(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	t, err := s.e.tables.Load().find(spec.Storage)
	if err != nil {
		return buf, err
	}
	if buf, _, err = s.e.readWhole(ctx, s.e.db, t, spec, buf); err != nil {
		return buf, s.e.readError("read the rows of a vector index", err)
	}
	return buf, nil
}

func (s vectorStore) Changed(id row.StorageID, since uint64, in rowkey.Interval) ([]rowkey.Interval, uint64, bool) {
	return s.e.Changed(id, since, in)
}

func (s vectorStore) ApplyBuilt(task *sched.Task, gone *atomic.Bool, b *pebble.Batch) error {
	if err := s.e.space.admit(); err != nil {
		return err
	}
	s.e.space.wrote(b.Len())
	task.Wait(func() { s.e.pace.await(b.Len()) })
	return s.e.applyBuilt(gone, b)
}

// AwaitWriters relies on admitAgain, which encodes a write again if the set of tables has been replaced.
func (s vectorStore) AwaitWriters() {
	e := s.e
	e.mu.Lock()
	e.tables.Store(new(*e.tables.Load()))
	e.mu.Unlock()
	e.order.Lock()
	e.order.Unlock() //nolint:staticcheck // nothing is done under it
}

// openVectors gives an index its vectors. was has those of the index's last definition, or is nil.
func (e *Store) openVectors(x *index, was *vectors.Index) (err error) {
	link := vectors.Link{
		Ready: &x.ready, Gone: &x.gone, Place: &x.place,
		StateKey: keys.AppendSystem(nil, keys.SpaceEngine, indexName(x.ID)),
		SweepSoon: func(stale [][]byte) {
			m := &matcher{index: x}
			for _, key := range stale {
				m.doubt(key, nil)
			}
			m.sweepSoon(e.hooks.Indexes)
		},
	}
	x.vectors, err = e.Vectors.Open(x.Index, link, was)
	return err
}

// buildRetry is how long a build waits where it can't go on: the disk is full, say.
const buildRetry = time.Second

// buildRows bounds a page of any build of an index.
var buildRows = sizes.Vary("storage.buildRows", 512, 1)
