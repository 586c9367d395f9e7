package core

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
)

const (
	// headerEntryOverhead and operandOverhead are the memory of an entry and of a pending write, beside their bytes.
	headerEntryOverhead, operandOverhead = 512, 32
	// evictionSample is the number of entries among which the least recently used one is evicted.
	evictionSample = 8
)

var (
	// maxHeaderCacheBytes has room for two headers of the largest size. The cache takes at most an eighth of the memory.
	maxHeaderCacheBytes = sizes.Vary[int64]("core.maxHeaderCacheBytes", 4*limits.Row, 2<<10)
	// MinCachedRanges is the number of range tombstones from which a header is cached.
	MinCachedRanges = 2 * rangetree.LeafRanges
	// minCachedOperandBytes is the size of replaced tombstones from which a small header is cached.
	minCachedOperandBytes = sizes.Vary("core.minCachedOperandBytes", 4<<10, 0)
	// maxPendingBytes bounds the writes that wait for an entry's next read. Beyond it, the entry is dropped.
	maxPendingBytes = sizes.Vary("core.maxPendingBytes", 1<<20, 64)
)

// headerCache keeps the headers with many range tombstones in a form that reads can seek in. On disk, a header is one
// value, which Pebble merges and copies whole whenever an iterator stops on it.
//
// Invariant: whenever no writer holds a header's stripe, or its slot has no write in doubt, a loaded entry merged with
// its pending writes equals the stored header.
//  1. A write adds its header to the entry after it is visible, while it holds the stripe and is in doubt.
//  2. Code that changes a header in any other way drops the entry at that same point.
//  3. A read opens its iterator and takes the pending writes at such a moment. Its header and its rows are therefore
//     from the same state of the store.
type headerCache struct {
	limit int64         // of bytes
	bytes atomic.Int64  // of all entries; changed under mu
	clock atomic.Uint64 // orders uses, changes and pins
	mu    struct {
		sync.RWMutex
		entries map[string]*headerEntry // by the partition's prefix
	}
}

// headerEntry is the cache's entry for one partition.
type headerEntry struct {
	key     []byte        // of the header in Pebble
	used    atomic.Uint64 // by the cache's clock
	changed atomic.Uint64 // likewise: when the entry was made, or got its last write

	// The cache's lock guards these.
	pending      [][]byte
	pendingBytes int
	bytes        int // without pendingBytes
	dropped      bool

	updating sync.Mutex      // taken before the stripe and the cache's lock
	header   *seekableHeader // nil: the next read loads it
}

// seekableHeader is an immutable header.
type seekableHeader struct {
	rest   row.Header      // without Ranges
	ranges *rangetree.Tree // may still have tombstones at or below rest.Deletion
}

// with returns the merge of h and some encoded headers. It aliases none of their bytes.
func (h *seekableHeader) with(operands [][]byte, cost *rangetree.Cost) (*seekableHeader, error) {
	merged, err := row.MergeHeaders(nil, operands...)
	if err != nil {
		return nil, err
	}
	added, err := row.DecodeHeader(merged)
	if err != nil {
		return nil, err
	}
	cost.Add(len(added.Ranges), len(merged))
	next := *h
	if next.ranges == nil || next.ranges.Newest() <= added.Deletion {
		next.ranges = rangetree.New(added.Ranges)
	} else {
		for _, r := range added.Ranges {
			next.ranges = next.ranges.With(r, cost)
		}
	}
	if added.Ranges = nil; added.IsEmpty() {
		return &next, nil
	}
	if merged, err = row.MergeHeaders(nil, h.rest.Append(nil), added.Append(nil)); err == nil {
		next.rest, err = row.DecodeHeader(merged)
	}
	return &next, err
}

func (h *seekableHeader) memory() int {
	if h.ranges == nil {
		return len(h.rest.Static)
	}
	return len(h.rest.Static) + h.ranges.Memory()
}

