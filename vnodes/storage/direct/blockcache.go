package direct

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// A blockCache has a shard for every minShardBytes, up to maxShards.
	minShardBytes = 4 << 20
	maxShards     = 32
	// bufferStep is what the buffers of cached blocks are rounded up to, so that most fit the next block.
	bufferStep = 1 << 10
	// reserveStep is how much memory is taken from Pebble's block cache at a time.
	reserveStep = 256 << 10
	// missesPerAdmission is how many blocks of keys are read for each that a full cache takes.
	missesPerAdmission = 8
	// entryBytes is what a cached block takes beside its buffer.
	entryBytes = int64(unsafe.Sizeof(entry[cachedBlock]{}))
)

// maxCachedBlock is the largest block that is cached. A larger one has a single row, such as the chunk of an object.
var maxCachedBlock = sizes.Vary("direct.maxCachedBlock", 32<<10, 128)

// cachedBlock is a checked and decompressed block.
type cachedBlock struct {
	data   []byte
	keys   colblk.DataBlockDecoder // of an SSTable's block
	values colblk.RawBytes         // of a blob file's block
	ahead  readAhead               // of a blob file's block
}

// blockCache has blocks of blob files, and of the SSTables that refer to them. Unlike Pebble's cache, it reuses the memory
// of evicted blocks, so a miss allocates nothing. Safe for concurrent use.
type blockCache struct {
	shards []blockShard
	spare  sync.Pool // of *entry[cachedBlock]
}

type blockShard struct {
	lru[cachedBlock]
	memory reservation
	misses atomic.Uint32 // while it was full
}

func (c *blockCache) init(from *pebble.Cache, bytes int64) {
	c.spare.New = func() any { return new(entry[cachedBlock]) }
	c.shards = make([]blockShard, min(max(1, bytes/minShardBytes), maxShards))
	each := bytes / int64(len(c.shards))
	for i := range c.shards {
		c.shards[i].init(func() int64 { return each }, func(e *entry[cachedBlock]) {
			buffers.Spoil(e.value.data)
			c.spare.Put(e)
		})
		c.shards[i].memory.from = from
	}
}

func (c *blockCache) shard(key cacheKey) *blockShard {
	const mix = 0x9E3779B97F4A7C15
	return &c.shards[uint32((key.file*mix+key.block)*mix>>32)%uint32(len(c.shards))]
}

// admits reports whether to cache a block of keys. A full cache takes only a few: replacing a block costs a copy and
// an eviction, and one that is read often soon gets its turn.
func (c *blockCache) admits(key cacheKey) bool {
	s := c.shard(key)
	return s.cost.Load()+int64(maxCachedBlock) <= s.limit() || s.misses.Add(1)%missesPerAdmission == 0
}

// newEntry returns an entry with a copy of a block. The caller decodes the block, and adds the entry.
func (c *blockCache) newEntry(key cacheKey, data []byte) *entry[cachedBlock] {
	e := c.spare.Get().(*entry[cachedBlock])
	buffer := e.value.data[:0]
	if size := (len(data)/bufferStep + 1) * bufferStep; cap(buffer) < len(data) || cap(buffer) > 2*size {
		buffer = make([]byte, 0, size)
	}
	e.key, e.cost, e.value = key, int64(cap(buffer))+entryBytes, cachedBlock{data: append(buffer, data...)}
	return e
}

func (c *blockCache) add(e *entry[cachedBlock]) {
	s := c.shard(e.key)
	s.add(e)
	s.memory.cover(s.cost.Load())
}

func (c *blockCache) get(key cacheKey) *entry[cachedBlock] { return c.shard(key).get(key) }
func (c *blockCache) release(e *entry[cachedBlock])        { c.shard(e.key).release(e) }

// passed evicts a block that a scan has left, unless the cache is almost empty. Small tables thus stay cached, and large
// scans displace nothing.
func (c *blockCache) passed(key cacheKey) {
	if s := c.shard(key); s.cost.Load() > s.limit()/4 {
		s.remove(key)
	}
}

// forget evicts a block of a closed file, and returns its memory to Pebble's block cache.
func (c *blockCache) forget(key cacheKey) {
	s := c.shard(key)
	s.remove(key)
	s.memory.cover(s.cost.Load())
}

// reservation is memory that is taken from Pebble's block cache. Safe for concurrent use.
type reservation struct {
	from  *pebble.Cache // nil: nothing is taken
	bytes atomic.Int64

	mu      sync.Mutex
	release func() // of bytes; nil: there are none
}

// cover sets the reservation to about so many bytes.
func (r *reservation) cover(bytes int64) {
	if had := r.bytes.Load(); r.from == nil || max(bytes-had, had-bytes) < reserveStep {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.release != nil {
		r.release()
	}
	r.release = r.from.Reserve(int(bytes))
	r.bytes.Store(bytes)
}
