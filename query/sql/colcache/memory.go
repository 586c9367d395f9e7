package colcache

import (
	"container/list"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	coldAfter  = 15 * time.Minute // a block that nobody reads for so long is dropped
	idleAfter  = time.Minute      // a block that nobody has read for so long is no part of the running scans
	admitOneIn = 16               // of the new blocks that find the cache full of busy ones
)

// shrunkShare is the part of the limit, as a divisor, that shrunk blocks keep against the others.
const shrunkShare = 4

// Memory keeps the blocks that were read last, within a number of bytes. Safe for concurrent use.
//
// A scan that is larger than the cache would evict each block just before it is needed again. So a new block that
// displaces a busy one is usually the next to go itself, unless it is read again first.
type Memory[B any] struct {
	// Set these before the first use.
	Limit int64 // bytes
	// Shrink returns what is worth keeping of an evicted block, and its size; nil: nothing. It may be nil.
	Shrink func(*B) (*B, int64)

	mu struct {
		sync.Mutex
		ranges        map[Key]map[string]*keptBlock[B] // by the key without After, then by After
		whole, shrunk tier
		turns         int // new blocks that displaced a busy one
		timer         *time.Timer
	}
}

// tier is a list of *keptBlock, the coldest first.
type tier struct {
	list.List
	bytes int64
}

type keptBlock[B any] struct {
	block *B
	key   Key
	bytes int64
	used  time.Time

	tier    *tier
	element *list.Element
}

// Get returns nil if there is no such block.
func (c *Memory[B]) Get(key Key) *B {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.find(key); k != nil {
		return k.block
	}
	return nil
}

// Put keeps a block of so many bytes, in place of any with its key, and counts as a use of it.
func (c *Memory[B]) Put(key Key, b *B, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.ranges == nil {
		c.mu.ranges, c.mu.timer = map[Key]map[string]*keptBlock[B]{}, time.AfterFunc(coldAfter, c.Clear)
	}
	c.mu.timer.Reset(coldAfter)
	k := &keptBlock[B]{block: b, key: key, used: time.Now(), bytes: bytes}
	old := c.find(key)
	if old != nil {
		old.unlink()
	}
	if k.bytes > c.Limit {
		c.shrink(k)
		c.makeRoom(0)
		return
	}
	displaces := c.makeRoom(k.bytes)
	if c.link(k, &c.mu.whole); displaces && (old == nil || old.tier != k.tier) {
		if c.mu.turns++; c.mu.turns%admitOneIn != 0 {
			c.mu.whole.MoveToFront(k.element)
		}
	}
}

// Replace puts a block in place of another, if that is still kept. It is no use of the block. A nil block removes it.
func (c *Memory[B]) Replace(key Key, old, b *B, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.find(key)
	if k == nil || k.block != old {
		return
	}
	if b != nil && k.tier == &c.mu.shrunk {
		b, bytes = c.Shrink(b)
	}
	k.tier.bytes += bytes - k.bytes
	if k.block, k.bytes = b, bytes; b == nil {
		k.unlink()
		c.forget(key)
	}
	c.makeRoom(0)
}

// Recent returns the keys of the blocks that were used lately.
func (c *Memory[B]) Recent() (keys []Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	since := time.Now().Add(-coldAfter)
	for _, t := range []*tier{&c.mu.whole, &c.mu.shrunk} {
		for e := t.Front(); e != nil; e = e.Next() {
			if k := e.Value.(*keptBlock[B]); k.used.After(since) {
				keys = append(keys, k.key)
			}
		}
	}
	return keys
}

// Starts returns the After of each block of a key's range, in any order.
func (c *Memory[B]) Starts(key Key) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.mu.ranges[rangeOf(key)]))
}

// Bytes is the size of all blocks.
func (c *Memory[B]) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.whole.bytes + c.mu.shrunk.bytes
}

// Clear drops all blocks and stops the timer.
func (c *Memory[B]) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.ranges != nil {
		c.mu.timer.Stop()
	}
	c.mu.ranges, c.mu.whole, c.mu.shrunk = nil, tier{}, tier{}
}

// The methods below require mu.

func (c *Memory[B]) find(key Key) *keptBlock[B] { return c.mu.ranges[rangeOf(key)][key.After] }

func (c *Memory[B]) link(k *keptBlock[B], t *tier) {
	k.tier, k.element, t.bytes = t, t.PushBack(k), t.bytes+k.bytes
	if c.mu.ranges[rangeOf(k.key)] == nil {
		c.mu.ranges[rangeOf(k.key)] = map[string]*keptBlock[B]{}
	}
	c.mu.ranges[rangeOf(k.key)][k.key.After] = k
}

func (k *keptBlock[B]) unlink() {
	k.tier.Remove(k.element)
	k.tier.bytes -= k.bytes
}

func (c *Memory[B]) forget(key Key) {
	if delete(c.mu.ranges[rangeOf(key)], key.After); len(c.mu.ranges[rangeOf(key)]) == 0 {
		delete(c.mu.ranges, rangeOf(key))
	}
}

// shrink keeps what Shrink leaves of a block that is in no tier.
func (c *Memory[B]) shrink(k *keptBlock[B]) {
	if c.forget(k.key); c.Shrink == nil {
		return
	}
	if k.block, k.bytes = c.Shrink(k.block); k.block != nil {
		c.link(k, &c.mu.shrunk)
	}
}

// makeRoom evicts the cold blocks, and others until some more bytes fit. It reports whether a busy one was among them.
func (c *Memory[B]) makeRoom(bytes int64) (displaces bool) {
	now, whole, shrunk := time.Now(), &c.mu.whole, &c.mu.shrunk
	coldest := func(t *tier) *keptBlock[B] { return t.Front().Value.(*keptBlock[B]) }
	hasCold := func(t *tier) bool { return t.Len() > 0 && now.Sub(coldest(t).used) > coldAfter }
	for {
		switch full := whole.bytes+shrunk.bytes+bytes > c.Limit; {
		case hasCold(shrunk) || full && (shrunk.bytes > c.Limit/shrunkShare || whole.Len() == 0):
			k := coldest(shrunk)
			k.unlink()
			c.forget(k.key)
		case hasCold(whole) || full:
			k := coldest(whole)
			displaces = displaces || now.Sub(k.used) < idleAfter
			k.unlink()
			c.shrink(k)
		default:
			return displaces
		}
	}
}
