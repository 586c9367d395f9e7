package core

import (
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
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

// collapser collapses hot rows, behind the writes.
type collapser struct {
	*storeState
	small, large chan hotKey
}

func (c *collapser) init(core *storeState) {
	c.storeState, c.small, c.large = core, make(chan hotKey, maxSmall), make(chan hotKey, maxLarge)
}

func (c *collapser) start() {
	c.Jobs.Go(func() { c.run(c.large) })
	for range smallCollapsers {
		c.Jobs.Go(func() { c.run(c.small) })
	}
}

// enqueue has a key looked at, and never waits. The engine stays open for it. REQUIRES: the caller has entered.
func (c *collapser) enqueue(k *hotKey) {
	queue := c.large
	if k.step == stripes.CollapseSmall {
		queue = c.small
	}
	c.Active.Add(1)
	select {
	case queue <- *k:
	default:
		c.Leave()
	}
}

func (c *collapser) run(queue <-chan hotKey) {
	for {
		select {
		case <-c.Stopping:
			return
		case k := <-queue:
			if !c.Closing.Load() && c.Failed.Load() == nil {
				c.collapse(&k)
			}
			c.Leave()
		}
	}
}

// collapse is lookAtKey for a caller that can go on after a failure.
func (e *storeState) collapse(k *hotKey) {
	if err := e.UnlessEnding(e.lookAtKey(k)); err != nil {
		e.Logger.Error("storage: cannot merge the pending updates of a hot key", "err", err)
	}
}

// lookAtKey learns a key's size, and collapses the key unless only the size is due.
func (e *storeState) lookAtKey(k *hotKey) error {
	done, err := e.collapseIf(k, func(size int) bool {
		e.Stripes.Learn(k.hash, size)
		if k.step != stripes.CollapseSmall { // Small keys are read concurrently, so an older size could arrive last.
			e.Stripes.Full.Learn(k.hash, size)
		}
		return k.step != stripes.LookAtSize
	})
	if done {
		e.Counts.collapses.Add(1)
	}
	return err
}

// collapseIf replaces a key's operands by their merge, if worthwhile accepts its size. The content stays the same, so a
// crash that loses the collapse loses nothing, and nobody waits for its sync.
func (e *storeState) collapseIf(k *hotKey, worthwhile func(size int) bool) (done bool, err error) {
	for {
		if done, err = e.tryCollapse(k, worthwhile); !errors.Is(err, stripes.ErrWatchInvalid) {
			return done, err
		}
	}
}

func (e *storeState) tryCollapse(k *hotKey, worthwhile func(size int) bool) (done bool, err error) {
	watch, b, size := e.Stripes.Watch(k.key), e.DB.NewBatch(), 0
	defer watch.End()
	defer func() { err = errors.Join(err, b.Close()) }()
	err = e.readPublished(k.slot, func() (err error) {
		size, err = e.readAsSet(k, b)
		return err
	})
	if err != nil || !worthwhile(size) || b.Empty() || collapseRead.Hit() != nil {
		return false, err
	}
	if operands := watch.Take(); len(operands) > 0 { // These are merged while nobody waits.
		merged, err := watch.Merge(operands)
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
func (e *storeState) readAsSet(k *hotKey, b *pebble.Batch) (size int, err error) {
	b.Reset()
	get := e.DB.Get
	if k.step == stripes.CollapseCold {
		get = e.Direct.Get // It keeps the row out of the block cache.
	}
	value, closer, err := get(k.key)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, e.ReadError(fmt.Sprintf("read the key %v to merge its updates", keys.Formatter(k.key)), err)
	}
	if k.step != stripes.LookAtSize {
		_ = b.Set(k.key, value, nil) // fails only for indexed batches
	}
	return len(value), closer.Close()
}

// putCollapsed applies the batch of a collapse, followed by the last writes that its watch has seen.
func (e *storeState) putCollapsed(watch *stripes.Watch, slot uint16, b *pebble.Batch) error {
	watch.Stripe().Lock()
	defer watch.Stripe().Unlock()
	if !watch.Valid() {
		return stripes.ErrWatchInvalid
	}
	for _, operand := range watch.Take() {
		_ = b.Merge(watch.Key, operand, nil) // fails only for indexed batches
	}
	slots := []uint16{slot}
	e.Doubt.Begin(slots, nil)
	defer e.Doubt.End(slots)
	return e.Verdict(e.DB.Apply(b, pebble.NoSync))
}

// Touch collapses the first key of a span, so that Pebble compacts the key's file.
func (e *Store) Touch(span pebble.KeyRange) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	it, err := lend.Iter(e.DB.NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End}))
	if err != nil {
		return err
	}
	if it.First() {
		if t := e.Table(keys.TableOf(it.Key())); t != nil &&
			t.Series != nil && seriesstore.AreaOf(it.Key()) != seriesstore.AreaHeaders {
			return errors.Join(e.Series.TouchChunk(t.Series, it.Key()), it.Close())
		} else if t != nil {
			_, _ = it.ValueAndErr() // A collapse only logs a failure, which it.Error then has.
			e.collapse(&hotKey{hash: xxhash.Sum64(it.Key()), slot: doubt.SlotOf(t.ID, t.TokenIn(it.Key())), key: it.Key()})
		}
	}
	return errors.Join(it.Error(), it.Close())
}

// WriteAgain collapses a key of an ordinary table.
func (e *storeState) WriteAgain(key []byte) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	token, _, _ := keys.Parse(nil, key)
	e.collapse(&hotKey{hash: xxhash.Sum64(key), slot: doubt.SlotOf(keys.TableOf(key), token), key: key})
	return e.Verdict(nil)
}

// hotKey is a key whose chain has to be shortened, or whose size is to be looked at.
type hotKey struct {
	hash uint64
	slot uint16 // the partition's, in doubt.Tracker
	step stripes.Step
	key  []byte
}
