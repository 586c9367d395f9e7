package direct

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// readState reads what Pebble's own reads begin with: the list of memtables, and the version, which is the set of
// SSTables beside them. It holds the offsets of unexported fields, which findReadState has checked.
// Safe for concurrent use.
type readState struct {
	mu      *sync.RWMutex  // while it is held, Pebble neither replaces the state nor frees or reuses its memtables
	current unsafe.Pointer // to Pebble's pointer to the state
	visible *atomic.Uint64 // writes with lower sequence numbers are published

	memtableType       unsafe.Pointer // tells a memtable from a large batch or an ingested file that waits for its flush
	version, memtables uintptr        // in the state
	flushable          uintptr        // in an entry of memtables
	points, deletions  uintptr        // skip lists, in a memtable
	arena, head, tail  uintptr        // in a skip list
	bytes              uintptr        // in an arena
}

// interfaceWords is how Go stores a value of an interface type.
type interfaceWords struct{ methods, value unsafe.Pointer }

// fieldAt returns a field of a struct.
func fieldAt[T any](base unsafe.Pointer, offset uintptr) T { return *(*T)(unsafe.Add(base, offset)) }

// versionID identifies a version. It keeps the version from the garbage collector, so no later one has the same.
type versionID unsafe.Pointer

// entries returns the memtables, oldest first. REQUIRES: mu is held.
func (s *readState) entries() []unsafe.Pointer {
	return fieldAt[[]unsafe.Pointer](fieldAt[unsafe.Pointer](s.current, 0), s.memtables)
}

// versionHeld returns the current version. REQUIRES: mu is held.
func (s *readState) versionHeld() versionID {
	return fieldAt[versionID](fieldAt[unsafe.Pointer](s.current, 0), s.version)
}

// currentVersion returns the current version.
func (s *readState) currentVersion() versionID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.versionHeld()
}

// list returns one skip list of an entry, and the offset of its tail. It reports false if the entry is no memtable.
func (s *readState) list(entry unsafe.Pointer, which uintptr) (a arena, tail uint32, ok bool) {
	flushable := fieldAt[interfaceWords](entry, s.flushable)
	if flushable.methods != s.memtableType {
		return arena{}, 0, false
	}
	list := unsafe.Add(flushable.value, which)
	a.bytes = fieldAt[[]byte](fieldAt[unsafe.Pointer](list, s.arena), s.bytes)
	start := uintptr(unsafe.Pointer(unsafe.SliceData(a.bytes)))
	a.head = uint32(fieldAt[uintptr](list, s.head) - start)
	return a, uint32(fieldAt[uintptr](list, s.tail) - start), true
}

// collect adds the memtables' entries for some keys, as published at one moment. It reports whether a version is the
// current one, and has all else that is stored under the keys.
func (s *readState) collect(version versionID, keys []sought, l *lookup) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.versionHeld() != version {
		return false
	}
	visible := pebble.SeqNum(s.visible.Load())
	for i := range keys {
		if l.sought = &keys[i]; !s.collectKey(visible, l.key, l) {
			return false
		}
	}
	return true
}

// collectKey adds a key's entries below a sequence number. REQUIRES: mu is held.
func (s *readState) collectKey(visible pebble.SeqNum, key []byte, l *lookup) bool {
	for _, entry := range slices.Backward(s.entries()) {
		deletions, end, ok := s.list(entry, s.deletions)
		if !ok || deletions.link(deletions.head, 0) != end {
			return false
		}
		points, tail, _ := s.list(entry, s.points)
		for node := points.seek(key, tail); node != tail && bytes.Equal(points.key(node), key); node = points.link(node, 0) {
			trailer, value := points.entry(node)
			if trailer.SeqNum() >= visible {
				continue
			}
			if len(value) > maxMemTableValue || l.take(key, trailer.Kind(), value) != nil {
				return false
			}
			if l.complete {
				return true
			}
		}
	}
	return true
}

