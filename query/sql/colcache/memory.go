package colcache

import (
	"container/list"
	"sync"
	"time"
)

const (
	coldAfter  = 15 * time.Minute // a block that nobody reads for so long is dropped
	idleAfter  = time.Minute      // a block that nobody has read for so long is no part of the running scans
	admitOneIn = 16               // of the new blocks that find the cache full of busy ones
)

// Memory keeps the blocks that were read last, within a number of bytes. Safe for concurrent use.
//
// A scan that is larger than the cache would evict each block just before it is needed again. So a new block that
// displaces a busy one is usually the next to go itself, unless it is read again first.
type Memory[B any] struct {
	Limit int64 // bytes; set it before the first use
	mu    struct {
		sync.Mutex
		byKey map[Key]*list.Element
		byUse list.List // of *keptBlock, the coldest first
		bytes int64
		turns int // new blocks that displaced a busy one
		timer *time.Timer
	}
}

type keptBlock[B any] struct {
	block *B
	key   Key
	bytes int64
	used  time.Time
}

// Get returns nil if there is no such block.
func (c *Memory[B]) Get(key Key) *B {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.mu.byKey[key]; e != nil {
		return e.Value.(*keptBlock[B]).block
	}
	return nil
}

// Put keeps a block of so many bytes, in place of any with its key, and counts as a use of it.
func (c *Memory[B]) Put(key Key, b *B, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.byKey == nil {
		c.mu.byKey, c.mu.timer = map[Key]*list.Element{}, time.AfterFunc(coldAfter, c.Clear)
	}
	c.mu.timer.Reset(coldAfter)
	k := &keptBlock[B]{block: b, key: key, used: time.Now(), bytes: bytes}
	old, displaces := c.mu.byKey[key], false
	if old != nil {
		c.drop(old)
	}
	if k.bytes > c.Limit {
		return
	}
	for e := c.mu.byUse.Front(); e != nil; e = c.mu.byUse.Front() {
		unused := k.used.Sub(e.Value.(*keptBlock[B]).used)
		if c.mu.bytes+k.bytes <= c.Limit && unused <= coldAfter {
			break
		}
		displaces = displaces || unused < idleAfter
		c.drop(e)
	}
	e := c.mu.byUse.PushBack(k)
	c.mu.byKey[key], c.mu.bytes = e, c.mu.bytes+k.bytes
	if displaces && old == nil {
		if c.mu.turns++; c.mu.turns%admitOneIn != 0 {
			c.mu.byUse.MoveToFront(e)
		}
	}
}

// Bytes is the size of all blocks.
func (c *Memory[B]) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.bytes
}

// drop REQUIRES: mu is held.
func (c *Memory[B]) drop(e *list.Element) {
	k := c.mu.byUse.Remove(e).(*keptBlock[B])
	delete(c.mu.byKey, k.key)
	c.mu.bytes -= k.bytes
}

// Clear drops all blocks and stops the timer.
func (c *Memory[B]) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.byKey != nil {
		c.mu.timer.Stop()
	}
	c.mu.byKey, c.mu.bytes = nil, 0
	c.mu.byUse.Init()
}
