package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

// Damage is a file that doesn't hold what was written to it.
type Damage struct {
	File string
	Why  error
	// Spans is what can't be read of tables and indexes, by whole tokens. None: all rows can; a filter is damaged, say.
	Spans []Span
	// System says that the node's own entries can't be read: votes, its identity. Nobody has a copy of them.
	System bool

	inArea *pebble.KeyRange // the damaged keys, if they are in one area of a series table; Spans then has one span
	blob   *damagedBlob     // nil: the file is an SSTable
}

// inaccessible reports whether the file could not be opened for a reason that says nothing about its content. CutOutDamage would
// cut out its intact rows. d may be nil.
func (d *Damage) inaccessible() bool {
	return d != nil && (isNoFile(d.Why) || errors.Is(d.Why, os.ErrPermission))
}

func (d *Damage) accessError() error {
	return fmt.Errorf("storage: cannot check a file: %w; correct that, and run the scrub again", d.Why)
}

// Scrubbed is how far a scrub is.
type Scrubbed struct {
	Files, Done int
	Bytes       uint64 // of those that are done
	Damage      []Damage
}

// OpenToScrub opens a store that exists, and reads no table's file by itself: damage doesn't stop it. Logs and the manifest are checked as at each start.
func OpenToScrub(o Options) (*Engine, error) {
	o.scrubbing, o.Fatal = true, func(error) {} // whoever asks is told
	o = o.withDefaults()
	if _, err := o.FS.Stat(o.FS.PathJoin(o.Dir, formatFile)); err != nil {
		return nil, fmt.Errorf("storage: %s is not a node's data store: %w", o.Dir, err)
	}
	for last := ""; ; {
		e, err := Open(o)
		if err != nil {
			return nil, err
		}
		if _, err = e.files(); err == nil {
			return e, nil
		}
		// Pebble lists no files while one is missing, and names that in words alone. An empty one stands for it.
		var missing string
		if _, bad := fmt.Sscanf(err.Error(), "file %s (type sstable) unknown", &missing); bad != nil || missing == last {
			return nil, errors.Join(err, e.Close())
		}
		last = missing
		f, err := o.FS.Create(o.FS.PathJoin(o.Dir, missing+".sst"), vfs.WriteCategoryUnspecified)
		if err == nil {
			err = f.Close()
		}
		if err = errors.Join(err, e.Close()); err != nil {
			return nil, err
		}
	}
}

// Scrub reads all files past the block cache and checks all their checksums. What it finds doesn't stop the engine. step is called behind each file, and may wait.
func (e *Engine) Scrub(ctx context.Context, step func(so *Scrubbed, bytes int, took time.Duration) error) (so Scrubbed, err error) {
	files, err := e.files()
	blobs := allBlobs(files)
	so.Files = len(files) + len(blobs)
	for i := 0; err == nil && i < len(files); i++ {
		f, begun := &files[i], time.Now()
		if d := e.scrubFile(ctx, f); d.inaccessible() {
			return so, d.accessError()
		} else if d != nil {
			so.Damage = append(so.Damage, *d)
		}
		so.Done, so.Bytes = so.Done+1, so.Bytes+f.Size
		err = errors.Join(ctx.Err(), step(&so, int(f.Size), time.Since(begun)))
	}
	var r direct.BlobReader
	var damaged []Damage
	for i := 0; err == nil && i < len(blobs); i++ {
		begun := time.Now()
		d, size := e.blobs.scrub(&r, blobs[i])
		if d.inaccessible() {
			return so, d.accessError()
		} else if d != nil {
			damaged = append(damaged, *d)
		}
		so.Done, so.Bytes = so.Done+1, so.Bytes+uint64(size)
		err = errors.Join(ctx.Err(), step(&so, size, time.Since(begun)))
	}
	damaged, failed := e.blobs.trace(ctx, damaged, e.spansOf)
	so.Damage = append(so.Damage, damaged...)
	return so, cmp.Or(err, failed)
}

func (e *engineCore) files() ([]pebble.SSTableInfo, error) {
	if err := e.enter(); err != nil {
		return nil, err
	}
	defer e.leave()
	levels, err := e.db.SSTables()
	return slices.Concat(levels...), err
}

func (e *engineCore) pathOf(f *pebble.SSTableInfo) string {
	return e.fs.PathJoin(e.dir, f.BackingSSTNum.String()+".sst")
}

// scrubFile gives nil for a file that is whole, or was compacted away meanwhile.
func (e *Engine) scrubFile(ctx context.Context, f *pebble.SSTableInfo) *Damage {
	d, first, last := &Damage{File: e.pathOf(f)}, f.Smallest.UserKey, f.Largest.UserKey
	r, err := e.openFile(ctx, d.File)
	if errors.Is(err, os.ErrNotExist) {
		if now, _ := e.files(); !slices.ContainsFunc(now, func(o pebble.SSTableInfo) bool { return o.BackingSSTNum == f.BackingSSTNum }) {
			return nil
		}
	}
	if d.Why = err; err == nil {
		defer func() { _ = r.Close() }() // it was only read
		if d.Why = r.ValidateBlockChecksums(); d.Why != nil {
			first, last = unreadable(ctx, r, first, last)
		} else if first, last, d.Why = e.series.unsoundChunks(ctx, r, f); d.Why == nil {
			return nil
		}
	}
	if d.File = e.placement.realPath(d.File); first != nil {
		d.Spans, d.System = e.spansOf(first, last), tableOf(first) == 0
		e.series.narrowToSeries(d, first, last)
	}
	return d
}

func (e *engineCore) openFile(ctx context.Context, path string) (*sstable.Reader, error) {
	f, err := e.fs.Open(path)
	if err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(ctx, readable, e.reading)
	if err != nil {
		return nil, errors.Join(err, readable.Close())
	}
	return r, nil
}

// unreadable narrows a file's bounds to the last key that can be read from its beginning and the first from its end; nil: all can be.
func unreadable(ctx context.Context, r *sstable.Reader, smallest, largest []byte) (first, last []byte) {
	deletions, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return smallest, largest
	}
	if deletions != nil {
		deletions.Close()
	}
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.DebugHandlesBlobContext)
	if err != nil {
		return smallest, largest
	}
	defer func() { _ = it.Close() }() // it tells of the damage again
	first, last = bytes.Clone(smallest), bytes.Clone(largest)
	for kv := it.First(); kv != nil; kv = it.Next() {
		first = append(first[:0], kv.K.UserKey...)
	}
	if it.Error() == nil {
		return nil, nil
	}
	for kv := it.Last(); kv != nil; kv = it.Prev() {
		last = append(last[:0], kv.K.UserKey...)
	}
	if it.Error() == nil { // a disk that fails now and then
		return smallest, largest
	}
	return first, last
}
