package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A blob file has Pebble's format "blobV1". Each block and the footer have a checksum.
//
//	| block of values | ... | index block | footer |
//
//	block of values   one column: the values
//	index block       a header of 4 bytes, and two columns; the second has each block's offset, and the end of the last
const (
	blobSuffix        = ".blob"
	blobIndexHeader   = 4
	blobOffsetsColumn = 1
)

// isDataFile reports whether a file is an SSTable or a blob file.
func isDataFile(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, blobSuffix)
}

func blobName(number uint64) string { return fmt.Sprintf("%06d%s", number, blobSuffix) }

func (e *Engine) blobPath(number uint64) string { return e.fs.PathJoin(e.dir, blobName(number)) }

// blobsOf returns the numbers of the blob files that an SSTable refers to, in the order of its references.
func blobsOf(f *pebble.SSTableInfo) (numbers []uint64) {
	for _, id := range f.GetBlobReferenceFiles() {
		numbers = append(numbers, uint64(id))
	}
	return numbers
}

// blobReader reads blob files into buffers that it reuses. Pebble's own reads would push the blocks of all other tables
// out of the block cache, and their SSTables out of the cache of open files. Not safe for concurrent use.
type blobReader struct {
	file    vfs.File
	size    int
	blocks  int
	offsets colblk.UnsafeUints

	index, values blockBuffers
}

var blobReaders = sync.Pool{New: func() any { return new(blobReader) }}

// open reads a file's footer and index. After success, the caller has to close r.file.
func (r *blobReader) open(fs vfs.FS, path string, options ...vfs.OpenOption) (err error) {
	if r.file, err = fs.Open(path, options...); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = r.file.Close() // it was only read
		}
	}()
	readable, err := sstable.NewSimpleReadable(borrowedFile{r.file})
	if err != nil {
		return err
	}
	footer, err := blob.NewFileReader(context.Background(), readable, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	r.size = int(readable.Size())
	index, err := r.index.readBlock(r.file, footer.IndexHandle(), block.ChecksumTypeCRC32c, r.size)
	if err != nil {
		return err
	}
	var d colblk.BlockDecoder
	d.Init(index, blobIndexHeader)
	r.blocks = d.Rows()
	r.offsets = colblk.DecodeColumn(&d, blobOffsetsColumn, r.blocks+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	return footer.Close()
}

// block returns the values of a block of the open file. They are valid until the next call.
func (r *blobReader) block(i int) (colblk.RawBytes, error) {
	if i >= r.blocks {
		return colblk.RawBytes{}, errWrongBlob
	}
	from, to := r.offsets.At(i), r.offsets.At(i+1)
	handle := block.Handle{Offset: from, Length: to - from - block.TrailerLen}
	data, err := r.values.readBlock(r.file, handle, block.ChecksumTypeCRC32c, r.size)
	if err != nil {
		return colblk.RawBytes{}, err
	}
	var d colblk.BlockDecoder
	d.Init(data, 0)
	return d.RawBytes(0), nil
}

var errWrongBlob = errors.New("the file lacks a row that an SSTable refers to")

// readBlob returns a value that is in a blob file. It is valid until r is used again.
// REQUIRES: the value's iterator is open, which keeps the file from being deleted.
func (e *Engine) readBlob(r *blobReader, v pebble.LazyValue) ([]byte, error) {
	path, at := e.blobPath(uint64(v.Fetcher.BlobFileID)), blob.DecodeHandleSuffix(v.ValueOrHandle)
	if err := r.open(e.fs.FS, path); err != nil {
		return nil, e.blobError(path, err)
	}
	defer func() { _ = r.file.Close() }() // it was only read
	values, err := r.block(int(at.BlockID))
	if err != nil {
		return nil, e.blobError(path, err)
	}
	if int(at.ValueID) >= values.Slices() || len(values.At(int(at.ValueID))) != v.Len() {
		return nil, e.blobError(path, errWrongBlob)
	}
	e.blobs.reads.Add(1)
	return values.At(int(at.ValueID)), nil
}

// blobError stops the engine if an error says that a blob file is damaged or missing. The result doesn't wrap such an
// error, because Pebble 2.1.7 panics when it meets one while it opens a blob file.
func (e *Engine) blobError(path string, err error) error {
	if !isCorruption(err) && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, io.EOF) && !errors.Is(err, errWrongBlob) {
		return err
	}
	err = fmt.Errorf("%w: %s: %s", ErrCorrupt, e.placement.realPath(path), err.Error())
	e.fail(err)
	return err
}

// openBlob opens a blob file for Pebble, which reads one where it merges a later write into a row.
func (g *guardFS) openBlob(path string, options ...vfs.OpenOption) (vfs.File, error) {
	var r blobReader
	if err := r.open(g.FS, path, options...); err != nil {
		return nil, g.e.blobError(path, err)
	}
	return r.file, nil
}

// inBlobFile reports whether an iterator's value is a reference to a blob file.
func inBlobFile(v pebble.LazyValue) bool { return v.Fetcher != nil && v.Fetcher.BlobFileID != 0 }
