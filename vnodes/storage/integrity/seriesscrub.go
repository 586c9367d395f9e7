package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
)

// unsoundChunks decodes a file's chunks and head entries, and computes their sums and rollups again. Checksums cannot
// show that those were wrong when they were written, and repair and queries trust them. It returns the first and the
// last key that fails, and why the first does.
func (in *Integrity) unsoundChunks(
	ctx context.Context, r *sstable.Reader, f *pebble.SSTableInfo,
) (first, last []byte, why error) {
	lowest, highest := keys.TableOf(f.Smallest.UserKey), keys.TableOf(f.Largest.UserKey)
	if !slices.ContainsFunc(in.Series.Sorted(), func(s *seriesstore.Table) bool { return lowest <= s.ID() && s.ID() <= highest }) {
		return nil, nil, nil
	}
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return f.Smallest.UserKey, f.Largest.UserKey, err
	}
	for kv := it.SeekGE(f.Smallest.UserKey, 0); kv != nil && ctx.Err() == nil; kv = it.Next() {
		key := kv.K.UserKey
		if bytes.Compare(key, f.Largest.UserKey) > 0 {
			break
		}
		if kind := kv.Kind(); kind != pebble.InternalKeyKindSet && kind != pebble.InternalKeyKindSetWithDelete || !in.Series.Has(keys.TableOf(key)) {
			continue
		}
		value, _, err := kv.Value(nil)
		if err == nil {
			err = seriesstore.CheckEntry(key, value)
		}
		if err != nil && first == nil {
			first, why = bytes.Clone(key), fmt.Errorf("a chunk of a series table is not sound: %w", err)
		}
		if err != nil {
			last = bytes.Clone(key)
		}
	}
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return f.Smallest.UserKey, f.Largest.UserKey, err
	}
	return first, last, why
}

// narrowToSeries limits damage that lies within one area of a series table to the tokens between its keys. Elsewhere it
// costs the whole table, because the areas follow each other, and the log is not ordered by token.
func (in *Integrity) narrowToSeries(d *Damage, first, last []byte) {
	id := keys.TableOf(first)
	from, _, okFirst := seriesstore.ParseName(nil, first)
	to, _, okLast := seriesstore.ParseName(nil, last)
	if !in.Series.Has(id) || keys.TableOf(last) != id || !okFirst || !okLast ||
		seriesstore.AreaOf(first) != seriesstore.AreaOf(last) || from.Token == vnodes.MinToken {
		return
	}
	if in.Enter() != nil {
		return
	}
	defer in.Leave()
	span := lostspan.Span{Storage: id, First: from.Token, Last: to.Token}
	areas, err := in.Series.Bounds(id, span.Range())
	if err != nil { // further damage hides the other areas
		return
	}
	d.Spans, d.inArea, d.allAreas = []lostspan.Span{span}, new(pebble.KeyRange), areas
	d.inArea.Start, d.inArea.End = seriesstore.AreaBounds(id, seriesstore.AreaOf(first), span.Range())
}

// cutOtherAreas removes the lost tokens from all areas of their series tables: the damage may have held a deletion of
// what they have there. REQUIRES: all stripes, and the turns of these tables.
func (in *Integrity) cutOtherAreas(damage []Damage) (err error) {
	for _, d := range damage {
		for _, cut := range d.allAreas {
			err = errors.Join(err, in.DB.DeleteRange(cut.Start, cut.End, pebble.NoSync))
		}
	}
	return err
}
