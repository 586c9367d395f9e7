package storage

import (
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
)

// collapseRead is hit between the read and the write of a collapse; an error gives the collapse up.
var collapseRead = fault.New("storage/collapse-read")

const (
	// maxSmall and maxLarge bound the hot keys that wait. A key that finds no room is due again after as many writes.
	maxSmall = 256
	maxLarge = 64
	// smallCollapsers is how many small keys are collapsed at once. Large keys take turns, which bounds their memory.
	smallCollapsers = 8
)

// collapser is the part that collapses hot rows, behind the writes.
type collapser struct {
	*engineCore
	small, large chan hotKey
}

func (c *collapser) init(core *engineCore) {
	c.engineCore, c.small, c.large = core, make(chan hotKey, maxSmall), make(chan hotKey, maxLarge)
}

func (c *collapser) start() {
	c.jobs.Go(func() { c.run(c.large) })
	for range smallCollapsers {
		c.jobs.Go(func() { c.run(c.small) })
	}
}

// enqueue has a key looked at, and never waits. The engine stays open for it. REQUIRES: the caller has entered.
func (c *collapser) enqueue(k *hotKey) {
	queue := c.large
	if k.step == collapseSmall {
		queue = c.small
	}
	c.active.Add(1)
	select {
	case queue <- *k:
	default:
		c.leave()
	}
}

func (c *collapser) run(queue <-chan hotKey) {
	for {
		select {
		case <-c.stop:
			return
		case k := <-queue:
			if !c.closing.Load() && c.failed.Load() == nil {
				c.collapse(&k)
			}
			c.leave()
		}
	}
}

// collapse is lookAtKey for a caller that can go on after a failure.
func (e *engineCore) collapse(k *hotKey) {
	if err := e.unlessEnding(e.lookAtKey(k)); err != nil {
		e.logger.Error("storage: cannot merge the pending updates of a hot key", "err", err)
	}
}

// lookAtKey learns a key's size, and collapses the key unless only the size is due.
func (e *engineCore) lookAtKey(k *hotKey) error {
	done, err := e.collapseIf(k, func(size int) bool {
		e.hot.learn(k.hash, size)
		if k.step != collapseSmall { // Small keys are read concurrently, so an older size could arrive last.
			e.hot.full.learn(k.hash, size)
		}
		return k.step != lookAtSize
	})
	if done {
		e.counts.collapses.Add(1)
	}
	return err
}

// collapseIf replaces a key's operands by their merge, if worthwhile accepts its size. The content stays the same, so a
// crash that loses the collapse loses nothing, and nobody waits for its sync.
func (e *engineCore) collapseIf(k *hotKey, worthwhile func(size int) bool) (done bool, err error) {
	for {
		if done, err = e.tryCollapse(k, worthwhile); !errors.Is(err, errWatchInvalid) {
			return done, err
		}
	}
}

func (e *engineCore) tryCollapse(k *hotKey, worthwhile func(size int) bool) (done bool, err error) {
	watch, b, size := e.hot.watch(k.key), e.db.NewBatch(), 0
	defer watch.end()
	defer func() { err = errors.Join(err, b.Close()) }()
	err = e.readPublished(k.slot, func() (err error) {
		size, err = e.readAsSet(k, b)
		return err
	})
	if err != nil || !worthwhile(size) || b.Empty() || collapseRead.Hit() != nil {
		return false, err
	}
	if operands := watch.take(); len(operands) > 0 { // These are merged while nobody waits.
		merged, err := watch.merge(operands)
		if err != nil {
			return false, err
		}
		if len(merged) > 0 {
			_ = b.Merge(k.key, merged, nil) // fails only for indexed batches
		}
	}
	err = e.putCollapsed(watch, k.slot, b)
	return err == nil, err
}

// readAsSet makes b a Set of a key's value, or empty if the key holds nothing. It returns the value's size.
func (e *engineCore) readAsSet(k *hotKey, b *pebble.Batch) (size int, err error) {
	b.Reset()
	get := e.db.Get
	if k.step == collapseCold {
		get = e.direct.Get // It keeps the row out of the block cache.
	}
	value, closer, err := get(k.key)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, e.readError(fmt.Sprintf("read the key %v to merge its updates", keys.Formatter(k.key)), err)
	}
	if k.step != lookAtSize {
		_ = b.Set(k.key, value, nil) // fails only for indexed batches
	}
	return len(value), closer.Close()
}

// putCollapsed applies the batch of a collapse, followed by the last writes that its watch has seen.
func (e *engineCore) putCollapsed(watch *keyWatch, slot uint16, b *pebble.Batch) error {
	watch.stripe().Lock()
	defer watch.stripe().Unlock()
	if !watch.valid() {
		return errWatchInvalid
	}
	for _, operand := range watch.take() {
		_ = b.Merge(watch.key, operand, nil) // fails only for indexed batches
	}
	slots := []uint16{slot}
	e.doubt.begin(slots, nil)
	defer e.doubt.end(slots)
	return e.verdict(e.db.Apply(b, pebble.NoSync))
}

// touch collapses the first key of a span, so that Pebble compacts the key's file.
func (e *Store) touch(span pebble.KeyRange) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	it, err := lend.Iter(e.db.NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End}))
	if err != nil {
		return err
	}
	if it.First() {
		if t := e.table(keys.TableOf(it.Key())); t != nil &&
			t.series != nil && seriesstore.AreaOf(it.Key()) != seriesstore.AreaHeaders {
			return errors.Join(e.series.TouchChunk(t.series, it.Key()), it.Close())
		} else if t != nil {
			_, _ = it.ValueAndErr() // A collapse only logs a failure, which it.Error then has.
			e.collapse(&hotKey{hash: xxhash.Sum64(it.Key()), slot: doubtSlot(t.id, t.tokenIn(it.Key())), key: it.Key()})
		}
	}
	return errors.Join(it.Error(), it.Close())
}

// writeAgain collapses a key of an ordinary table.
func (e *engineCore) writeAgain(key []byte) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	token, _, _ := keys.Parse(nil, key)
	e.collapse(&hotKey{hash: xxhash.Sum64(key), slot: doubtSlot(keys.TableOf(key), token), key: key})
	return e.verdict(nil)
}

// hotKey is a key whose chain has to be shortened, or whose size is to be looked at.
type hotKey struct {
	hash uint64
	slot uint16 // the partition's, in inDoubt
	step hotStep
	key  []byte
}
