package stripes

import (
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Writes read nothing, so no write knows how large its row is. Whoever reads a key to collapse it, or since a lot was written to it, does; and keys that have reached
// limits.Row are remembered here. Nothing is added to them until they have become smaller.

// FullKeys are keys that may not grow, by their hash. They need no bound, because each stands for a full row on disk.
type FullKeys struct {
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

// Any reports whether some key is full.
func (f *FullKeys) Any() bool { return f.n.Load() > 0 }

// Learn takes a key's size.
func (f *FullKeys) Learn(hash uint64, size int) {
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
func (f *FullKeys) wasDeletedFrom(hash uint64) bool {
	if f.n.Load() == 0 {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.keys[hash].deleted
}

// Admit refuses to add to a full key; it gives the key's size then, else 0.
func (f *FullKeys) Admit(hash uint64, adds bool) (size int) {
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

// Due counts the write of an operand, and says what it makes due.
func (h *Locks) Due(hash uint64, marker byte, fragment []byte) Step {
	perWrite := uint64(bytesPerWrite)
	if marker == keys.MarkerHeader && len(fragment) <= bytesPerRangeWrite && row.OnlyRanges(fragment) {
		perWrite = bytesPerRangeWrite
	}
	step := h.count(hash, len(fragment), perWrite)
	if step == LeaveKey && h.Full.wasDeletedFrom(hash) {
		return LookAtSize
	}
	return step
}