// find returns a partition's entry, or nil.
func (c *headerCache) find(prefix []byte) *headerEntry {
	if c.bytes.Load() == 0 {
		return nil
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.mu.entries[string(prefix)]
}

// admit gives a partition an entry, which its next read loads. A header that is read only once is never loaded.
func (c *headerCache) admit(prefix []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.entries == nil {
		c.mu.entries = map[string]*headerEntry{}
	}
	if c.mu.entries[string(prefix)] == nil {
		entry := &headerEntry{key: append(bytes.Clone(prefix), keys.MarkerHeader)}
		entry.used.Store(c.clock.Add(1))
		entry.changed.Store(entry.used.Load())
		c.mu.entries[string(prefix)] = entry
		c.resize(entry, 0)
	}
}

// resize records the memory of an entry's header. REQUIRES: mu is held.
func (c *headerCache) resize(entry *headerEntry, header int) {
	if !entry.dropped {
		before := entry.bytes
		entry.bytes = headerEntryOverhead + 2*len(entry.key) + header
		c.grow(entry.bytes - before)
	}
}

// grow counts more memory, and evicts entries until all fit. REQUIRES: mu is held.
func (c *headerCache) grow(size int) {
	for c.bytes.Add(int64(size)); c.bytes.Load() > c.limit; {
		var oldest *headerEntry
		seen := 0
		for _, entry := range c.mu.entries {
			if oldest == nil || entry.used.Load() < oldest.used.Load() {
				oldest = entry
			}
			if seen++; seen == evictionSample {
				break
			}
		}
		c.drop(oldest)
	}
}

// drop removes an entry. REQUIRES: mu is held.
func (c *headerCache) drop(entry *headerEntry) {
	if !entry.dropped {
		entry.dropped = true
		delete(c.mu.entries, string(entry.key[:len(entry.key)-1]))
		c.bytes.Add(-int64(entry.bytes + entry.pendingBytes))
	}
}

// ForgetKey drops the entry of a key, if that is a header's key.
func (c *headerCache) ForgetKey(key []byte) {
	if entry := c.find(key[:len(key)-1]); entry != nil && bytes.Equal(entry.key, key) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.drop(entry)
	}
}

// forgetAll drops every entry.
func (c *headerCache) forgetAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range c.mu.entries {
		c.drop(entry)
	}
}

// follow adds the headers of a write to their entries. A write that has failed may be visible or not, and drops them.
func (c *headerCache) follow(w *write, ms []row.Mutation, failed bool) {
	if len(w.ended) == 0 || c.bytes.Load() == 0 {
		return
	}
	for i := range ms {
		m := &ms[i]
		if len(m.Header) == 0 {
			continue
		}
		w.prefix = keys.AppendPrefix(w.prefix[:0], m.Storage, m.Token, m.Key)
		entry := c.find(w.prefix)
		if entry == nil {
			continue
		}
		c.mu.Lock()
		entry.changed.Store(c.clock.Add(1))
		if size := len(m.Header) + operandOverhead; failed || entry.dropped || entry.pendingBytes+size > maxPendingBytes {
			c.drop(entry)
		} else {
			entry.pending, entry.pendingBytes = append(entry.pending, bytes.Clone(m.Header)), entry.pendingBytes+size
			c.grow(size)
		}
		c.mu.Unlock()
	}
}

// pendingOf returns an entry's pending writes, or false if the entry was dropped.
func (c *headerCache) pendingOf(entry *headerEntry) (operands [][]byte, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return entry.pending, !entry.dropped
}

// update replaces an entry's header by one that includes its first n pending writes. REQUIRES: entry.updating is held.
func (c *headerCache) update(entry *headerEntry, header *seekableHeader, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry.dropped {
		return
	}
	for _, operand := range entry.pending[:n] {
		entry.pendingBytes -= len(operand) + operandOverhead
		c.bytes.Add(-int64(len(operand) + operandOverhead))
	}
	entry.header, entry.pending = header, append([][]byte(nil), entry.pending[n:]...)
	c.resize(entry, header.memory())
}

