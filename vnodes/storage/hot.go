package storage

import (
	"errors"
	"fmt"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// collapseRead is hit between the read and the write of a collapse; an error gives the collapse up.
var collapseRead = fault.New("storage/collapse-read")

const (
	// hotSlots is the number of keys that are counted at once, 8 bytes each. A key is missed only while its slot sees
	// more writes of others than of it, so what is missed has few operands between two flushes.
	hotSlots = 1 << 14
	// stripeCount is the number of locks that keys share.
	stripeCount = 256
	// bytesPerWrite has a larger value collapsed after as many writes more as it has times so many bytes: a write costs that much of the next collapse.
	bytesPerWrite = 4 << 10
	// bytesPerRangeWrite takes its place for a small range deletion. Reads of such headers use the header cache, so a
	// longer chain costs them nothing.
	bytesPerRangeWrite = 256
)

var (
	// hotWrites bounds a key's chain of merge operands: after so many writes its content is put as one value.
	hotWrites = sizes.Vary("storage.hotWrites", 16, 2)
	// smallBytes is the largest value that is collapsed by who wrote the key, on the way: others wait for that.
	smallBytes = sizes.Vary("storage.smallBytes", 64<<10, 64)
	// lookBytes, and a quarter of a key's size, are written to it before its size is looked at again.
	lookBytes = sizes.Vary[uint64]("storage.lookBytes", 1<<20, 1<<10)
)

// hotKeys counts writes a key and orders plain writers with those who rewrite a key's content (invariant 3 of Engine).
type hotKeys struct {
	slots   [hotSlots]atomic.Uint64 // of hotSlot
	stripes [stripeCount]sync.RWMutex
	large   largeKeys
	full    fullKeys
}

// hotKey is a key whose chain has to be shortened, or whose size is to be looked at.
type hotKey struct {
	hash uint64
	slot uint16 // the partition's, in inDoubt
	step hotStep
	key  []byte
}

// hotStep is what a write makes due.
type hotStep uint8

const (
	leaveKey      hotStep = iota
	collapseSmall         // at once
	collapseLarge         // behind the writes, as all of what size isn't known (large.go)
	lookAtSize            // likewise
)

// hotSlot is what is known of one key: | key hash, upper 27 bits | KiB written since its size was looked at, 16 | size, 5 | writes since it was collapsed, 16 |.
// The size is the number of bits of its KiB, plus one; 0: not known.
type hotSlot uint64

const (
	slotWrites   = 1<<16 - 1
	sizeShift    = 16
	sizeMask     = 31 << sizeShift
	writtenShift = 21
	writtenMask  = slotWrites << writtenShift
	tagMask      = 1<<64 - 1<<37
)

func (s hotSlot) writes() uint64  { return uint64(s & slotWrites) }
func (s hotSlot) written() uint64 { return uint64(s & writtenMask >> writtenShift) }

// size is at least the bytes that the key had, and less than four times as many; 0: not known.
func (s hotSlot) size() uint64 { return 1 << (s & sizeMask >> sizeShift) >> 1 << 10 }

func (s hotSlot) of(hash uint64) bool { return uint64(s)&tagMask == hash&tagMask }

// count counts one write of so many bytes and says what it makes due. Slots are shared by majority vote (Boyer and
// Moore): a write of another key takes one away, and the slot changes hands at zero. Lost updates between two
// goroutines only delay a collapse. perWrite is bytesPerWrite or bytesPerRangeWrite.
func (h *hotKeys) count(hash uint64, bytes int, perWrite uint64) hotStep {
	slot := &h.slots[(hash>>8)%hotSlots]
	s := hotSlot(slot.Load())
	if !s.of(hash) {
		if s.writes() > 1 {
			slot.Store(uint64(s - 1))
			return leaveKey
		}
		s = hotSlot(hash & tagMask)
	}
	written, size := min(s.written()+uint64(bytes)>>10, slotWrites), s.size()
	s = s&^writtenMask | hotSlot(written<<writtenShift) + 1
	step := leaveKey
	switch {
	case s.writes() >= min(uint64(hotWrites)+size/perWrite, slotWrites):
		step = collapseLarge
		if size > 0 && size <= uint64(smallBytes) {
			step = collapseSmall
		}
		s &^= slotWrites | writtenMask
	case s.writes() > 1 && written<<10 >= max(lookBytes, size/4): // the first write of a large row looks at nothing
		step = lookAtSize
		s &^= writtenMask
	}
	slot.Store(uint64(s))
	return step
}

// frequent reports whether a key is written so often that its count will have it collapsed.
func (h *hotKeys) frequent(hash uint64) bool {
	s := hotSlot(h.slots[(hash>>8)%hotSlots].Load())
	return s.of(hash) && s.writes() > uint64(hotWrites)/4
}

// learn notes the size of a key, if its slot is still its own.
func (h *hotKeys) learn(hash uint64, size int) {
	slot := &h.slots[(hash>>8)%hotSlots]
	if s := slot.Load(); hotSlot(s).of(hash) {
		slot.CompareAndSwap(s, s&^sizeMask|uint64(bits.Len(uint(size)>>10)+1)<<sizeShift)
	}
}

// stripeSet is the stripes of a batch's keys.
type stripeSet [stripeCount / 64]uint64

func (s *stripeSet) add(hash uint64) { s[hash%stripeCount/64] |= 1 << (hash % 64) }

func (s *stripeSet) has(stripe uint64) bool { return s[stripe/64]>>(stripe%64)&1 != 0 }

// lockShared takes the stripes in ascending order: two batches and two collapses could wait for each other in a circle
// otherwise.
func (h *hotKeys) lockShared(s *stripeSet) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			h.stripes[i*64+bits.TrailingZeros64(word)].RLock()
		}
	}
}

