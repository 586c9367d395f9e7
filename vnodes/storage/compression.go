package storage

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
)

// recompressFiles are written anew at a time: so much room is needed beside them.
var recompressFiles = sizes.Vary("storage.recompressFiles", 8, 1)

// compression gives each file the codec of its table.
//
// Pebble asks for a span's policy with its first key, and then, on the same goroutine and without a key, for the codec of each file of the span. So the
// first answer leaves the codec under the goroutine's name for the second, until the flush or compaction ends. Each block names its codec: if Pebble
// ever asks otherwise, files have another size, and TestCompressionByTable fails; nothing is lost.
type compression struct {
	*Store
	blobs *blobs

	writing sync.Map      // direct.Job -> *block.CompressionProfile; nil: that of the level
	look    chan struct{} // asks recompressTables to look, capacity 1
	altered sync.Map      // row.StorageID of tables whose files may have another codec
}

func (c *compression) init(s *Store, bs *blobs) {
	c.Store, c.blobs, c.look = s, bs, make(chan struct{}, 1)
}

func (c *compression) start() {
	c.jobs.Start(background.Job{Name: "recompression", Wake: c.look, Step: c.recompressTables})
}

// span begins files at a key, and gives the key at which they have to end; nil: none. Tables with their level's codec share files.
func (c *compression) span(s *tableSet, start []byte) (end []byte) {
	var padded [keys.StorageBytes]byte // Pebble shortens keys that it splits at
	copy(padded[:], start)
	id := keys.TableOf(padded[:])
	if t := s.get(id); t != nil && t.series != nil && len(start) >= keys.StorageBytes {
		return c.seriesSpan(s, id, start)
	}
	if lower, upper := keys.TableSpan(id); s.codecs[id] != nil && bytes.Compare(start, lower) >= 0 {
		c.writing.Store(direct.Job(), s.codecs[id])
		return upper
	}
	c.writing.Store(direct.Job(), c.blobs.keysCodec(s, keys.TableOfBound(start)))
	if id == 0 {
		// System entries have files of their own: damage to rows can be repaired, to votes not.
		end = systemBounds[1+slices.IndexFunc(systemBounds[1:], func(bound []byte) bool { return bytes.Compare(bound, start) > 0 })]
	} else if next, _ := slices.BinarySearch(s.coded, id); next < len(s.coded) {
		end, _ = keys.TableSpan(s.coded[next])
	}
	return end
}

// seriesSpan is span in a series table. Its log, its small chunks and its windows have files of their own, so that what is
// soon deleted is never compacted with what stays. The log's entries are compressed already.
func (c *compression) seriesSpan(s *tableSet, id row.StorageID, start []byte) (end []byte) {
	codec := s.codecs[id]
	if end = seriesstore.AppendArea(nil, id, seriesstore.AreaLog+1); bytes.Compare(start, end) < 0 {
		codec = block.NoCompression
	} else if end = seriesstore.AppendArea(nil, id, seriesstore.FirstPeriod); bytes.Compare(start, end) >= 0 {
		_, end = keys.TableSpan(id)
	}
	c.writing.Store(direct.Job(), codec)
	return end
}

// settings are those of the file that the caller begins. Pebble asks for the codec of blob files before the first span.
func (c *compression) settings() pebble.DBCompressionSettings {
	ofSpan, ok := c.writing.Load(direct.Job())
	if !ok {
		return pebble.UniformDBCompressionSettings(c.blobs.blobCodec())
	}
	if codec := ofSpan.(*block.CompressionProfile); codec != nil {
		return pebble.UniformDBCompressionSettings(codec)
	}
	return defaultCompression
}

// ended is told that the caller writes no more files of its span.
func (c *compression) ended() { c.writing.Delete(direct.Job()) }

// follow notes the tables that have another codec than before. At a start that is each with one of its own.
func (c *compression) follow(old, next *tableSet, changed map[row.StorageID]TableKind) {
	for id := range changed {
		if old.codecs[id] != next.codecs[id] {
			c.altered.Store(id, nil)
		}
	}
	background.Signal(c.look)
}

