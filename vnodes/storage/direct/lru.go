package direct

import (
	"sync"
	"sync/atomic"
)

// cacheKey names a file, or a block of a file. No two files of a store ever have the same number.
type cacheKey struct{ file, block uint64 }

// entry is a value of an lru. The value doesn't change while the entry has users.
type entry[V any] struct {
	value V
	key   cacheKey
	cost  int64
	users atomic.Int32 // the cache is one of them while it has the entry

	newer, older *entry[V] // under the cache's lock
}

// lru keeps the entries that were used last. An evicted entry stays valid until its last user releases it.
// Safe for concurrent use.
type lru[V any] struct {
	limit func() int64    // of the sum of all costs
	free  func(*entry[V]) // is called without the lock, after the last release
	cost  atomic.Int64

	mu      sync.Mutex
	entries map[cacheKey]*entry[V]
	ring    entry[V] // lies between the newest entry and the oldest
}

func (c *lru[V]) init(limit func() int64, free func(*entry[V])) {
	c.limit, c.free, c.entries = limit, free, map[cacheKey]*entry[V]{}
	c.ring.newer, c.ring.older = &c.ring, &c.ring
}

// get returns an entry that the caller has to release, or nil.
func (c *lru[V]) get(key cacheKey) *entry[V] {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e != nil {
		e.users.Add(1)
		e.unlink()
		c.linkNewest(e)
	}
	return e
}

// add caches a new entry, unless its key has one. Either way the caller has to release the entry.
func (c *lru[V]) add(e *entry[V]) {
	e.users.Store(1)
	c.mu.Lock()
	if c.entries[e.key] == nil {
		e.users.Add(1)
		c.entries[e.key] = e
		c.cost.Add(e.cost)
		c.linkNewest(e)
	}
	c.mu.Unlock()
	c.shrink(c.limit())
}

// shrink evicts the oldest entries until the others cost no more than limit.
func (c *lru[V]) shrink(limit int64) {
	for c.cost.Load() > limit {
		c.mu.Lock()
		oldest := c.ring.newer.key
		c.mu.Unlock()
		c.remove(oldest)
	}
}

func (c *lru[V]) remove(key cacheKey) {
	c.mu.Lock()
	e := c.entries[key]
	if e != nil {
		delete(c.entries, key)
		c.cost.Add(-e.cost)
		e.unlink()
	}
	c.mu.Unlock()
	if e != nil {
		c.release(e)
	}
}

func (c *lru[V]) release(e *entry[V]) {
	if e.users.Add(-1) == 0 {
		e.newer, e.older = nil, nil
		c.free(e)
	}
}

func (c *lru[V]) linkNewest(e *entry[V]) {
	e.newer, e.older = &c.ring, c.ring.older
	e.newer.older, e.older.newer = e, e
}

func (e *entry[V]) unlink() { e.newer.older, e.older.newer = e.older, e.newer }
