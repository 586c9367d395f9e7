package core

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
type vectorStore struct{ pieceStore }

func (s vectorStore) Indexes() (all []*vectors.Index) {
	indexes := s.e.Tables.Load().Indexes
	for _, id := range slices.Sorted(maps.Keys(indexes)) {
		if x := indexes[id]; x.Vector != nil {
			all = append(all, x.Vectors)
		}
	}
	return all
}

func (s vectorStore) IndexFor(id row.StorageID, n *storeapi.Nearest) *vectors.Index {
	t := s.e.Table(id)
	if t == nil {
		return nil
	}
	if indexes := t.Indexes.Load(); indexes != nil {
		for _, x := range *indexes {
			if x.Vector != nil && x.Column == n.Column && x.Vector.Measure == n.Measure {
				return x.Vectors
			}
		}
	}
	return nil
}

func (s vectorStore) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	return s.e.Read(ctx, spec, buf)
}

func (s vectorStore) Scan(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	return s.e.ReadSource(ctx, s.e.DB, spec, buf)
}

func (s vectorStore) ReadWhole(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	t, err := s.e.Tables.Load().Find(spec.Storage)
	if err != nil {
		return buf, err
	}
	if buf, _, err = s.e.ReadWhole(ctx, s.e.DB, t, spec, buf); err != nil {
		return buf, s.e.ReadError("read the rows of a vector index", err)
	}
	return buf, nil
}

func (s vectorStore) Changed(id row.StorageID, since uint64, in rowkey.Interval) ([]rowkey.Interval, uint64, bool) {
	return s.e.Changed(id, since, in)
}

func (s vectorStore) ApplyBuilt(task *sched.Task, gone *atomic.Bool, b *pebble.Batch) error {
	if err := s.e.Space.Admit(); err != nil {
		return err
	}
	s.e.Space.Wrote(b.Len())
	task.Wait(func() { s.e.Pace.Await(b.Len()) })
	return s.e.ApplyBuilt(gone, b)
}

// AwaitWriters relies on admitAgain, which encodes a write again if the set of tables has been replaced.
func (s vectorStore) AwaitWriters() {
	e := s.e
	e.mu.Lock()
	e.Tables.Store(new(*e.Tables.Load()))
	e.mu.Unlock()
	e.Order.Lock()
	e.Order.Unlock() //nolint:staticcheck // nothing is done under it
}

// openVectors gives an index its vectors. was has those of the index's last definition, or is nil.
func (e *Store) openVectors(x *Index, was *vectors.Index) (err error) {
	link := vectors.Link{
		Ready: &x.Ready, Gone: &x.Gone, Place: &x.Progress,
		StateKey: keys.AppendSystem(nil, keys.SpaceEngine, IndexName(x.ID)),
		SweepSoon: func(stale [][]byte) {
			m := &Matcher{Index: x}
			for _, key := range stale {
				m.doubt(key, nil)
			}
			m.sweepSoon(e.Hooks.Indexes)
		},
	}
	x.Vectors, err = e.Vectors.Open(x.Index, link, was)
	return err
}

// BuildRetry is how long a build waits where it can't go on: the disk is full, say.
const BuildRetry = time.Second

// BuildRows bounds a page of any build of an index.
var BuildRows = sizes.Vary("core.BuildRows", 512, 1)
