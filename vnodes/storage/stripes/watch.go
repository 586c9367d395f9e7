package stripes

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Watch lets its owner read a key without a lock, and then rewrite it:
//
//  1. The owner starts the watch. From then on, each writer of the key leaves a copy of its operand once that is visible.
//  2. The owner reads the key. Each write is in what it read or among the copies. Merging one twice changes nothing.
//  3. The owner keeps the key's writers out, checks that the watch is valid, and writes the value with the copies.
//
// A change that is not a merge invalidates the watch: a purge, the deletion of a range, or an ingestion.
type Watch struct {
	keys     *Locks
	Key      []byte
	hash     uint64
	rewrites uint64   // stripes.Locks.Rewrites at the start
	purged   bool     // is set with all stripes held
	operands [][]byte // are guarded by the list's lock
}

// watchList has the watches of one stripe's keys.
type watchList struct {
	count atomic.Int32
	mu    sync.Mutex
	all   []*Watch
}

// Watch starts a watch, which the caller must end. REQUIRES: no stripe is held.
func (h *Locks) Watch(key []byte) *Watch {
	w := &Watch{keys: h, Key: key, hash: xxhash.Sum64(key)}
	w.Stripe().RLock() // A change that invalidates watches is either complete, or will find this one.
	defer w.Stripe().RUnlock()
	w.rewrites = h.Rewrites
	l := w.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, w)
	l.count.Add(1)
	h.watching.Add(1)
	return w
}

func (w *Watch) Stripe() *sync.RWMutex { return w.keys.StripeOf(w.hash) }

func (w *Watch) list() *watchList { return &w.keys.watches[w.hash%Count] }

func (w *Watch) End() {
	l := w.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(other *Watch) bool { return other == w })
	l.count.Add(-1)
	w.keys.watching.Add(-1)
}

// Valid reports whether only merges have changed the key. REQUIRES: a stripe is held.
func (w *Watch) Valid() bool { return !w.purged && w.rewrites == w.keys.Rewrites }

// Take returns the operands that were written since the last call.
func (w *Watch) Take() (operands [][]byte) {
	l := w.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	operands, w.operands = w.operands, nil
	return operands
}

// Merge merges values of the key.
func (w *Watch) Merge(values [][]byte) ([]byte, error) {
	if len(values) == 1 {
		return values[0], nil
	}
	return keys.MergeFragments(nil, w.Key[keys.Split(w.Key)] == keys.MarkerHeader, values)
}

func (l *watchList) each(do func(*Watch)) {
	if l.count.Load() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.all {
		do(w)
	}
}

func (h *Locks) eachWatchOf(key []byte, do func(*Watch)) {
	hash := xxhash.Sum64(key)
	h.watches[hash%Count].each(func(w *Watch) {
		if w.hash == hash && bytes.Equal(w.Key, key) {
			do(w)
		}
	})
}

// CopyToWatches shows a write to the watches of its keys. REQUIRES: the write is visible, and its stripes are held.
func (h *Locks) CopyToWatches(ops batchrepr.Reader) {
	if h.watching.Load() == 0 {
		return
	}
	for {
		_, key, value, ok, _ := ops.Next() // This process has encoded the batch.
		if !ok {
			return
		}
		h.eachWatchOf(key, func(w *Watch) { w.operands = append(w.operands, bytes.Clone(value)) })
	}
}

// NotePurge invalidates the watches of a key. REQUIRES: all stripes are held.
func (h *Locks) NotePurge(key []byte) {
	h.eachWatchOf(key, func(w *Watch) { w.purged = true })
}

// NotePurgedRange is NotePurge for the keys in [from, to).
func (h *Locks) NotePurgedRange(from, to []byte) {
	for i := range h.watches {
		h.watches[i].each(func(w *Watch) {
			w.purged = w.purged || bytes.Compare(from, w.Key) <= 0 && bytes.Compare(w.Key, to) < 0
		})
	}
}

// RunWatch tells a sweep the lowest key that was written from some key on.
type RunWatch struct {
	From []byte
	mu   struct {
		sync.Mutex
		written []byte // nil: nothing
	}
}

// Lowest returns that key, or nil.
func (r *RunWatch) Lowest() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.written
}

// Wrote notes a key. REQUIRES: a stripe is held since before the write was visible.
func (r *RunWatch) Wrote(key []byte) {
	if bytes.Compare(key, r.From) < 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.written == nil || bytes.Compare(key, r.mu.written) < 0 {
		r.mu.written = bytes.Clone(key)
	}
}

// Follow notes what a batch writes. Keys of later tables lie behind the run's end.
func (r *RunWatch) Follow(b *pebble.Batch) {
	for keys := b.Reader(); ; {
		_, key, _, ok, err := keys.Next()
		if !ok || err != nil {
			return
		}
		r.Wrote(key)
	}
}

// ErrWatchInvalid says that a key has to be read again.
var ErrWatchInvalid = errors.New("storage: the key was purged or replaced while it was read")
