package storage

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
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

func (w *keyWatch) stripe() *sync.RWMutex { return &w.keys.stripes[w.hash%stripeCount] }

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

// readPublished repeats a read of a partition until no flush can have hidden anything from it (published.go).
func (e *engineCore) readPublished(slot uint16, read func() error) error {
	for {
		before := e.doubt.glance(&e.doubt.slots[slot].word)
		if err := read(); err != nil || before.sawAll(&e.doubt) {
			return err
		}
		if err := e.awaitPublished(context.Background()); err != nil {
			return err
		}
	}
}
