package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

const blobSuffix = ".blob"

var blobReaders = sync.Pool{New: func() any { return new(direct.BlobReader) }}

// isDataFile reports whether a file is an SSTable or a blob file.
func isDataFile(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, blobSuffix)
}

func blobName(number uint64) string { return fmt.Sprintf("%06d%s", number, blobSuffix) }

// blobsOf returns the numbers of the blob files that an SSTable refers to, in the order of its references.
func blobsOf(f *pebble.SSTableInfo) (numbers []uint64) {
	for _, id := range f.GetBlobReferenceFiles() {
		numbers = append(numbers, uint64(id))
	}
	return numbers
}

// read returns a value that is in a blob file. It is valid until r is used again.
// REQUIRES: the value's iterator is open, which keeps the file from being deleted.
func (bs *blobs) read(r *direct.BlobReader, v pebble.LazyValue) ([]byte, error) {
	path := bs.blobPath(uint64(v.Fetcher.BlobFileID))
	f, err := r.Open(bs.fs.FS, path)
	if err != nil {
		return nil, bs.blobError(path, err)
	}
	defer func() { _ = f.Close() }() // it was only read
	value, err := r.Value(v)
	if err != nil {
		return nil, bs.blobError(path, err)
	}
	bs.reads.Add(1)
	return value, nil
}

// blobError reports a blob file that an error shows to be damaged or missing.
func (bs *blobs) blobError(path string, err error) error {
	if !isCorruption(err) && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, io.EOF) &&
		!errors.Is(err, direct.ErrWrongBlob) && !errors.Is(err, syscall.EIO) && !errors.Is(err, ErrCorrupt) {
		return err
	}
	return bs.metDamage(path, err)
}

// openBlob opens a blob file for Pebble, which reads one where it merges a later write into a row.
func (g *guardFS) openBlob(path string, options ...vfs.OpenOption) (vfs.File, error) {
	var r direct.BlobReader
	f, err := r.Open(g.FS, path, options...)
	if err != nil {
		return nil, g.e.blobs.blobError(path, err)
	}
	return g.e.slow.watchReads(path, g.e.suspectOnError(path, f)), nil
}

// inBlobFile reports whether an iterator's value is a reference to a blob file.
func inBlobFile(v pebble.LazyValue) bool { return v.Fetcher != nil && v.Fetcher.BlobFileID != 0 }
