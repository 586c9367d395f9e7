package storage

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Writes read nothing, so no write knows how large its row is. Whoever reads a key to collapse it, or since a lot was written to it, does; and keys that have reached
// limits.Row are remembered here. Nothing is added to them until they have become smaller.

// fullKeys are keys that may not grow, by their hash. They need no bound, because each stands for a full row on disk.
type fullKeys struct {
	n  atomic.Int32 // in keys; most stores have none
	mu struct {
		sync.Mutex
		keys map[uint64]grownKey
	}
}

type grownKey struct {
	size int
	// deleted: something of it was. Until its size has been looked at again it is taken to have room.
	deleted bool
}

// learn takes a key's size.
func (f *fullKeys) learn(hash uint64, size int) {
	if size < limits.Row && f.n.Load() == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if size < limits.Row {
		delete(f.mu.keys, hash)
	} else {
		if f.mu.keys == nil {
			f.mu.keys = map[uint64]grownKey{}
		}
		f.mu.keys[hash] = grownKey{size: size}
	}
	f.n.Store(int32(len(f.mu.keys)))
}

// wasDeletedFrom reports whether the size of a key has to be looked at, now that something of it is deleted.
func (f *fullKeys) wasDeletedFrom(hash uint64) bool {
	if f.n.Load() == 0 {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.keys[hash].deleted
}

// admit refuses to add to a full key; it gives the key's size then, else 0.
func (f *fullKeys) admit(hash uint64, adds bool) (size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	k, full := f.mu.keys[hash]
	switch {
	case !full || k.deleted:
		return 0
	case adds:
		return k.size
	}
	k.deleted = true
	f.mu.keys[hash] = k
	return 0
}

// AdmitGrowth gives an ErrFull if some mutation adds to a row, or to what a partition holds beside its rows, that is known to have reached limits.Row. It is for what clients
// write: what completes a replica (repairs, hints) is taken, or replicas that learned this at different times would never be equal.
func (e *Engine) AdmitGrowth(ms []row.Mutation) error {
	if e.hot.full.n.Load() == 0 {
		return nil
	}
	var key []byte
	tables := e.tables.Load()
	for i := range ms {
		m := &ms[i]
		t := tables.kinds.get(m.Storage)
		if t == nil {
			continue // Apply refuses it
		}
		key = t.appendHeaderPrefix(key[:0], m.Token, m.Key)
		prefix := len(key)
		if len(m.Header) > 0 {
			if size := e.hot.full.admit(xxhash.Sum64(append(key, keys.MarkerHeader)), row.HeaderAdds(m.Header)); size > 0 {
				return fmt.Errorf("%w: the partition's static columns and range tombstones have %d bytes and may not grow "+
					"beyond %d; delete the partition, or the static values that it no longer needs",
					storeapi.ErrFull, size, limits.Row)
			}
		}
		for _, entry := range m.Rows {
			key = append(append(key[:prefix], keys.MarkerRow), entry.Clustering...)
			if size := e.hot.full.admit(xxhash.Sum64(key), row.View(entry.Fragment).Adds()); size > 0 {
				return fmt.Errorf("%w: the row has %d bytes and may not grow beyond %d; delete some of its values, "+
					"or spread them over more rows", storeapi.ErrFull, size, limits.Row)
			}
		}
	}
	return nil
}

// due counts a write of so many bytes and says what it makes due.
func (h *hotKeys) due(hash uint64, bytes int, perWrite uint64) hotStep {
	step := h.count(hash, bytes, perWrite)
	if step == leaveKey && h.full.wasDeletedFrom(hash) {
		return lookAtSize
	}
	return step
}
