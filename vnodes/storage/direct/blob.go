package direct

import (
	"context"
	"errors"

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
	blobIndexHeader   = 4
	blobOffsetsColumn = 1
)

// BlobReader reads blob files into buffers that it reuses. Pebble's own reads would push the blocks of all other tables
// out of the block cache, and their SSTables out of the cache of open files. Not safe for concurrent use.
type BlobReader struct {
	file    vfs.File
	size    int
	blocks  int
	offsets colblk.UnsafeUints

	index, values blockBuffers
}

// Open opens a file, and reads its footer and index. The caller closes the file when it has read all that it needs.
func (r *BlobReader) Open(fs vfs.FS, path string, options ...vfs.OpenOption) (_ vfs.File, err error) {
	if r.file, err = fs.Open(path, options...); err != nil {
		return nil, err
	}
	if err = r.readIndex(); err != nil {
		_ = r.file.Close() // it was only read
		return nil, err
	}
	return r.file, nil
}

func (r *BlobReader) readIndex() error {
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
func (r *BlobReader) block(i int) (colblk.RawBytes, error) {
	if i >= r.blocks {
		return colblk.RawBytes{}, ErrWrongBlob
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

// Reusable reports whether the reader's buffers are small enough to be kept for other reads.
func (r *BlobReader) Reusable() bool { return cap(r.values.stored) <= maxDirectBlock }

// Size returns the bytes of the open file.
func (r *BlobReader) Size() int { return r.size }

// Blocks returns the number of blocks of values in the open file.
func (r *BlobReader) Blocks() int { return r.blocks }

// CheckBlock reads a block of the open file, and returns what is wrong with it.
func (r *BlobReader) CheckBlock(i int) error {
	_, err := r.block(i)
	return err
}

// Value returns the value in the open file that an SSTable refers to. It is valid until the next call.
func (r *BlobReader) Value(v pebble.LazyValue) ([]byte, error) {
	at := blob.DecodeHandleSuffix(v.ValueOrHandle)
	values, err := r.block(int(at.BlockID))
	if err != nil {
		return nil, err
	}
	if int(at.ValueID) >= values.Slices() || len(values.At(int(at.ValueID))) != v.Len() {
		return nil, ErrWrongBlob
	}
	return values.At(int(at.ValueID)), nil
}

// ErrWrongBlob means that a blob file does not match a reference to it.
var ErrWrongBlob = errors.New("the file lacks a row that an SSTable refers to")