func (r *reader) mayUseHeaderCache() bool {
	return r.core != nil && r.spec.Key != nil && r.spec.Clips() && fault.HeaderCache.Allowed()
}

// newIterator opens the reader's iterator. If the cache has the header that the iterator sees, it sets r.cached, and
// the iterator has only the rows. A pin can use a header that has not changed since.
func (r *reader) newIterator(from Source) (it lend.Iterator, err error) {
	if r.spec.Local.Once && r.spec.Key == nil {
		var uncached *pebble.Iterator
		uncached, r.disk.buffers, err = direct.NewUncachedIter(from.NewIter, &r.bounds)
		return lend.Iter(uncached, err)
	}
	if r.cached != nil { // a RowReader has kept it
		r.lower[len(r.prefix)] = keys.MarkerRow
		return lend.Iter(from.NewIter(&r.bounds))
	}
	var entry *headerEntry
	pin, pinned := from.(*pinSource)
	if r.mayUseHeaderCache() && (pinned || from == r.core.DB) {
		entry = r.core.HeaderCache.find(r.prefix)
	}
	if entry == nil {
		return lend.Iter(from.NewIter(&r.bounds))
	}
	if it, err = r.openCached(entry); err == nil && pinned {
		if entry.changed.Load() > pin.headerClock {
			r.cached = nil
		}
		if err = it.Close(); err == nil {
			it, err = lend.Iter(from.NewIter(&r.bounds))
		}
	}
	if err == nil && r.cached != nil {
		fault.HeaderCache.Take()
		r.lower[len(r.prefix)] = keys.MarkerRow
		it.SetBounds(r.lower, r.upper) // a step back from the first row must not stop on the header
	}
	return it, err
}

// openCached opens an iterator over the present state, and sets r.cached to the header that it sees. r.cached stays nil
// if the entry was dropped meanwhile.
func (r *reader) openCached(entry *headerEntry) (lend.Iterator, error) {
	cache := &r.core.HeaderCache
	entry.used.Store(cache.clock.Add(1))
	entry.updating.Lock()
	defer entry.updating.Unlock()
	it, pending, ok, err := r.openBetweenWrites(entry)
	if err != nil || !ok {
		return it, err
	}
	header := entry.header
	if header == nil {
		header, err = loadHeader(it, entry.key, &r.cost)
	} else if len(pending) > 0 {
		header, err = header.with(pending, &r.cost)
	}
	if err != nil {
		_ = it.Close() // it can only repeat the error
		return nil, err
	}
	if header != entry.header {
		cache.update(entry, header, len(pending))
	}
	r.cached = header
	return it, nil
}

// openBetweenWrites opens an iterator that sees exactly the writes that the entry has. It waits for writers only if the
// partition is being written.
func (r *reader) openBetweenWrites(entry *headerEntry) (it lend.Iterator, pending [][]byte, ok bool, err error) {
	e := r.core
	open := func() {
		it, err = lend.Iter(e.DB.NewIter(&r.bounds))
		pending, ok = e.HeaderCache.pendingOf(entry)
	}
	if before := e.Doubt.GlanceFor(r.spec); before.AtRest() {
		if open(); err != nil || before.Unchanged() {
			return it, pending, ok, err
		}
		_ = it.Close() // it has read nothing
	}
	stripe := e.Stripes.StripeOf(xxhash.Sum64(entry.key))
	stripe.Lock()
	defer stripe.Unlock()
	open()
	return it, pending, ok, err
}

// loadHeader reads the header under a key, which may be absent.
func loadHeader(it lend.Iterator, key []byte, cost *rangetree.Cost) (*seekableHeader, error) {
	header := &seekableHeader{rest: row.EmptyHeader}
	if !it.SeekPrefixGE(key) || !bytes.Equal(it.Key(), key) {
		return header, it.Error()
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return nil, err
	}
	return header.with([][]byte{value}, cost)
}
