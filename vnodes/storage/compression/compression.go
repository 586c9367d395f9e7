// Package compression gives each file the codec of its table. Start reading at Compression.
package compression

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
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
)

// recompressFiles are written anew at a time: so much room is needed beside them.
var recompressFiles = sizes.Vary("compression.recompressFiles", 8, 1)

// Compression gives each file the codec of its table.
//
// Pebble asks for a span's policy with its first key, and then, on the same goroutine and without a key, for the codec of each file of the span. So the
// first answer leaves the codec under the goroutine's name for the second, until the flush or compaction ends. Each block names its codec: if Pebble
// ever asks otherwise, files have another size, and TestCompressionByTable fails; nothing is lost.
type Compression struct {
	*core.Store
	blobs *blobfiles.Blobs

	writing sync.Map      // direct.Job -> *block.CompressionProfile; nil: that of the level
	look    chan struct{} // asks recompressTables to look, capacity 1
	altered sync.Map      // row.StorageID of tables whose files may have another codec
}

func (c *Compression) Init(s *core.Store, bs *blobfiles.Blobs) {
	c.Store, c.blobs, c.look = s, bs, make(chan struct{}, 1)
}

func (c *Compression) Start() {
	c.Jobs.Start(background.Job{Name: "recompression", Wake: c.look, Step: c.recompressTables})
}

// Span begins files at a key, and gives the key at which they have to end; nil: none. Tables with their level's codec share files.
func (c *Compression) Span(s *core.TableSet, start []byte) (end []byte) {
	var padded [keys.StorageBytes]byte // Pebble shortens keys that it splits at
	copy(padded[:], start)
	id := keys.TableOf(padded[:])
	if t := s.Get(id); t != nil && t.Series != nil && len(start) >= keys.StorageBytes {
		return c.seriesSpan(s, id, start)
	}
	if lower, upper := keys.TableSpan(id); s.Codecs[id] != nil && bytes.Compare(start, lower) >= 0 {
		c.writing.Store(direct.Job(), s.Codecs[id])
		return upper
	}
	c.writing.Store(direct.Job(), c.blobs.KeysCodec(s, keys.TableOfBound(start)))
	if id == 0 {
		// System entries have files of their own: damage to rows can be repaired, to votes not.
		ends := core.SystemBounds[1:]
		end = ends[slices.IndexFunc(ends, func(bound []byte) bool { return bytes.Compare(bound, start) > 0 })]
	} else if next, _ := slices.BinarySearch(s.Coded, id); next < len(s.Coded) {
		end, _ = keys.TableSpan(s.Coded[next])
	}
	return end
}

// seriesSpan is span in a series table. Its log, its small chunks and its windows have files of their own, so that what is
// soon deleted is never compacted with what stays. The log's entries are compressed already.
func (c *Compression) seriesSpan(s *core.TableSet, id row.StorageID, start []byte) (end []byte) {
	codec := s.Codecs[id]
	if end = seriesstore.AppendArea(nil, id, seriesstore.AreaLog+1); bytes.Compare(start, end) < 0 {
		codec = block.NoCompression
	} else if end = seriesstore.AppendArea(nil, id, seriesstore.FirstPeriod); bytes.Compare(start, end) >= 0 {
		_, end = keys.TableSpan(id)
	}
	c.writing.Store(direct.Job(), codec)
	return end
}

// Settings are those of the file that the caller begins. Pebble asks for the codec of blob files before the first span.
func (c *Compression) Settings() pebble.DBCompressionSettings {
	ofSpan, ok := c.writing.Load(direct.Job())
	if !ok {
		return pebble.UniformDBCompressionSettings(c.blobs.BlobCodec())
	}
	if codec := ofSpan.(*block.CompressionProfile); codec != nil {
		return pebble.UniformDBCompressionSettings(codec)
	}
	return core.DefaultCompression
}

// Ended is told that the caller writes no more files of its span.
func (c *Compression) Ended() { c.writing.Delete(direct.Job()) }

// Follow notes the tables that have another codec than before. At a start that is each with one of its own.
func (c *Compression) Follow(old, next *core.TableSet, changed map[row.StorageID]core.TableKind) {
	for id := range changed {
		if old.Codecs[id] != next.Codecs[id] {
			c.altered.Store(id, nil)
		}
	}
	background.Signal(c.look)
}

// recompressTables has the files of altered tables written anew. It runs whenever ChangeTables asks.
func (c *Compression) recompressTables(ctx context.Context, _ *background.Run) (failed error) {
	c.altered.Range(func(id, _ any) bool {
		c.altered.Delete(id)
		if err := c.UnlessEnding(c.Recompress(ctx, id.(row.StorageID))); err != nil {
			c.Logger.Warn("storage: cannot recompress SSTables; they keep their compression until "+
				"they are compacted", "storage_id", id, "err", err)
			failed = err
		}
		return ctx.Err() == nil
	})
	return failed
}

// Recompress goes through a table and its indexes once. The entries of a vector index don't compress.
func (c *Compression) Recompress(ctx context.Context, id row.StorageID) error {
	t := c.Table(id)
	if t == nil {
		return nil
	}
	err := c.rewriteStale(ctx, id, c.Touch)
	for _, x := range t.IndexList() {
		if err == nil && x.Vector == nil {
			err = c.rewriteStale(ctx, x.ID, func(span pebble.KeyRange) error { return c.touchEntries(x, span) })
		}
	}
	return err
}

// rewriteStale rewrites the files of staleFiles. Pebble compacts no file that nothing lies above, so each is touched.
func (c *Compression) rewriteStale(ctx context.Context, id row.StorageID, touch func(pebble.KeyRange) error) error {
	stale, err := c.staleFiles(id)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(stale, recompressFiles) {
		if err := c.Space.Admit(); err != nil {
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
		done := c.blobs.Want(pebble.KeyRange{Start: some[0].Start, End: end})
		err := c.CompactSpan(ctx, some[0].Start, end)
		if done(); err != nil {
			return err
		}
	}
	return nil
}

// staleFiles gives the table's part of each file that has another codec than the table, by their first keys.
func (c *Compression) staleFiles(id row.StorageID) (spans []pebble.KeyRange, err error) {
	lower, upper := keys.TableSpan(id)
	levels, err := c.DB.SSTables(pebble.WithKeyRangeFilter(lower, upper), pebble.WithProperties())
	want := c.Tables.Load().Codecs[id]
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
	case level == core.LastLevel && len(direct.References(&f.TableInfo)) == 0: // others may have a keysCodec
		return name == core.DefaultCompression.Levels[core.LastLevel].Name
	}
	return !slices.Contains(slices.Collect(maps.Values(core.Codecs)), block.CompressionProfileByName(name))
}

// touchEntries deletes a key that lies among the entries of a span, and that no entry can have. So it races with no
// writer. For a span within one partition of the table, or of a view, the key lies outside, and the file stays.
func (c *Compression) touchEntries(x *core.Index, span pebble.KeyRange) error {
	it, err := lend.Iter(c.DB.NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End}))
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
	return c.Verdict(c.DB.Delete(key, pebble.NoSync))
}
