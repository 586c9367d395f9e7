package storage

import (
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
)

// droppedSpan is a run of storage ids that are all dropped, with the SSTables above the last level that lie inside it.
type droppedSpan struct {
	first, last row.StorageID
	files       int64
}

// compactDropped removes the SSTables that hold nothing but dropped tables and their range deletions. Pebble leaves
// small ones in L0, because no later write overlaps them. It runs after each flush.
//
// Each such file pays for rewriting baseFileBytes. So beside a large file they gather until they are worth its rewrite.
func (d *dropper) compactDropped(ctx context.Context, _ *background.Run) error {
	levels, err := d.db.SSTables()
	if err != nil {
		return err
	}
	for _, span := range d.tables.Load().droppedSpans(slices.Concat(levels[:lastLevel]...)) {
		lower, _ := tableSpan(span.first)
		_, upper := tableSpan(span.last)
		overlapping, err := d.db.SSTables(pebble.WithKeyRangeFilter(lower, upper))
		if err != nil || d.space.full.Load() {
			return err
		}
		var rewritten int64
		for _, f := range slices.Concat(overlapping...) {
			rewritten += int64(f.Size)
		}
		if rewritten > span.files*baseFileBytes {
			continue
		}
		if err := d.db.Compact(ctx, lower, upper, false); err != nil {
			return d.unlessEnding(err)
		}
	}
	return nil
}

// droppedSpans finds the files of dropped tables, and joins those that no live table separates.
func (s *tableSet) droppedSpans(files []pebble.SSTableInfo) (joined []droppedSpan) {
	var spans []droppedSpan
	for i := range files {
		first, end := tableOfBound(files[i].Smallest.UserKey), files[i].Largest.UserKey
		last := tableOfBound(end)
		if len(end) <= storageBytes { // the exclusive end of a range deletion
			last--
		}
		if first <= last && s.allDropped(first, last) {
			spans = append(spans, droppedSpan{first, last, 1})
		}
	}
	slices.SortFunc(spans, func(a, b droppedSpan) int { return cmp.Compare(a.first, b.first) })
	for _, span := range spans {
		if n := len(joined) - 1; n >= 0 && s.allDropped(joined[n].last+1, span.first-1) {
			joined[n].last = max(joined[n].last, span.last)
			joined[n].files++
		} else {
			joined = append(joined, span)
		}
	}
	return joined
}

// allDropped reports whether each storage id from first to last was given out, and is no longer in use.
func (s *tableSet) allDropped(first, last row.StorageID) bool {
	if first == 0 || last > s.highest { // 0 is the prefix of system entries
		return false
	}
	for id := first; id <= last; id++ {
		if s.kinds.get(id) != nil || s.indexes[id] != nil {
			return false
		}
	}
	return true
}
