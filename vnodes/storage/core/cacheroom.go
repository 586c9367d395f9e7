package core

import "github.com/cockroachdb/pebble/v2"

// heldMemTables is the most memtables for which a cacheRoom compensates. A node that is written to has two. Each scan
// of a background job holds one or two more, which were flushed since the scan began.
const heldMemTables = 16

// cacheRoom keeps half of the block cache for blocks. Pebble takes the memtables' memory out of the cache. On a small
// node they would leave nothing of it, and every read would load its filters and indexes again.
//
// So the cache is made larger by what heldMemTables take beyond half of it, and that addition stays reserved while the
// memtables don't use it. Not safe for concurrent use.
type cacheRoom struct {
	cache    *pebble.Cache
	half     int64 // of the configured size
	added    int64
	reserved int64
	release  func() // of reserved
}

// newCache returns a block cache for a configured size, with one reference.
func (r *cacheRoom) newCache(size, memTable int64) *pebble.Cache {
	*r = cacheRoom{half: size / 2, added: max(0, heldMemTables*memTable-size/2), release: func() {}}
	r.cache = pebble.NewCache(size + r.added)
	r.follow(0)
	return r.cache
}

// follow adjusts the reservation to the bytes that the memtables take now.
func (r *cacheRoom) follow(memTables int64) {
	reserve := max(0, r.added-max(0, memTables-r.half))
	if reserve != r.reserved {
		r.release()
		r.release, r.reserved = r.cache.Reserve(int(reserve)), reserve
	}
}
