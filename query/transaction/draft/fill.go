package draft

import (
	"context"
	"sync"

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
	writing sync.WaitGroup // the writes to layer; they are added during a turn

	once sync.Once
	turn chan struct{} // guards the fields below. It is held across requests, where a sync.Mutex would stop a simulation.

	table, layer *schema.Table
	first        []coordinator.Write // they wait until it is known whether the table is large
	bytes        int64               // of first, or of layer
}

// Write stores some rows, at the latest in Finish. It overwrites the elements of writes.
func (f *Filler) Write(ctx context.Context, d *Draft, writes []coordinator.Write) error {
	if t := writes[0].Table; t.SortedIndexes() == nil || !d.mayFile(t) {
		return d.writeStaged(ctx, writes)
	}
	layer, writes, err := f.place(ctx, d, writes)
	if layer == nil {
		return err
	}
	defer f.writing.Done()
	for i := range writes {
		writes[i].Table, writes[i].Mutation.Storage = layer, layer.Storage
	}
	return d.WriteLayer(ctx, writes)
}

// place returns a layer and what to write to it, and adds to writing. It returns nil if it keeps the rows, or fails.
func (f *Filler) place(ctx context.Context, d *Draft, writes []coordinator.Write) (_ *schema.Table, _ []coordinator.Write, err error) {
	f.once.Do(func() { f.turn = make(chan struct{}, 1) })
	f.turn <- struct{}{}
	defer func() { <-f.turn }()
	if f.table = writes[0].Table; f.layer != nil && f.bytes >= fillLayerBytes {
		if err := f.Finish(ctx, d); err != nil {
			return nil, nil, err
		}
	}
	for i := range writes {
		f.bytes += int64(writes[i].Mutation.Size())
	}
	if f.layer == nil {
		if f.first = append(f.first, writes...); f.bytes < int64(minFiledBytes) {
			return nil, nil, nil
		}
		if f.layer, err = d.NewLayer(ctx, f.table); err != nil {
			return nil, nil, err
		}
		writes, f.first = f.first, nil
	}
	f.writing.Add(1)
	return f.layer, writes, nil
}

func (d *Draft) writeStaged(ctx context.Context, writes []coordinator.Write) error {
	stored := d.stored(writes[0].Table)
	if stored == nil {
		return errRolledBack
	}
	held := stored.HeldBy(d.id)
	for i := range writes {
		writes[i].Table = held
	}
	return d.WriteLayer(ctx, writes)
}

// Finish returns once all rows are in the table. REQUIRES: no Write begins meanwhile.
func (f *Filler) Finish(ctx context.Context, d *Draft) error {
	f.writing.Wait()
	layer, first := f.layer, f.first
	f.layer, f.first, f.bytes = nil, nil, 0
	switch {
	case layer != nil:
		return d.MergeLayer(ctx, layer, f.table, d.keeper.cluster.Timestamp())
	case first != nil:
		return d.writeStaged(ctx, first)
	}
	return nil
}
