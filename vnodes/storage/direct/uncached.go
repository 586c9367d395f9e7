package direct

import (
	"reflect"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

// buffersPerLevel are an index block, a block of rows, and that block as it is stored.
const buffersPerLevel = 3

// NewUncachedIter opens an iterator that reads as a compaction does: blocks that are not in the block cache go to a few
// reused buffers. The caller releases these, unless they are nil, after it has closed the iterator.
// REQUIRES: the options have a lower bound.
func NewUncachedIter(
	open func(*pebble.IterOptions) (*pebble.Iterator, error), o *pebble.IterOptions,
) (*pebble.Iterator, *block.BufferPool, error) {
	it, err := open(o)
	if err != nil || !enabled {
		return it, nil, err
	}
	// An ordinary seek caches the index blocks, which each page of a scan needs again.
	it.SeekGEWithLimit(o.LowerBound, slices.Concat(o.LowerBound, []byte{0}))
	if err = it.Close(); err == nil {
		it, err = open(o)
	}
	levels := field(reflect.ValueOf(it), "merging", "levels")
	if err != nil || levels.Kind() != reflect.Slice {
		return it, nil, err
	}
	buffers := new(block.BufferPool)
	buffers.Init(buffersPerLevel * levels.Len())
	for i := range levels.Len() {
		env := field(levels.Index(i), "levelIter", "internalOpts", "readEnv", "Block")
		if env.IsValid() && env.Type() == reflect.TypeFor[block.ReadEnv]() {
			(*block.ReadEnv)(env.Addr().UnsafePointer()).BufferPool = buffers
		}
	}
	return it, buffers, nil
}