func (h *hotKeys) unlockShared(s *stripeSet) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			h.stripes[i*64+bits.TrailingZeros64(word)].RUnlock()
		}
	}
}

// lock is lockShared, or takes the stripes exclusively, in the same order.
func (h *hotKeys) lock(s *stripeSet, exclusive bool) {
	if exclusive {
		h.each(s, (*sync.RWMutex).Lock)
	} else {
		h.lockShared(s)
	}
}

func (h *hotKeys) unlock(s *stripeSet, exclusive bool) {
	if exclusive {
		h.each(s, (*sync.RWMutex).Unlock)
	} else {
		h.unlockShared(s)
	}
}

func (h *hotKeys) each(s *stripeSet, do func(*sync.RWMutex)) {
	for i := range h.stripes {
		if s.has(uint64(i)) {
			do(&h.stripes[i])
		}
	}
}

// lockAll waits for every writer and keeps all out.
func (h *hotKeys) lockAll() (unlock func()) {
	for i := range h.stripes {
		h.stripes[i].Lock()
	}
	return func() {
		for i := range h.stripes {
			h.stripes[i].Unlock()
		}
	}
}

// collapse puts the merge of what lies under a key as one value. The content stays what it was, so a crash that loses
// it loses nothing, and nobody waits for its sync.
func (e *engineCore) collapse(k *hotKey) {
	stripe := &e.hot.stripes[k.hash%stripeCount]
	stripe.Lock()
	defer stripe.Unlock()
	value, closer, err := e.db.Get(k.key)
	if errors.Is(err, pebble.ErrNotFound) {
		return // its table was dropped, or its range, since
	}
	if err != nil {
		err = e.readError(fmt.Sprintf("read the hot key %v", keyFormatter(k.key)), err)
		e.logger.Error("storage: cannot merge the pending updates of a hot key", "err", err)
		return
	}
	e.hot.learn(k.hash, len(value))
	b := e.db.NewBatch()
	_ = b.Set(k.key, value, nil) // fails only for indexed batches
	if err = errors.Join(collapseRead.Hit(), closer.Close()); err == nil {
		err = e.putCollapsed(k, b)
	} else {
		err = errors.Join(err, b.Close())
	}
	if err != nil {
		e.logger.Error("storage: cannot merge the pending updates of a hot key", "err", err)
	}
}

// putCollapsed applies the batch of a collapse. REQUIRES: the key's stripe is held.
func (e *engineCore) putCollapsed(k *hotKey, b *pebble.Batch) error {
	slots := []uint16{k.slot}
	e.doubt.begin(slots, nil)
	err := e.db.Apply(b, pebble.NoSync)
	e.doubt.end(slots)
	if err = errors.Join(err, b.Close()); err == nil {
		e.counts.collapses.Add(1)
	}
	return err
}
