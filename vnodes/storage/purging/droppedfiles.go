package purging

import (
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// idFile is an SSTable, with the storage ids of its first and last key.
type idFile struct {
	first, last row.StorageID
	level       int
	bytes       int64 // with its rows in blob files, which a compaction may copy
}

// droppedSpan is a range of storage ids that is compacted at once.
type droppedSpan struct {
	first, last row.StorageID
	files       int64 // how many of its SSTables above the last level hold nothing but dropped tables
}

// compactDropped removes the SSTables that hold nothing but dropped tables and their range deletions. Pebble leaves
// small ones in L0, because no later write overlaps them. It runs after each flush.
//
// Each such file pays for rewriting BaseFileBytes. So above a large file they gather until they are worth its rewrite.
func (d *Dropper) compactDropped(ctx context.Context, _ *background.Run) error {
	levels, err := d.DB.SSTables()
	if err != nil {
		return err
	}
	files := idFilesOf(levels)
	for _, span := range droppedSpans(d.Tables.Load(), files) {
		if span.bytesOf(files) > span.files*core.BaseFileBytes || d.Space.Full.Load() {
			continue
		}
		lower, _ := keys.TableSpan(span.first)
		_, upper := keys.TableSpan(span.last)
		if err := d.CompactSpan(ctx, lower, upper); err != nil {
			return d.UnlessEnding(err)
		}
	}
	return nil
}

// idFilesOf returns the files of all levels, ordered by their first storage id.
func idFilesOf(levels [][]pebble.SSTableInfo) (files []idFile) {
	for level, infos := range levels {
		for i := range infos {
			info := &infos[i]
			f := idFile{keys.TableOfBound(info.Smallest.UserKey), keys.TableOfBound(info.Largest.UserKey), level, int64(info.Size)}
			if len(info.Largest.UserKey) <= keys.StorageBytes && f.last > f.first { // the exclusive end of a range deletion
				f.last--
			}
			for _, r := range direct.References(&info.TableInfo) {
				f.bytes += int64(r.Bytes)
			}
			files = append(files, f)
		}
	}
	slices.SortFunc(files, func(a, b idFile) int { return cmp.Compare(a.first, b.first) })
	return files
}

// bytesOf adds up the files that overlap the span.
func (s droppedSpan) bytesOf(files []idFile) (bytes int64) {
	for _, f := range files {
		if f.first <= s.last && f.last >= s.first {
			bytes += f.bytes
		}
	}
	return bytes
}

// droppedSpans finds the files of dropped tables, and joins those that overlap the same file below L0.
func droppedSpans(s *core.TableSet, files []idFile) (spans []droppedSpan) {
	var reach row.StorageID  // the highest id of the files below L0 so far
	var shared row.StorageID // the same, of those that begin before the newest span ends
	for _, f := range files {
		n := len(spans) - 1
		if f.level < core.LastLevel && allDropped(s, f.first, f.last) {
			if n >= 0 && f.first <= max(shared, spans[n].last) {
				spans[n].last = max(spans[n].last, f.last)
				spans[n].files++
			} else {
				spans, n = append(spans, droppedSpan{f.first, f.last, 1}), n+1
			}
		}
		if f.level > 0 {
			reach = max(reach, f.last)
		}
		if n >= 0 && f.first <= spans[n].last {
			shared = reach
		}
	}
	return spans
}

// allDropped reports whether each storage id from first to last was given out, and is no longer in use.
func allDropped(s *core.TableSet, first, last row.StorageID) bool {
	if first == 0 || last > s.Highest { // 0 is the prefix of system entries
		return false
	}
	for id := first; id <= last; id++ {
		if s.Get(id) != nil || s.Indexes[id] != nil {
			return false
		}
	}
	return true
}
