// Package stripes orders the writers of a key with those who rewrite it, and counts writes to find hot keys. Start reading
// at Locks.
package stripes

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// hotSlots is the number of keys that are counted at once, 8 bytes each. A key is missed only while its slot sees
	// more writes of others than of it, so what is missed has few operands between two flushes.
	hotSlots = 1 << 14
	// Count is the number of locks that keys share.
	Count = 256
	// bytesPerWrite has a larger value collapsed after as many writes more as it has times so many bytes: a write costs that much of the next collapse.
	bytesPerWrite = 4 << 10
	// bytesPerRangeWrite takes its place for a small range deletion. Reads of such headers use the header cache, so a
	// longer chain costs them nothing.
	bytesPerRangeWrite = 256
)

var (
	// HotWrites bounds a key's chain of merge operands: after so many writes its content is put as one value.
	HotWrites = sizes.Vary("stripes.HotWrites", 16, 2)
	// SmallBytes is the largest value that is collapsed beside others (core/collapse.go).
	SmallBytes = sizes.Vary("stripes.SmallBytes", 64<<10, 64)
	// lookBytes, and a quarter of a key's size, are written to it before its size is looked at again.
	lookBytes = sizes.Vary[uint64]("stripes.lookBytes", 1<<20, 1<<10)
)

// Locks counts writes a key and orders plain writers with those who rewrite a key's content (invariant 3 of core.Store).
type Locks struct {
	slots   [hotSlots]atomic.Uint64 // of hotSlot
	stripes [Count]sync.RWMutex
	Full    FullKeys

	watches  [Count]watchList
	watching atomic.Int32 // watches in all lists
	Rewrites uint64       // ranges deleted and files ingested; changed with all stripes held, read with one
}

// Step is what a write makes due.
type Step uint8

const (
	LeaveKey      Step = iota
	CollapseSmall      // of at most SmallBytes
	CollapseLarge      // also for an unknown size
	LookAtSize
	CollapseCold // not for its chain, but to reach a blob file (core/blobsets.go)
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
func (h *Locks) count(hash uint64, bytes int, perWrite uint64) Step {
	slot := &h.slots[(hash>>8)%hotSlots]
	s := hotSlot(slot.Load())
	if !s.of(hash) {
		if s.writes() > 1 {
			slot.Store(uint64(s - 1))
			return LeaveKey
		}
		s = hotSlot(hash & tagMask)
	}
	written, size := min(s.written()+uint64(bytes)>>10, slotWrites), s.size()
	s = s&^writtenMask | hotSlot(written<<writtenShift) + 1
	step := LeaveKey
	switch {
	case s.writes() >= min(uint64(HotWrites)+size/perWrite, slotWrites):
		step = CollapseLarge
		if size > 0 && size <= uint64(SmallBytes) {
			step = CollapseSmall
		}
		s &^= slotWrites | writtenMask
	case s.writes() > 1 && written<<10 >= max(lookBytes, size/4): // the first write of a large row looks at nothing
		step = LookAtSize
		s &^= writtenMask
	}
	slot.Store(uint64(s))
	return step
}

// Frequent reports whether a key is written so often that its count will have it collapsed.
func (h *Locks) Frequent(hash uint64) bool {
	s := hotSlot(h.slots[(hash>>8)%hotSlots].Load())
	return s.of(hash) && s.writes() > uint64(HotWrites)/4
}

// Learn notes the size of a key, if its slot is still its own.
func (h *Locks) Learn(hash uint64, size int) {
	slot := &h.slots[(hash>>8)%hotSlots]
	if s := slot.Load(); hotSlot(s).of(hash) {
		slot.CompareAndSwap(s, s&^sizeMask|uint64(bits.Len(uint(size)>>10)+1)<<sizeShift)
	}
}

// Set is the stripes of a batch's keys.
type Set [Count / 64]uint64

func (s *Set) Add(hash uint64) { s[hash%Count/64] |= 1 << (hash % 64) }

// LockShared takes the stripes in ascending order: two batches and two collapses could wait for each other in a circle
// otherwise.
func (h *Locks) LockShared(s *Set) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			h.stripes[i*64+bits.TrailingZeros64(word)].RLock()
		}
	}
}

func (h *Locks) UnlockShared(s *Set) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			h.stripes[i*64+bits.TrailingZeros64(word)].RUnlock()
		}
	}
}

// LockAll waits for every writer and keeps all out.
func (h *Locks) LockAll() (unlock func()) {
	for i := range h.stripes {
		h.stripes[i].Lock()
	}
	return func() {
		for i := range h.stripes {
			h.stripes[i].Unlock()
		}
	}
}

// StripeOf returns the lock of a key's hash.
func (h *Locks) StripeOf(hash uint64) *sync.RWMutex { return &h.stripes[hash%Count] }

// LockAny keeps out those who take all stripes, as the drop of a table does.
func (h *Locks) LockAny() (unlock func()) {
	h.stripes[0].RLock()
	return h.stripes[0].RUnlock
}
