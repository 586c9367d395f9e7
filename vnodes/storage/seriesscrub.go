package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes"
)

// unsoundChunks decodes a file's chunks and head entries, and computes their sums and rollups again. Checksums cannot
// show that those were wrong when they were written, and repair and queries trust them. It returns the first and the
// last key that fails, and why the first does.
func (st *seriesTables) unsoundChunks(
	ctx context.Context, r *sstable.Reader, f *pebble.SSTableInfo,
) (first, last []byte, why error) {
	lowest, highest := tableOf(f.Smallest.UserKey), tableOf(f.Largest.UserKey)
	if !slices.ContainsFunc(st.sortedStores(), func(s *seriesStore) bool { return lowest <= s.id && s.id <= highest }) {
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
		if kind := kv.Kind(); kind != pebble.InternalKeyKindSet && kind != pebble.InternalKeyKindSetWithDelete || !st.has(tableOf(key)) {
			continue
		}
		value, _, err := kv.Value(nil)
		if err == nil {
			err = checkSeriesEntry(key, value)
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
func (st *seriesTables) narrowToSeries(d *Damage, first, last []byte) {
	id := tableOf(first)
	from, _, okFirst := parseName(nil, first)
	to, _, okLast := parseName(nil, last)
	if !st.has(id) || tableOf(last) != id || !okFirst || !okLast || areaOf(first) != areaOf(last) || from.Token == vnodes.MinToken {
		return
	}
	d.Spans, d.inArea = []Span{{id, from.Token, to.Token}}, new(pebble.KeyRange)
	d.inArea.Start, d.inArea.End = areaBounds(id, areaOf(first), vnodes.Range{Start: from.Token - 1, End: to.Token})
}

// cutOtherAreas removes the lost tokens from all areas of their series tables: the damage may have held a deletion of
// what they have there. REQUIRES: the damage itself was cut out, so that the areas can be listed.
func (st *seriesTables) cutOtherAreas(damage []Damage) error {
	b := st.db.NewBatch()
	for _, d := range damage {
		if d.inArea == nil {
			continue
		}
		s := d.Spans[0]
		cuts, err := st.bounds(s.Storage, vnodes.Range{Start: s.First - 1, End: s.Last})
		if err != nil {
			return errors.Join(err, b.Close())
		}
		for _, cut := range cuts {
			_ = b.DeleteRange(cut.Start, cut.End, nil) // batches that are not indexed take anything
		}
	}
	if b.Empty() {
		return b.Close()
	}
	return st.rewrite(b)
}
