package direct

import (
	"encoding/binary"
	"sync/atomic"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
)

// An insert into a memtable follows a skip list through memory that is far larger than the CPU's caches, and waits for
// each cache miss before it knows the next address. The searches for the keys of one batch are independent, so
// Prefetch takes them a step at a time, side by side, and their misses overlap. Pebble's own inserts then find the
// nodes in the cache.
//
// Prefetching only reads, checks every offset, and has no result. A node that another writer is changing, or another
// layout in a later Pebble, can therefore only waste time. A node is, in the machine's byte order:
//
//	| key offset u32 | key size u32 | 16 bytes | next u32, previous u32, for each of its levels | key | value |
const (
	nodeLinks = 24
	linkBytes = 8
	maxLevels = 20
	// nodeReach is the last byte that a search reads of a node with two levels; most nodes have no more.
	nodeReach = nodeLinks + 2*linkBytes + fixedBytes

	// minPrefetch is the smallest batch that gains, and maxPrefetch the most keys whose nodes fit into the CPU's cache.
	minPrefetch = 4
	maxPrefetch = 4096
	// prefetchWidth is how many searches run side by side.
	prefetchWidth = 64
	// maxPrefetchSteps ends a search whatever the memory holds. A search among a million keys takes about 50.
	maxPrefetchSteps = 128
	// minPrefetchArena is the smallest memtable that misses the cache often enough.
	minPrefetchArena = 4 << 20
)

// arena is the memory of a memtable, and the offset of its skip list's head.
type arena struct {
	bytes []byte
	head  uint32
}

// descent is the way of one key through the skip list. It compares only storage ids and tokens.
type descent struct {
	token      uint64
	storage    uint32
	node, next uint32 // the last node before the key; the node after that one on this level
	level      int32
}

// aim points a search at a key. It reports false if the key has no token, or the one that the search already has.
func (s *descent) aim(key []byte) bool {
	if len(key) < fixedBytes {
		return false
	}
	storage, token := binary.BigEndian.Uint32(key), binary.BigEndian.Uint64(key[storageBytes:])
	changed := storage != s.storage || token != s.token
	s.storage, s.token = storage, token
	return changed
}

// link returns a node's successor on a level, or 0. The load is atomic, so the successor is completely written.
func (a *arena) link(node uint32, level int32) uint32 {
	at := uint64(node) + nodeLinks + uint64(level)*linkBytes
	if at%4 != 0 || at+4 > uint64(len(a.bytes)) {
		return 0
	}
	return atomic.LoadUint32((*uint32)(unsafe.Pointer(&a.bytes[at])))
}

// before reports whether a node sorts before a search's key. The list's tail has no key, and is before nothing.
func (a *arena) before(node uint32, s *descent) bool {
	if uint64(node)+nodeLinks > uint64(len(a.bytes)) {
		return false
	}
	at := uint64(binary.NativeEndian.Uint32(a.bytes[node:]))
	if node == 0 || at == 0 || at+fixedBytes > uint64(len(a.bytes)) {
		return false
	}
	key := a.bytes[at : at+fixedBytes]
	if storage := binary.BigEndian.Uint32(key); storage != s.storage {
		return storage < s.storage
	}
	return binary.BigEndian.Uint64(key[storageBytes:]) < s.token
}

// start returns a search at the highest level that has a node.
func (a *arena) start() descent {
	s := descent{node: a.head, level: maxLevels - 1}
	tail := a.link(a.head, s.level)
	for s.level > 0 && a.link(a.head, s.level) == tail {
		s.level--
	}
	s.next = a.link(a.head, s.level)
	return s
}

// walk takes all searches to their ends, and leaves them in any order. The result is a sum of the bytes that were
// loaded early; the compiler would drop the loads otherwise. Those bytes may be changing, and their values don't matter.
//
//go:noinline
//go:norace
func (a *arena) walk(searches []descent) (sum byte) {
	last := uint64(len(a.bytes) - 1)
	for step := 0; step < maxPrefetchSteps && len(searches) > 0; step++ {
		for i := range searches { // no branch depends on these loads, so the CPU runs them at once
			at := uint64(searches[i].next)
			sum += a.bytes[min(at, last)] + a.bytes[min(at+nodeReach, last)]
		}
		for i := len(searches) - 1; i >= 0; i-- {
			s := &searches[i]
			if a.before(s.next, s) {
				s.node = s.next
			} else if s.level--; s.level < 0 {
				end := len(searches) - 1
				*s, searches[end] = searches[end], *s
				searches = searches[:end]
				continue
			}
			s.next = a.link(s.node, s.level)
		}
	}
	return sum
}

// Prefetch loads the memtable's nodes that the inserts of a batch will visit.
func (d *Reader) Prefetch(b *pebble.Batch) {
	if d.state == nil || b == nil || b.Count() < minPrefetch || b.Count() > maxPrefetch {
		return
	}
	var room [prefetchWidth]descent
	searches, s := room[:0], descent{}
	for r := b.Reader(); ; {
		_, key, _, ok, err := r.Next()
		if !ok || err != nil {
			break
		}
		if !s.aim(key) {
			continue
		}
		if searches = append(searches, s); len(searches) == len(room) {
			d.descend(searches)
			searches = room[:0]
		}
	}
	d.descend(searches)
}

// descend takes searches through the memtable that takes writes. It holds Pebble's lock for one group of searches at a
// time, so that the end of a flush or compaction doesn't wait for a whole batch.
func (d *Reader) descend(searches []descent) {
	d.state.mu.RLock()
	defer d.state.mu.RUnlock()
	a := d.state.newest()
	if len(a.bytes) < minPrefetchArena {
		return
	}
	// Pebble reuses memtables of full size, so the advice rarely outlives its memtable and bloats the heap.
	if at := uintptr(unsafe.Pointer(&a.bytes[0])); len(a.bytes) == d.memTableBytes && d.advised.Swap(at) != at {
		useHugePages(a.bytes)
	}
	top := a.start()
	for i := range searches {
		s := &searches[i]
		s.node, s.next, s.level = top.node, top.next, top.level
	}
	a.walk(searches)
}
