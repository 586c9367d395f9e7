package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// A large key takes long to read and to merge (12 MiB: some 100 ms), and the writer of its stripe is the writer of all keys. So it is collapsed by a goroutine of the engine's that
// holds nothing meanwhile. Writers that meet its key leave it a copy of what they write:
//
//	follow   the stripe's collapse is shown to writers; the stripe is taken once and let go, so that those who did not see it are done
//	read     what lies under the key, among it maybe some of what is copied: merging that twice changes nothing
//	put      the stripe is held from here on: the value, and behind it in one batch what was copied
//
// Unless a range was deleted since, which the value would bring back.

// maxLarge bounds the keys that wait; what finds no room is due again after as many writes.
const maxLarge = 64

// largeKeys is what writers and that goroutine share.
type largeKeys struct {
	queue     chan hotKey
	following atomic.Pointer[following] // nil: none is under way
	rewrites  uint64                    // ranges deleted; changed with all stripes held, read with one
}

// following is a collapse under way, and what was written to its key since.
type following struct {
	key    []byte
	stripe uint64
	mu     struct {
		sync.Mutex
		operands [][]byte
	}
}

// follow copies what a batch writes to the key. REQUIRES: the batch is visible, its stripes are held.
func (f *following) follow(b *pebble.Batch, stripes *stripeSet) {
	if !stripes.has(f.stripe) {
		return
	}
	for r := b.Reader(); ; {
		kind, key, value, ok, err := r.Next()
		if !ok || err != nil {
			return
		}
		if kind == pebble.InternalKeyKindMerge && bytes.Equal(key, f.key) {
			f.mu.Lock()
			f.mu.operands = append(f.mu.operands, bytes.Clone(value))
			f.mu.Unlock()
		}
	}
}

func (f *following) take() [][]byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	operands := f.mu.operands
	f.mu.operands = nil
	return operands
}

// enqueueLarge has a key looked at. The engine stays open for it.
func (e *Engine) enqueueLarge(k *hotKey) {
	e.active.Add(1) // the caller is inside
	select {
	case e.hot.large.queue <- *k:
	default:
		e.leave()
	}
}

// collapseLargeKeys is the goroutine.
func (e *Engine) collapseLargeKeys() {
	for {
		select {
		case <-e.stop:
			return
		case k := <-e.hot.large.queue:
			if !e.closing.Load() && e.failed.Load() == nil {
				if err := e.lookAtLarge(&k); err != nil && e.failed.Load() == nil {
					e.logger.Error("storage: cannot merge the pending updates of a hot key", "err", err)
				}
			}
			e.leave()
		}
	}
}

// lookAtLarge learns a key's size, and collapses it if that is due.
func (e *Engine) lookAtLarge(k *hotKey) error {
	f := &following{key: k.key, stripe: k.hash % stripeCount}
	if k.step == collapseLarge {
		e.hot.large.following.Store(f)
		defer e.hot.large.following.Store(nil)
	}
	stripe := &e.hot.stripes[f.stripe]
	stripe.Lock()
	rewrites := e.hot.large.rewrites
	stripe.Unlock()
	b, err := e.readLarge(k)
	if b == nil || err != nil {
		return err
	}
	if k.step != collapseLarge || collapseRead.Hit() != nil {
		return b.Close()
	}
	early, err := mergeFragments(nil, k.header(), f.take()) // what came since is merged while nobody waits
	if err != nil {
		return errors.Join(err, b.Close())
	}
	stripe.Lock()
	defer stripe.Unlock()
	if e.hot.large.rewrites != rewrites {
		return b.Close()
	}
	for _, operand := range append(f.take(), early) {
		if len(operand) > 0 {
			_ = b.Merge(k.key, operand, nil) // fails only for indexed batches
		}
	}
	return e.putCollapsed(k, b)
}

// readLarge gives a batch that puts what lies under a key as one value; nil: nothing does any more.
func (e *Engine) readLarge(k *hotKey) (*pebble.Batch, error) {
	var b *pebble.Batch
	for {
		before := e.doubt.glance(&e.doubt.slots[k.slot].word)
		value, closer, err := e.db.Get(k.key)
		switch {
		case errors.Is(err, pebble.ErrNotFound):
			err = nil
		case err != nil:
			return nil, e.readError(fmt.Sprintf("read the hot key %v", keyFormatter(k.key)), err)
		default:
			b = e.db.NewBatch()
			if k.step == collapseLarge {
				_ = b.Set(k.key, value, nil) // fails only for indexed batches
			}
			err = closer.Close()
		}
		if err == nil && before.sawAll(&e.doubt) {
			e.hot.learn(k.hash, len(value))
			e.hot.full.learn(k.hash, len(value))
			return b, nil
		}
		if b != nil {
			err, b = errors.Join(err, b.Close()), nil
		}
		if err = errors.Join(err, e.awaitPublished(context.Background())); err != nil { // a flush may have hidden what is there (published.go)
			return nil, err
		}
	}
}

// header reports whether the key is a partition's header.
func (k *hotKey) header() bool { return k.key[splitKey(k.key)] == markerHeader }