// recompressTables has the files of altered tables written anew. It runs whenever ChangeTables asks.
func (c *compression) recompressTables(ctx context.Context, _ *background.Run) (failed error) {
	c.altered.Range(func(id, _ any) bool {
		c.altered.Delete(id)
		if err := c.unlessEnding(c.recompress(ctx, id.(row.StorageID))); err != nil {
			c.logger.Warn("storage: cannot recompress SSTables; they keep their compression until "+
				"they are compacted", "storage_id", id, "err", err)
			failed = err
		}
		return ctx.Err() == nil
	})
	return failed
}

// recompress goes through a table and its indexes once. The entries of a vector index don't compress.
func (c *compression) recompress(ctx context.Context, id row.StorageID) error {
	t := c.table(id)
	if t == nil {
		return nil
	}
	err := c.rewriteStale(ctx, id, c.touch)
	for _, x := range t.indexList() {
		if err == nil && x.Vector == nil {
			err = c.rewriteStale(ctx, x.ID, func(span pebble.KeyRange) error { return c.touchEntries(x, span) })
		}
	}
	return err
}

// rewriteStale rewrites the files of staleFiles. Pebble compacts no file that nothing lies above, so each is touched.
func (c *compression) rewriteStale(ctx context.Context, id row.StorageID, touch func(pebble.KeyRange) error) error {
	stale, err := c.staleFiles(id)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(stale, recompressFiles) {
		if err := c.space.admit(); err != nil {
			return err
		}
		end := some[0].End
		for _, span := range some {
			if err := touch(span); err != nil {
				return err
			}
			if bytes.Compare(span.End, end) > 0 {
				end = span.End
			}
		}
		done := c.blobs.want(pebble.KeyRange{Start: some[0].Start, End: end})
		err := c.compactSpan(ctx, some[0].Start, end)
		if done(); err != nil {
			return err
		}
	}
	return nil
}

// staleFiles gives the table's part of each file that has another codec than the table, by their first keys.
func (c *compression) staleFiles(id row.StorageID) (spans []pebble.KeyRange, err error) {
	lower, upper := keys.TableSpan(id)
	levels, err := c.db.SSTables(pebble.WithKeyRangeFilter(lower, upper), pebble.WithProperties())
	want := c.tables.Load().codecs[id]
	var stale []pebble.SSTableInfo
	for level, files := range levels {
		stale = append(stale, slices.DeleteFunc(files, func(f pebble.SSTableInfo) bool { return hasCodec(&f, level, want) })...)
	}
	for _, f := range stale {
		span := pebble.KeyRange{Start: lower, End: upper}
		if bytes.Compare(f.Smallest.UserKey, lower) > 0 {
			span.Start = f.Smallest.UserKey
		}
		if bytes.Compare(f.Largest.UserKey, upper) < 0 {
			span.End = append(bytes.Clone(f.Largest.UserKey), 0)
		}
		spans = append(spans, span)
	}
	slices.SortFunc(spans, func(a, b pebble.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	return spans, err
}

// hasCodec reports whether a file has a table's codec. nil stands for that of the level.
func hasCodec(f *pebble.SSTableInfo, level int, want *block.CompressionProfile) bool {
	name := f.Properties.CompressionName
	switch {
	case want != nil:
		return name == want.Name
	case level == lastLevel && len(direct.References(&f.TableInfo)) == 0: // others may have a keysCodec
		return name == defaultCompression.Levels[lastLevel].Name
	}
	return !slices.Contains(slices.Collect(maps.Values(codecs)), block.CompressionProfileByName(name))
}

// touchEntries deletes a key that lies among the entries of a span, and that no entry can have. So it races with no
// writer. For a span within one partition of the table, or of a view, the key lies outside, and the file stays.
func (c *compression) touchEntries(x *index, span pebble.KeyRange) error {
	it, err := lend.Iter(c.db.NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End}))
	if err != nil {
		return err
	}
	var key []byte
	switch {
	case x.Place != nil && it.First(): // the end of the view's first partition
		key = append(bytes.Clone(it.Key()[:keys.Split(it.Key())]), keys.MarkerEnd)
	case x.Place == nil && it.Last(): // the last entry, cut before its partition key
		if cut := keys.Split(it.Key()) + 1 + keys.TokenBytes; cut < len(it.Key()) {
			key = bytes.Clone(it.Key()[:cut])
		}
	}
	if err := errors.Join(it.Error(), it.Close()); err != nil || key == nil {
		return err
	}
	return c.verdict(c.db.Delete(key, pebble.NoSync))
}
