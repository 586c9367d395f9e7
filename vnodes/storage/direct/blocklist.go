package direct

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// spareBoundBytes is how much a bound keeps of a separator, beyond what that shares with its neighbours.
	spareBoundBytes = 2
	// maxKeyBlocks is how many blocks of a file are searched for a key.
	maxKeyBlocks = 2

	flagCut     = 1 // the bound is only a prefix of the separator
	flagHeaders = 2 // the block may have a header
	flagBits    = 2
)

// restartInterval is the number of entries from one restart of a blockList to the next.
var restartInterval = sizes.Vary("direct.restartInterval", 16, 1)

// indexedBlock is a block of rows.
type indexedBlock struct {
	block.Handle
	headers bool // it may have some
}

// separatedBlock is an entry of Pebble's index. No key in the block is above the separator, and no later key below it.
type separatedBlock struct {
	indexedBlock
	separator []byte
}

// blockList is the index of an SSTable, in about 8 bytes a block. Each entry has a bound, which is the start of the
// block's separator, without the bytes that it shares with the bound before it. The numbers are uvarints:
//
//	| shared bytes | other bytes << flagBits, flags | length of the block | the other bytes |
type blockList struct {
	entries  []byte
	restarts []restart
}

// restart is an entry that shares no bytes.
type restart struct {
	at     int    // in entries
	offset uint64 // of its block
}

// listEntry is a decoded entry of a blockList.
type listEntry struct {
	shared, flags, length uint64
	other                 []byte
}

func newBlockList(blocks []separatedBlock) (blockList, error) {
	var list blockList
	var previous []byte
	for i, b := range blocks {
		common, flags := 0, 0
		if i > 0 {
			if b.Offset != endOf(blocks[i-1].Handle) {
				return list, errNotDirect
			}
			common = sharedBytes(b.separator, blocks[i-1].separator)
		}
		if i+1 < len(blocks) {
			common = max(common, sharedBytes(b.separator, blocks[i+1].separator))
		}
		bound := b.separator
		if keep := max(common, storageBytes) + spareBoundBytes; keep < len(bound) {
			bound, flags = bound[:keep], flagCut
		}
		if b.headers {
			flags |= flagHeaders
		}
		if i%restartInterval == 0 {
			list.restarts, previous = append(list.restarts, restart{len(list.entries), b.Offset}), nil
		}
		shared := sharedBytes(bound, previous)
		for _, n := range []uint64{uint64(shared), uint64((len(bound)-shared)<<flagBits | flags), b.Length} {
			list.entries = binary.AppendUvarint(list.entries, n)
		}
		list.entries, previous = append(list.entries, bound[shared:]...), bound
	}
	return blockList{slices.Clone(list.entries), slices.Clone(list.restarts)}, nil
}

func sharedBytes(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

func (x *blockList) memory() int {
	return cap(x.entries) + cap(x.restarts)*int(unsafe.Sizeof(restart{}))
}

// decode reads the first of some entries, and returns the others.
func (e *listEntry) decode(entries []byte) []byte {
	shared, i := binary.Uvarint(entries)
	flags, j := binary.Uvarint(entries[i:])
	length, k := binary.Uvarint(entries[i+j:])
	entries = entries[i+j+k:]
	*e = listEntry{shared, flags, length, entries[:flags>>flagBits]}
	return entries[len(e.other):]
}

// compare orders a key and the separator of an entry with that bound. It returns 0 if they may be equal.
func (e *listEntry) compare(key, bound []byte) int {
	if e.flags&flagCut != 0 {
		key = key[:min(len(key), len(bound))]
	}
	return bytes.Compare(key, bound)
}

// find appends the blocks that may have a key to an empty slice, but at most one more than maxKeyBlocks.
func (x *blockList) find(found []indexedBlock, key []byte, scratch *[]byte) []indexedBlock {
	if len(x.restarts) == 0 {
		return found
	}
	var e listEntry
	from := x.restarts[sort.Search(len(x.restarts)-1, func(i int) bool {
		e.decode(x.entries[x.restarts[i+1].at:])
		return e.compare(key, e.other) <= 0
	})]
	rest, offset, bound := x.entries[from.at:], from.offset, *scratch
	for order := 1; order >= 0 && len(rest) > 0 && len(found) <= maxKeyBlocks; {
		rest = e.decode(rest)
		bound = append(bound[:e.shared], e.other...)
		handle := block.Handle{Offset: offset, Length: e.length}
		if order = e.compare(key, bound); order <= 0 {
			found = append(found, indexedBlock{handle, e.flags&flagHeaders != 0})
		}
		offset = endOf(handle)
	}
	*scratch = bound
	return found
}

// all yields each block.
func (x *blockList) all(yield func(block.Handle) bool) {
	if len(x.restarts) == 0 {
		return
	}
	var e listEntry
	for rest, offset := x.entries, x.restarts[0].offset; len(rest) > 0; {
		rest = e.decode(rest)
		handle := block.Handle{Offset: offset, Length: e.length}
		if offset = endOf(handle); !yield(handle) {
			return
		}
	}
}
