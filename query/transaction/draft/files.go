package draft

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file decides which layers are published as files. See "Layers as files" in coordinator/BULK.md.

// minFiledBytes is the size from which a layer is published as files.
var minFiledBytes = sizes.Vary("draft.minFiledBytes", 2<<20, 1)

// PrepareFiles has the replicas turn some layers into SSTables, as far as they can, and reads the layers at the time now.
// The caller must call end, which ingests the files if the draft has committed, or if it stages their table.
type PrepareFiles func(ctx context.Context, draft string, layers []schema.Layer, now int64) (end func(ingest bool) Unfiled)

// Unfiled has the ranges whose rows some replica has not ingested, by Layer.From. An absent layer has all.
type Unfiled = map[row.StorageID][]vnodes.Range

// preparedFiles is what PrepareLayers has begun.
type preparedFiles struct {
	layers  []schema.Layer        // as PrepareLayers got them
	stamp   int64                 // is added to their Stamp
	written map[row.StorageID]int // Draft.written at that time
	end     func(ingest bool) Unfiled
}

// mayFile reports whether replicas can probably ingest the layers of a table as files.
func (d *Draft) mayFile(t *schema.Table) bool {
	return t.Log == nil && t.Ordered == nil && d.keeper.PrepareFiles != nil && fault.LayerFiles.Allowed()
}

// files reports whether a layer of a table is to be prepared as files.
func (d *Draft) files(layer row.StorageID, t *schema.Table) bool {
	return d.writtenBytes()[layer] >= minFiledBytes && d.mayFile(t) && fault.LayerFiles.Take()
}

func (d *Draft) writtenBytes() map[row.StorageID]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.written)
}

var filesPrepared = fault.New("draft/files-prepared")

// PrepareLayers has the large ones of some layers turned into files, so that readers wait only for their ingestion.
// REQUIRES: nobody else writes their tables until the draft ends.
func (d *Draft) PrepareLayers(ctx context.Context, layers []schema.Layer) {
	d.endFiles(false)
	k, p := d.keeper, &preparedFiles{stamp: d.keeper.cluster.Timestamp(), written: d.writtenBytes()}
	var stamped []schema.Layer
	for _, l := range layers {
		if t, exists := d.Catalog().TableByStorage(l.To); exists && d.files(l.From, t) {
			p.layers = append(p.layers, l)
			l.Stamp += p.stamp
			stamped = append(stamped, l)
		}
	}
	if stamped != nil {
		p.end, d.prepared = k.PrepareFiles(ctx, d.id, stamped, k.cluster.Seconds()), p
		_ = filesPrepared.Hit() // A test can only delay the commit.
	}
}

// stampLayers returns the layers of CommitLayers with their timestamps. It discards files that are outdated.
func (d *Draft) stampLayers() (layers []schema.Layer) {
	isDropped := func(l schema.Layer) bool { return !slices.ContainsFunc(d.layers, l.SameRows) }
	if p := d.prepared; p != nil && (slices.ContainsFunc(p.layers, isDropped) || !maps.Equal(p.written, d.writtenBytes())) {
		d.endFiles(false)
	}
	now := d.keeper.cluster.Timestamp() // A change log requires the time of the commit.
	for _, l := range d.layers {
		if p := d.prepared; p != nil && slices.ContainsFunc(p.layers, func(filed schema.Layer) bool { return filed.To == l.To }) {
			l.Stamp += p.stamp
		} else {
			l.Stamp += now
		}
		layers = append(layers, l)
	}
	return layers
}

// endFiles ingests or discards the files of PrepareLayers, if there are any.
func (d *Draft) endFiles(ingest bool) Unfiled {
	p := d.prepared
	if d.prepared = nil; p == nil {
		return nil
	}
	return p.end(ingest)
}
