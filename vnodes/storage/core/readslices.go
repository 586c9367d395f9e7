package core

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sliceOverlap is the state of a read of many slices of one partition, such as an IN of clustering keys.
type sliceOverlap struct {
	workers.Overlap
	pageBytes int // before the last slice
}

// prefetch comes before the seek to the next of the remaining slices. Once seeks wait for the disk, it loads the blocks
// of several slices into the cache at once. The page itself still comes from one iterator.
func (r *reader) prefetch(remaining []storeapi.Slice) {
	if len(remaining) < 2 || r.spec.Key == nil || r.cur != &r.disk {
		return
	}
	left := len(remaining)
	if r.spec.RowLimit > 0 {
		left = min(left, r.spec.RowLimit-r.rows)
	}
	r.overlap.Count(r.w.Len() - r.overlap.pageBytes)
	r.overlap.pageBytes = r.w.Len()
	if n := r.overlap.Next(left); n > 0 && r.spec.Reverse {
		r.loadSlices(remaining[len(remaining)-n:])
	} else if n > 0 {
		r.loadSlices(remaining[:n])
	}
}

// loadSlices reads the first row of each slice. It ignores errors, which the page's own iterator meets if they matter.
func (r *reader) loadSlices(wave []storeapi.Slice) {
	cursors := make([]pebbleCursor, 0, len(wave))
	for _, s := range wave {
		bounds := &pebble.IterOptions{LowerBound: r.keyOfRow(s.Start), UpperBound: r.upper}
		if s.End != nil {
			bounds.UpperBound = r.keyOfRow(s.End)
		}
		it, err := lend.Iter(r.disk.it.Clone(pebble.CloneOptions{IterOptions: bounds}))
		if err != nil {
			break
		}
		cursors = append(cursors, pebbleCursor{it: it, blobs: r.disk.blobs, keeps: true})
	}
	r.overlap.Go(len(cursors), func(k int) int {
		c := &cursors[k]
		defer func() { _ = c.Close() }()
		if !c.SeekPrefixGE(r.keyOfRow(wave[k].Start)) {
			return 0
		}
		value := c.it.LazyValue()
		if value.Len() <= workers.WaveBytes/len(wave) {
			_, _ = c.Value()
		}
		return value.Len()
	})
}

func (r *reader) keyOfRow(clustering []byte) []byte {
	return slices.Concat(r.prefix, []byte{keys.MarkerRow}, clustering)
}
