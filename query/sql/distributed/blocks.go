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
)

type blockKey struct {
	table       row.StorageID
	epoch, ring uint64
	tokens      vnodes.Range
	after       string
}

// blocks keeps those that were read last, within a number of bytes.
type blocks struct {
	most int64
	mu   struct {
		sync.Mutex
		byKey map[blockKey]*list.Element
		byUse list.List // of *keptBlock, the coldest first
		bytes int64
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
	k := &keptBlock{block: b, key: key, used: time.Now()}
	if e := c.mu.byKey[key]; e != nil {
		c.drop(e)
	}
	for _, column := range b.columns {
		k.bytes += int64(columnOverhead + column.Bytes())
	}
	c.mu.byKey[key], c.mu.bytes = c.mu.byUse.PushBack(k), c.mu.bytes+k.bytes
	for e := c.mu.byUse.Front(); e != nil && (c.mu.bytes > c.most || k.used.Sub(e.Value.(*keptBlock).used) > coldAfter); e = c.mu.byUse.Front() {
		c.drop(e)
	}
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
