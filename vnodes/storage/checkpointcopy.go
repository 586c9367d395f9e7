package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file checks copies of checkpoints, such as those in a backup, and salvages the sound rows of a damaged copy.

// HasBlocks reports whether a file of a checkpoint is an SSTable or a blob file. No store changes such a file.
func HasBlocks(name string) bool { return storefile.IsData(name) }

// CheckBlocks verifies all checksums of an SSTable or a blob file. It reads the index at the file's end, and then the
// blocks in ascending order.
func CheckBlocks(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	f := &foreignFile{content: content, size: size}
	if strings.HasSuffix(name, storefile.BlobSuffix) {
		var r direct.BlobReader
		_, err := r.Open(singleFileFS{file: f}, name)
		for i := 0; err == nil && i < r.Blocks(); i++ {
			err = r.CheckBlock(i)
		}
		return err
	}
	readable, err := sstable.NewSimpleReadable(blockChecker{f})
	if err != nil {
		return err
	}
	r, err := sstable.NewReader(ctx, readable, inspectionOptions(vfs.NewMem()).MakeReaderOptions())
	if err != nil {
		return err
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// foreignFile is a read-only vfs.File whose content is in no file system.
type foreignFile struct {
	storefile.BlackHole
	content io.ReaderAt
	size    int64
}

func (f *foreignFile) ReadAt(p []byte, at int64) (int, error) { return f.content.ReadAt(p, at) }
func (f *foreignFile) Stat() (vfs.FileInfo, error)            { return f, nil }
func (f *foreignFile) Size() int64                            { return f.size }

// singleFileFS supports only Open, which returns the same file for every name.
type singleFileFS struct {
	vfs.FS
	file vfs.File
}

func (s singleFileFS) Open(string, ...vfs.OpenOption) (vfs.File, error) { return s.file, nil }

// inspectionOptions make Pebble read a store's manifest, and none of its SSTables.
func inspectionOptions(fs vfs.FS) *pebble.Options {
	silent := &Engine{engineCore: engineCore{logger: slog.New(slog.DiscardHandler), fatal: func(error) {}}}
	o := &pebble.Options{
		FS: fs, Comparer: keys.Comparer, Merger: keys.Merger, Logger: pebbleLogger{silent},
		ReadOnly: true, DisableConsistencyCheck: true, DisableTableStats: true,
	}
	o.EnsureDefaults()
	return o
}

// CheckMetadata verifies that a checkpoint's manifest is whole, that the checkpoint opens, and that it has all files
// that the manifest names. files has the content of each file by its name, or nil for a file that HasBlocks.
func CheckMetadata(files map[string][]byte) error {
	fs, err := metadataFS(files)
	if err != nil {
		return err
	}
	if _, err := checkVersion(formatFile, files[formatFile]); err != nil {
		return err
	}
	db, err := pebble.Open("", inspectionOptions(fs))
	if err != nil {
		return fmt.Errorf("%w: %w", storeapi.ErrCorrupt, err)
	}
	levels, err := db.SSTables() // fails if an SSTable is missing
	for _, number := range allBlobs(slices.Concat(levels...)) {
		if _, ok := files[storefile.BlobName(number)]; !ok {
			err = fmt.Errorf("%w: %s is missing", storeapi.ErrCorrupt, storefile.BlobName(number))
		}
	}
	return errors.Join(err, db.Close())
}

// metadataFS returns a file system in memory with the files of CheckMetadata.
func metadataFS(files map[string][]byte) (vfs.FS, error) {
	fs := vfs.NewMem()
	for name, content := range files {
		// Pebble would take a bad record for the manifest's end, and open an earlier state of the store.
		if _, ok := storefile.ManifestNumber(name); ok {
			if end, _ := storefile.ScanManifest(content); end < int64(len(content)) {
				return nil, fmt.Errorf("%w: %s has no valid record at byte %d", storeapi.ErrCorrupt, name, end)
			}
		}
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return nil, err
		}
		_, err = f.Write(slices.Clone(content))
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}
	return fs, nil
}

// SalvageCopy cuts the damage out of the checkpoint in from, and makes a checkpoint of some of its tables in to. It returns
// the spans that the new checkpoint lacks. Damaged system entries, such as votes, stay if the rows can be read.
func SalvageCopy(ctx context.Context, fs disk.FS, from, to string, tables []row.StorageID) (lost []Span, err error) {
	o := Options{FS: fs, Dir: from, CacheBytes: minCacheBytes, Still: true, Fatal: func(error) {}}
	e, err := OpenToScrub(o)
	if err != nil {
		return nil, err
	}
	found, err := e.Integrity.Scrub(ctx, func(*Scrubbed, int) error { return nil })
	damage := slices.DeleteFunc(found.Damage, func(d Damage) bool { return d.System && len(d.Spans) == 0 })
	if err == nil && len(damage) > 0 {
		err = e.Integrity.CutOutDamage(ctx, damage)
	}
	if err = cmp.Or(err, e.Close()); err != nil {
		return nil, err
	}
	if e, err = Open(o); err != nil { // unlike a scrub, this reads the heads of series tables
		return nil, err
	}
	lost, err = e.Integrity.Lost()
	ownEntries := e.scanSpace(keys.SpaceEngine, "", "", func(string, []byte) bool { return true })
	// Without a flush since Open, Pebble 2.1.7 gives a checkpoint an empty manifest.
	return lost, cmp.Or(err, ownEntries, e.Flush(ctx), e.Checkpoint(to, tables), e.Close())
}

// Flushed is a flush that precedes a checkpoint.
type Flushed struct {
	engine *Engine
	loss   *Loss
}

// FlushForCheckpoint is Flush, and notes which spans are being healed.
func (e *Engine) FlushForCheckpoint(ctx context.Context) (Flushed, error) {
	f := Flushed{e, e.Integrity.Loss()}
	return f, e.Flush(ctx)
}

// Lost returns the spans of some tables that a checkpoint may lack, if it was made between the flush and this call.
// That includes spans that were regained meanwhile, because their rows may be only in a memtable.
func (f Flushed) Lost(tables []row.StorageID) []Span {
	f.engine.Integrity.mu.Lock() // a cut may record further spans at its end
	defer f.engine.Integrity.mu.Unlock()
	lost := slices.Concat(f.loss.Spans, f.loss.cutSince())
	return slices.DeleteFunc(lost, func(s Span) bool { return !slices.Contains(tables, s.Storage) })
}
