package direct

import (
	"context"
	"errors"
	"fmt"
	"math"
	"unsafe"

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
	blobFooterBytes   = 38
)

// blobIndex says where the blocks of a blob file are.
type blobIndex struct {
	size    int64 // of the file
	blocks  int
	offsets colblk.UnsafeUints
	footer  [blobFooterBytes]byte
	bytes   int64 // in memory
}

// footerCopier is a file of which only the footer is read.
type footerCopier struct {
	borrowedFile
	to []byte
}

// ReadAt implements vfs.File.
func (f footerCopier) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	copy(f.to, p)
	return n, err
}

// read checks the footer and the index of a file.
func (x *blobIndex) read(f vfs.File) error {
	readable, err := sstable.NewSimpleReadable(footerCopier{borrowedFile{f}, x.footer[:]})
	if err != nil {
		return err
	}
	footer, err := blob.NewFileReader(context.Background(), readable, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	x.size = readable.Size()
	handle := footer.IndexHandle()
	if handle.Length > uint64(x.size) {
		return fmt.Errorf("%w: the index is larger than its file", pebble.ErrCorruption)
	}
	buffers := blockBuffers{stored: make([]byte, (handle.Length+block.TrailerLen+7)&^7)} // aligned, and no larger than needed
	index, err := buffers.readBlock(f, handle, block.ChecksumTypeCRC32c, math.MaxInt32)
	if err != nil {
		return err
	}
	var d colblk.BlockDecoder
	d.Init(index, blobIndexHeader)
	x.blocks, x.bytes = d.Rows(), int64(cap(index))+int64(unsafe.Sizeof(entry[blobIndex]{}))
	x.offsets = colblk.DecodeColumn(&d, blobOffsetsColumn, x.blocks+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	return footer.Close()
}

// readBlock returns a block of values. It is valid until the buffers are used again.
func (x *blobIndex) readBlock(f vfs.File, i int, into *blockBuffers) ([]byte, error) {
	if i >= x.blocks {
		return nil, ErrWrongBlob
	}
	return into.readBlock(f, x.handle(i), block.ChecksumTypeCRC32c, math.MaxInt32)
}

func (x *blobIndex) handle(i int) block.Handle {
	from, to := x.offsets.At(i), x.offsets.At(i+1)
	return block.Handle{Offset: from, Length: to - from - block.TrailerLen}
}

func decodeValues(data []byte) colblk.RawBytes {
	var d colblk.BlockDecoder
	d.Init(data, 0)
	return d.RawBytes(0)
}

// valueIn returns the value of a block that a reference names.
func valueIn(values *colblk.RawBytes, at blob.HandleSuffix, length int) ([]byte, error) {
	if int(at.ValueID) >= values.Slices() || len(values.At(int(at.ValueID))) != length {
		return nil, ErrWrongBlob
	}
	return values.At(int(at.ValueID)), nil
}

// BlobReader verifies blob files. It caches nothing, so it sees what is on the disk. Not safe for concurrent use.
type BlobReader struct {
	file    vfs.File
	index   blobIndex
	buffers blockBuffers
}

// Open opens a file, and reads its footer and index. The caller closes the file when it has read all that it needs.
func (r *BlobReader) Open(fs vfs.FS, path string) (_ vfs.File, err error) {
	if r.file, err = fs.Open(path); err != nil {
		return nil, err
	}
	if err = r.index.read(r.file); err != nil {
		_ = r.file.Close() // it was only read
		return nil, err
	}
	return r.file, nil
}

// Size returns the bytes of the open file.
func (r *BlobReader) Size() int { return int(r.index.size) }

// Blocks returns the number of blocks of values in the open file.
func (r *BlobReader) Blocks() int { return r.index.blocks }

// CheckBlock reads a block of the open file, and returns what is wrong with it.
func (r *BlobReader) CheckBlock(i int) error {
	_, err := r.index.readBlock(r.file, i, &r.buffers)
	return err
}

// ErrWrongBlob means that a blob file does not match a reference to it.
var ErrWrongBlob = errors.New("the file lacks a row that an SSTable refers to")
