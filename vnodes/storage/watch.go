package storage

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

// keyWatch lets its owner read a key without a lock, and then rewrite it:
//
//  1. The owner starts the watch. From then on, each writer of the key leaves a copy of its operand once that is visible.
//  2. The owner reads the key. Each write is in what it read or among the copies. Merging one twice changes nothing.
//  3. The owner keeps the key's writers out, checks that the watch is valid, and writes the value with the copies.
//
// A change that is not a merge invalidates the watch: a purge, the deletion of a range, or an ingestion.
type keyWatch struct {
	keys     *hotKeys
	key      []byte
	hash     uint64
	rewrites uint64   // hotKeys.rewrites at the start
	purged   bool     // is set with all stripes held
	operands [][]byte // are guarded by the list's lock
}

// watchList has the watches of one stripe's keys.
type watchList struct {
	count atomic.Int32
	mu    sync.Mutex
	all   []*keyWatch
}

// watch starts a watch, which the caller must end. REQUIRES: no stripe is held.
func (h *hotKeys) watch(key []byte) *keyWatch {
	w := &keyWatch{keys: h, key: key, hash: xxhash.Sum64(key)}
	w.stripe().RLock() // A change that invalidates watches is either complete, or will find this one.
	defer w.stripe().RUnlock()
	w.rewrites = h.rewrites
	l := w.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, w)
	l.count.Add(1)
	h.watching.Add(1)
	return w
}

func (w *keyWatch) stripe() *sync.RWMutex { return w.keys.stripeOf(w.hash) }

func (w *keyWatch) list() *watchList { return &w.keys.watches[w.hash%stripeCount] }

func (w *keyWatch) end() {
	l := w.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(other *keyWatch) bool { return other == w })
	l.count.Add(-1)
	w.keys.watching.Add(-1)
}

// valid reports whether only merges have changed the key. REQUIRES: a stripe is held.
func (w *keyWatch) valid() bool { return !w.purged && w.rewrites == w.keys.rewrites }

// take returns the operands that were written since the last call.
func (w *keyWatch) take() (operands [][]byte) {
	l := w.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	operands, w.operands = w.operands, nil
	return operands
}

// merge merges values of the key.
func (w *keyWatch) merge(values [][]byte) ([]byte, error) {
	if len(values) == 1 {
		return values[0], nil
	}
	return keys.MergeFragments(nil, w.key[keys.Split(w.key)] == keys.MarkerHeader, values)
}

func (l *watchList) each(do func(*keyWatch)) {
	if l.count.Load() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.all {
		do(w)
	}
}

func (h *hotKeys) eachWatchOf(key []byte, do func(*keyWatch)) {
	hash := xxhash.Sum64(key)
	h.watches[hash%stripeCount].each(func(w *keyWatch) {
		if w.hash == hash && bytes.Equal(w.key, key) {
			do(w)
		}
	})
}

// copyToWatches shows a write to the watches of its keys. REQUIRES: the write is visible, and its stripes are held.
func (h *hotKeys) copyToWatches(ops batchrepr.Reader) {
	if h.watching.Load() == 0 {
		return
	}
	for {
		_, key, value, ok, _ := ops.Next() // This process has encoded the batch.
		if !ok {
			return
		}
		h.eachWatchOf(key, func(w *keyWatch) { w.operands = append(w.operands, bytes.Clone(value)) })
	}
}

// notePurge invalidates the watches of a key. REQUIRES: all stripes are held.
func (h *hotKeys) notePurge(key []byte) {
	h.eachWatchOf(key, func(w *keyWatch) { w.purged = true })
}

// notePurgedRange is notePurge for the keys in [from, to).
func (h *hotKeys) notePurgedRange(from, to []byte) {
	for i := range h.watches {
		h.watches[i].each(func(w *keyWatch) {
			w.purged = w.purged || bytes.Compare(from, w.key) <= 0 && bytes.Compare(w.key, to) < 0
		})
	}
}

// runWatch tells a sweep the lowest key that was written from some key on.
type runWatch struct {
	from []byte
	mu   struct {
		sync.Mutex
		written []byte // nil: nothing
	}
}

// lowest returns that key, or nil.
func (r *runWatch) lowest() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.written
}

// wrote notes a key. REQUIRES: a stripe is held since before the write was visible.
func (r *runWatch) wrote(key []byte) {
	if bytes.Compare(key, r.from) < 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.written == nil || bytes.Compare(key, r.mu.written) < 0 {
		r.mu.written = bytes.Clone(key)
	}
}

// follow notes what a batch writes. Keys of later tables lie behind the run's end.
func (r *runWatch) follow(b *pebble.Batch) {
	for keys := b.Reader(); ; {
		_, key, _, ok, err := keys.Next()
		if !ok || err != nil {
			return
		}
		r.wrote(key)
	}
}

// errWatchInvalid says that a key has to be read again.
var errWatchInvalid = errors.New("storage: the key was purged or replaced while it was read")
