package storefile

import (
	"io"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

// BlobsOf returns the numbers of the blob files that an SSTable refers to, in the order of its references.
func BlobsOf(f *pebble.SSTableInfo) (numbers []uint64) {
	for _, id := range f.GetBlobReferenceFiles() {
		numbers = append(numbers, uint64(id))
	}
	return numbers
}

// AllBlobs returns the numbers of the blob files that some SSTables refer to, ascending.
func AllBlobs(files []pebble.SSTableInfo) []uint64 {
	numbers := map[uint64]bool{}
	for i := range files {
		for _, id := range files[i].GetBlobReferenceFiles() {
			numbers[uint64(id)] = true
		}
	}
	return slices.Sorted(maps.Keys(numbers))
}

// NumbersOf returns the numbers of the files that hold some SSTables, ascending.
func NumbersOf(files []pebble.SSTableInfo) (numbers []uint64) {
	for i := range files {
		numbers = append(numbers, uint64(files[i].BackingSSTNum))
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// LargeBlock is the size from which on a BlockChecker verifies a read.
const LargeBlock = 64 << 10

// BlockChecker verifies large blocks before Pebble does. After a wrong checksum, Pebble 2.1.7 computes it 300,000 more
// times in search of a flipped bit, which takes minutes for a megabyte. REQUIRES: each large read is of one whole block.
type BlockChecker struct{ vfs.File }

// ReadAt implements vfs.File.
func (f BlockChecker) ReadAt(p []byte, offset int64) (int, error) {
	if len(p) < LargeBlock || !direct.Enabled() {
		return f.File.ReadAt(p, offset)
	}
	if err := direct.ReadChecked(f.File, p, offset); err != nil {
		return 0, err
	}
	return len(p), nil
}

// ForeignFile is a read-only vfs.File whose content is in no file system.
type ForeignFile struct {
	BlackHole
	Content io.ReaderAt
	Bytes   int64
}

func (f *ForeignFile) ReadAt(p []byte, at int64) (int, error) { return f.Content.ReadAt(p, at) }

func (f *ForeignFile) Stat() (vfs.FileInfo, error) { return f, nil }

func (f *ForeignFile) Size() int64 { return f.Bytes }