// maxMemTableValue is the largest value that is copied while Pebble's lock is held.
var maxMemTableValue = sizes.Vary("direct.maxMemTableValue", 64<<10, 64)

// A node of a skip list is, in the machine's byte order:
//
//	| key offset u32 | key size u32 | trailer u64 | value size u32 | 4 bytes | next u32, previous u32, for each level | key | value |
const (
	nodeLinks = 24
	linkBytes = 8
	maxLevels = 20
)

// arena is the memory of a memtable, and the offset of a skip list's head. It may be read only while readState.mu is
// held: with cgo, Pebble frees it by hand.
type arena struct {
	bytes []byte
	head  uint32
}

// link returns a node's successor on a level. The load is atomic, so the successor is completely written.
func (a *arena) link(node uint32, level int) uint32 {
	return atomic.LoadUint32((*uint32)(unsafe.Pointer(&a.bytes[int(node)+nodeLinks+level*linkBytes])))
}

func (a *arena) key(node uint32) []byte {
	at, size := binary.NativeEndian.Uint32(a.bytes[node:]), binary.NativeEndian.Uint32(a.bytes[node+4:])
	return a.bytes[at : at+size]
}

func (a *arena) entry(node uint32) (_ pebble.InternalKeyTrailer, value []byte) {
	fields := a.bytes[node:]
	at := binary.NativeEndian.Uint32(fields) + binary.NativeEndian.Uint32(fields[4:])
	size := binary.NativeEndian.Uint32(fields[16:])
	return pebble.InternalKeyTrailer(binary.NativeEndian.Uint64(fields[8:])), a.bytes[at : at+size]
}

// search is the state of a seek. The key lies between node and after, and next is the node to compare it with.
type search struct {
	node, next, after uint32
	level             int
}

// advance finds the next node to compare. It reports false at the end, when after is the result.
func (s *search) advance(a *arena, tail uint32) bool {
	for ; s.level >= 0; s.level-- {
		if s.next = a.link(s.node, s.level); s.next != s.after && s.next != tail {
			return true
		}
	}
	return false
}

// narrow takes the order of next's key relative to the one that is sought.
func (s *search) narrow(order int) {
	if order < 0 {
		s.node = s.next
	} else {
		s.after = s.next
		s.level--
	}
}

// seek returns the newest node of a key, or else the next node. It may miss one that is being inserted.
func (a *arena) seek(key []byte, tail uint32) uint32 {
	s := search{node: a.head, after: tail, level: maxLevels - 1}
	for s.advance(a, tail) {
		s.narrow(bytes.Compare(a.key(s.next), key))
	}
	return s.after
}

// absent returns those of some keys that a skip list lacks. Bit i of either set stands for keys[i].
//
// A seek mostly waits for memory, so the seeks take turns, and the processor loads the nodes of all of them at once.
func (a *arena) absent(keys [][]byte, some uint64, tail uint32) uint64 {
	var searches [MaxKeys]search
	for i := range keys {
		searches[i] = search{node: a.head, after: tail, level: maxLevels - 1}
	}
	for open := some; open != 0; {
		for i := range members(open) {
			if !searches[i].advance(a, tail) {
				open &^= 1 << i
			}
		}
		for i := range members(open) {
			a.preload(searches[i].next)
		}
		for i := range members(open) {
			order := bytes.Compare(a.key(searches[i].next), keys[i])
			if searches[i].narrow(order); order == 0 {
				some &^= 1 << i
			}
		}
	}
	return some
}

// preload brings a node and the start of its key into the processor's cache. The compiler keeps an unused atomic load.
// The load is aligned, because the key follows the links.
func (a *arena) preload(node uint32) {
	if key := a.key(node); len(key) >= fixedBytes {
		atomic.LoadUint32((*uint32)(unsafe.Pointer(&key[fixedBytes-4])))
	}
}

// members returns the numbers of the bits that are set.
func members(set uint64) iter.Seq[int] {
	return func(yield func(int) bool) {
		for set != 0 && yield(bits.TrailingZeros64(set)) {
			set &= set - 1
		}
	}
}
