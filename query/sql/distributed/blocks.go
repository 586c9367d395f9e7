package distributed

import (
	"container/list"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	coldAfter      = 15 * time.Minute // a block that nobody reads for so long is dropped
	columnOverhead = 512              // bytes
	idleAfter      = time.Minute      // a block that nobody has read for so long is no part of the running scans
	admitOneIn     = 16               // of the new blocks that find the cache full of busy ones
)

type blockKey struct {
	table  row.StorageID
	epoch  uint64 // of the table
	tokens vnodes.Range
	after  string
}

// blocks keeps those that were read last, within a number of bytes.
//
// A scan that is larger than the cache would evict each block just before it is needed again. So a new block that
// displaces a busy one is usually the next to go itself, unless it is read again first.
type blocks struct {
	most int64
	mu   struct {
		sync.Mutex
		byKey map[blockKey]*list.Element
		byUse list.List // of *keptBlock, the coldest first
		bytes int64
		turns int // new blocks that displaced a busy one
		timer *time.Timer
	}
}

type keptBlock struct {
	*block
	key   blockKey
	bytes int64
	used  time.Time
}

func (c *blocks) get(key blockKey) *block {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.mu.byKey[key]; e != nil {
		return e.Value.(*keptBlock).block
	}
	return nil
}

func (c *blocks) put(key blockKey, b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.byKey == nil {
		c.mu.byKey, c.mu.timer = map[blockKey]*list.Element{}, time.AfterFunc(coldAfter, c.clear)
	}
	c.mu.timer.Reset(coldAfter)
	k := &keptBlock{block: b, key: key, used: time.Now(), bytes: int64(columnOverhead + len(b.next))}
	for _, column := range b.columns {
		k.bytes += int64(columnOverhead + column.Bytes())
	}
	old, displaces := c.mu.byKey[key], false
	if old != nil {
		c.drop(old)
	}
	if k.bytes > c.most {
		return
	}
	for e := c.mu.byUse.Front(); e != nil; e = c.mu.byUse.Front() {
		unused := k.used.Sub(e.Value.(*keptBlock).used)
		if c.mu.bytes+k.bytes <= c.most && unused <= coldAfter {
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

func (c *blocks) bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.bytes
}

// drop REQUIRES: mu is held.
func (c *blocks) drop(e *list.Element) {
	k := c.mu.byUse.Remove(e).(*keptBlock)
	delete(c.mu.byKey, k.key)
	c.mu.bytes -= k.bytes
}

func (c *blocks) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.byKey != nil {
		c.mu.timer.Stop()
	}
	c.mu.byKey, c.mu.bytes = nil, 0
	c.mu.byUse.Init()
}
