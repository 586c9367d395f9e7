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

// collapser is the part that collapses large hot rows, behind the writes.
type collapser struct {
	part
	queue chan hotKey
}

// enqueue has a key looked at. The engine stays open for it.
func (c *collapser) enqueue(k *hotKey) {
	c.active.Add(1) // the caller is inside
	select {
	case c.queue <- *k:
	default:
		c.leave()
	}
}

// run is the goroutine.
func (c *collapser) run() {
	for {
		select {
		case <-c.stop:
			return
		case k := <-c.queue:
			if !c.closing.Load() && c.failed.Load() == nil {
				if err := c.look(&k); err != nil && c.failed.Load() == nil {
					c.logger.Error("storage: cannot merge the pending updates of a hot key", "err", err)
				}
			}
			c.leave()
		}
	}
}

// look learns a key's size, and collapses it if that is due.
func (c *collapser) look(k *hotKey) error {
	f := &following{key: k.key, stripe: k.hash % stripeCount}
	if k.step == collapseLarge {
		c.hot.large.following.Store(f)
		defer c.hot.large.following.Store(nil)
	}
	stripe := &c.hot.stripes[f.stripe]
	stripe.Lock()
	rewrites := c.hot.large.rewrites
	stripe.Unlock()
	b, err := c.read(k)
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
	if c.hot.large.rewrites != rewrites {
		return b.Close()
	}
	for _, operand := range append(f.take(), early) {
		if len(operand) > 0 {
			_ = b.Merge(k.key, operand, nil) // fails only for indexed batches
		}
	}
	return c.putCollapsed(k, b)
}

// read gives a batch that puts what lies under a key as one value; nil: nothing does any more.
func (c *collapser) read(k *hotKey) (*pebble.Batch, error) {
	var b *pebble.Batch
	for {
		before := c.doubt.glance(&c.doubt.slots[k.slot].word)
		value, closer, err := c.db.Get(k.key)
		switch {
		case errors.Is(err, pebble.ErrNotFound):
			err = nil
		case err != nil:
			return nil, c.readError(fmt.Sprintf("read the hot key %v", keyFormatter(k.key)), err)
		default:
			b = c.db.NewBatch()
			if k.step == collapseLarge {
				_ = b.Set(k.key, value, nil) // fails only for indexed batches
			}
			err = closer.Close()
		}
		if err == nil && before.sawAll(&c.doubt) {
			c.hot.learn(k.hash, len(value))
			c.hot.full.learn(k.hash, len(value))
			return b, nil
		}
		if b != nil {
			err, b = errors.Join(err, b.Close()), nil
		}
		if err = errors.Join(err, c.awaitPublished(context.Background())); err != nil { // a flush may have hidden what is there (published.go)
			return nil, err
		}
	}
}

// header reports whether the key is a partition's header.
func (k *hotKey) header() bool { return k.key[splitKey(k.key)] == markerHeader }
