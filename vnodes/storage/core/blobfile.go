package core

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readBlob returns a value that is in a blob file. It is valid until f is used again.
// REQUIRES: the value's iterator is open, which keeps the file from being deleted.
func (e *storeState) readBlob(f *direct.Fetcher, v pebble.LazyValue) ([]byte, error) {
	value, err := f.Value(v)
	if err != nil {
		return nil, e.blobError(e.BlobPath(uint64(v.Fetcher.BlobFileID)), err)
	}
	return value, nil
}

// blobError reports a blob file that an error shows to be damaged or missing.
func (e *storeState) blobError(path string, err error) error {
	if !isCorruption(err) && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, io.EOF) &&
		!errors.Is(err, direct.ErrWrongBlob) && !errors.Is(err, syscall.EIO) && !errors.Is(err, storeapi.ErrCorrupt) {
		return err
	}
	return e.metDamage(path, err)
}

// openSharedBlob opens the descriptor of a blob file that all reads share.
func (g *guardFS) openSharedBlob(number uint64) (vfs.File, error) {
	path := g.e.BlobPath(number)
	f, err := g.FS.Open(path, vfs.RandomReadsOption)
	if err != nil {
		return nil, err
	}
	return g.e.slow.WatchReads(path, f), nil
}

// blobNumber returns the number of a blob file, if a path names one in the store's directory.
func (g *guardFS) blobNumber(path string) (uint64, bool) {
	number, ok := storefile.Number(path)
	return number, ok && path == g.e.BlobPath(number)
}

// openBlob opens a blob file for Pebble, which reads one in a Get, a merge or a compaction, or copies it to a checkpoint.
func (g *guardFS) openBlob(number uint64, options []vfs.OpenOption) (_ vfs.File, err error) {
	f := &checkedBlob{owner: &g.e.storeState, number: number}
	if slices.Contains(options, vfs.RandomReadsOption) {
		shared := &storefile.ForeignFile{}
		shared.Bytes, err = g.e.Direct.Blobs.Size(number)
		f.File, f.shared = shared, true
	} else {
		f.File, err = g.FS.Open(g.e.BlobPath(number), options...)
	}
	if err != nil {
		return nil, g.e.blobError(g.e.BlobPath(number), err)
	}
	return f, nil
}

// checkedBlob is a blob file whose damage is found before Pebble sees it. Pebble 2.1.7 panics on a damaged footer, and
// doesn't say which file has a damaged block.
type checkedBlob struct {
	vfs.File
	owner  *storeState
	number uint64
	shared bool // File has no descriptor of its own
}

// ReadAt implements vfs.File.
func (f *checkedBlob) ReadAt(p []byte, offset int64) (_ int, err error) {
	if f.shared {
		err = f.owner.Direct.Blobs.ReadAt(f.number, p, offset)
	} else {
		err = direct.ReadChecked(f.File, p, offset)
	}
	if err != nil {
		return 0, f.owner.blobError(f.owner.BlobPath(f.number), err)
	}
	return len(p), nil
}

// InBlobFile reports whether an iterator's value is a reference to a blob file.
func InBlobFile(v pebble.LazyValue) bool { return v.Fetcher != nil && v.Fetcher.BlobFileID != 0 }

// HasBlobFormat reports whether the store's format allows blob files.
func (e *storeState) HasBlobFormat() bool { return e.Format.Load() >= storefile.BlobFormat }

// setBlobTables notes which tables have blob files, and raises the store's format for the first of them. A dropped table
// stays noted, or a compaction before its deletion would copy all its rows into SSTables. REQUIRES: Store.mu is held.
func (e *storeState) setBlobTables(old, next *TableSet, kinds map[row.StorageID]TableKind) error {
	next.InBlobs = cloneOrMake(old.InBlobs)
	for id, kind := range kinds {
		if kind == InBlobFiles {
			next.InBlobs[id] = true
		} else {
			delete(next.InBlobs, id)
		}
	}
	if len(next.InBlobs) == 0 {
		return nil
	}
	return e.EnableBlobFiles(storefile.BlobFormat)
}

// EnableBlobFiles raises the store's format, and then Pebble's.
func (e *storeState) EnableBlobFiles(format int) error {
	if err := e.raiseFormat(format); err != nil {
		return err
	}
	e.formatMu.Lock() // Pebble refuses a second caller
	defer e.formatMu.Unlock()
	if e.DB.FormatMajorVersion() >= pebble.FormatValueSeparation {
		return nil
	}
	if err := e.DB.RatchetFormatMajorVersion(pebble.FormatValueSeparation); err != nil {
		return fmt.Errorf("storage: enable blob files in %s: %w", e.Dir, err)
	}
	return nil
}
