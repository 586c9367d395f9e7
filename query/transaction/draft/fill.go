package draft

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// fillLayerBytes bounds the layer of a Filler, and so the disk space that it needs beside the table.
var fillLayerBytes = sizes.Vary[int64]("draft.fillLayerBytes", 256<<20, 256)

// Filler stores the rows of one statement in a staged table. Written rows would add their index entries in random order,
// so the rows of a large table with indexes are collected in layers, which replicas ingest as files.
//
// The zero value is ready for concurrent use. After an error the table must be discarded.
type Filler struct {
	bytes atomic.Int64 // since the beginning, or since layer was made

	mu           sync.RWMutex  // is shared while layer is written
	table, layer *schema.Table // layer is nil while rows go straight into the table
}

// Write stores some rows. It overwrites the elements of writes.
func (f *Filler) Write(ctx context.Context, d *Draft, writes []coordinator.Write) error {
	t := writes[0].Table
	stored := d.stored(t)
	if stored == nil {
		return errRolledBack
	}
	if stored.SortedIndexes() != nil && d.mayFile(stored) && f.bytes.Load() >= int64(minFiledBytes) {
		if err := f.renewLayer(ctx, d, t); err != nil {
			return err
		}
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	into := f.layer
	if into == nil {
		into = stored.HeldBy(d.id)
	}
	for i := range writes {
		writes[i].Table, writes[i].Mutation.Storage = into, into.Storage
		f.bytes.Add(int64(writes[i].Mutation.Size()))
	}
	return d.WriteLayer(ctx, writes)
}

// renewLayer begins a layer, unless there is one with room.
func (f *Filler) renewLayer(ctx context.Context, d *Draft, t *schema.Table) (err error) {
	hasRoom := func() bool { return f.layer != nil && f.bytes.Load() < fillLayerBytes }
	f.mu.RLock()
	keeps := hasRoom()
	if f.mu.RUnlock(); keeps {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if hasRoom() {
		return nil
	}
	if err := f.Finish(ctx, d); err != nil {
		return err
	}
	f.bytes.Store(0)
	f.table = t
	f.layer, err = d.NewLayer(ctx, t)
	return err
}

// Finish returns once all rows are in the table. REQUIRES: no Write is under way.
func (f *Filler) Finish(ctx context.Context, d *Draft) error {
	layer := f.layer
	if f.layer = nil; layer == nil {
		return nil
	}
	return d.MergeLayer(ctx, layer, f.table, d.keeper.cluster.Timestamp())
}
