// Package doubt knows which partitions have writes that are visible, but may not be durable yet. Start reading at Tracker.
package doubt

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// PartitionSlots is how many counters partitions share. A partition that shares one with another that is being written costs its readers a sync, no more.
	PartitionSlots = 1 << doubtSlotBits
	doubtSlotBits  = 14
	// TableSlots is how many counters tables share. Storage ids are consecutive, so few tables share one.
	TableSlots = 1 << 12
	// Mask are the bits of a slot that count: more than writes can be in flight (maxInFlight of maxApplyBytes). Those above are the slot's age.
	Mask     = doubtAge - 1
	doubtAge = 1 << 28
)

// Tracker knows which partitions hold writes that are visible and may not be synced yet: a power loss would take back what a read of them showed.
// Such a read waits for one sync (invariant 5 of core.Store); all that wait at a time share it.
//
// A write is counted before it becomes visible and until its sync is done, so a reader that finds its partition's count at zero after it has read saw
// only what is durable. Else it asks for a sync that begins after its read: the log is one sequence, so that sync covers all it saw. Waiting
// for the count to fall to zero instead would starve the readers of a hot partition.
//
// A write that waits for a sync is also counted in the slot of its table, so that no read waits for another table.
//
// A slot that has seen a write end is older than before. So one whose word is what it was, with nothing in doubt, has the same content as then: only what was
// read under such a word enters the row cache (core/rowcache.go).
//
// Who waited for a sync also waits until the writes that it saw have ended, and the row cache has followed them (core/rowfollow.go): else the cache would give somebody an older
// row after this reader has shown the newer one.
type Tracker struct {
	Slots  [PartitionSlots + TableSlots]Slot
	All    atomic.Uint64 // as a slot's word, for all partitions
	system atomic.Uint64 // as a slot's word, for system entries that are being written
	clock  atomic.Uint64 // the present Moment
	Wake   chan struct{} // capacity 1

	Flushes   atomic.Uint64 // that have begun
	Published atomic.Uint64 // those of them whose writes are all published (published.go)

	mu struct {
		sync.Mutex
		waiting []chan struct{}
	}
}

// Slot is what some partitions share.
type Slot struct {
	Word atomic.Uint64 // | writes that ended, modulo 2^36 | writes in doubt, 28 bits |
	Era  atomic.Uint64 // goes up with each write that the row cache can't follow, after word and before it is visible

	ended atomic.Uint64 // the latest Moment at which one of its writes ended; goes up before word
}

// Moment counts the writes that have ended.
type Moment uint64

// Now returns a moment for UnchangedSince.
func (d *Tracker) Now() Moment { return Moment(d.clock.Load()) }

// UnchangedSince reports whether each write that a slot has had so far had ended at a moment. Then its partitions had one
// content from that moment until this call, and that content is durable.
func (d *Tracker) UnchangedSince(slot uint16, then Moment) bool {
	return !d.Has(slot) && Moment(d.Slots[slot].ended.Load()) <= then // in this order: see Slot.end
}

// end takes a write out of doubt. Who then finds the slot at rest also finds the moment.
func (s *Slot) end(now uint64) {
	for was := s.ended.Load(); was < now && !s.ended.CompareAndSwap(was, now); {
		was = s.ended.Load()
	}
	s.Word.Add(doubtAge - 1)
}

// PartitionHash mixes what tells partitions apart. Tokens are hashes already, of keys; tables have the same keys.
func PartitionHash(id row.StorageID, token vnodes.Token) uint64 {
	h := (uint64(token) ^ uint64(id)*0x9E3779B97F4A7C15) * 0xD6E8FEB86659FD93
	return h ^ h>>32
}

func SlotOf(id row.StorageID, token vnodes.Token) uint16 { return SlotOfHash(PartitionHash(id, token)) }

func SlotOfHash(partition uint64) uint16 { return uint16(partition >> (64 - doubtSlotBits)) }

func TableSlot(id row.StorageID) uint16 { return PartitionSlots + uint16(id%TableSlots) }

// InTable reports whether a table may have a write that is not durable.
func (d *Tracker) InTable(id row.StorageID) bool {
	return d.Has(TableSlot(id))
}

// Begin counts a write's partitions, before it is visible; those in ended are also in slots, and lose their entries in the row cache.
func (d *Tracker) Begin(slots, ended []uint16) {
	if len(slots) == 0 {
		return // for memory tables only
	}
	d.All.Add(1)
	for _, s := range slots {
		d.Slots[s].Word.Add(1)
	}
	d.EndEntries(ended)
}

// EndEntries ends the row cache's entries of the slots.
func (d *Tracker) EndEntries(slots []uint16) {
	for _, s := range slots {
		d.Slots[s].Era.Add(1)
	}
}

// End forgets what begin counted, once it is durable, or was never written. After a failed sync the doubt stays.
func (d *Tracker) End(slots []uint16) {
	if len(slots) == 0 {
		return
	}
	now := d.clock.Add(1)
	for _, s := range slots {
		d.Slots[s].end(now)
	}
	d.All.Add(doubtAge - 1)
}

// BeginAll is begin for a write that may concern any partition.
func (d *Tracker) BeginAll() {
	d.All.Add(1)
	for i := range d.Slots {
		d.Slots[i].Word.Add(1)
		d.Slots[i].Era.Add(1)
	}
}

// EndAll ends BeginAll.
func (d *Tracker) EndAll() {
	now := d.clock.Add(1)
	for i := range d.Slots {
		d.Slots[i].end(now)
	}
	d.All.Add(doubtAge - 1)
}

// Holds reports whether what was read may be lost: of one partition, or of any where spec is for a range.
func (d *Tracker) Holds(spec *storeapi.ReadSpec) bool {
	if !d.InTable(spec.Storage) {
		return false
	}
	return spec.Key == nil || d.Has(SlotOf(spec.Storage, spec.Token))
}

// shortPage is the size up to which looking at a page's partitions costs much less than a sync.
var shortPage = sizes.Vary("doubt.shortPage", 64<<10, 64)

// Spares reports whether a short page of a range has no partition in doubt, although its table has. A write that the
// read saw has left its partition in the page, if only as a tombstone, unless rows were counted or searched for.
func (d *Tracker) Spares(spec *storeapi.ReadSpec, page []byte) bool {
	if spec.Key != nil || spec.Count || spec.Match != nil || len(page) > shortPage || !d.InTable(spec.Storage) {
		return false
	}
	settled := func(token vnodes.Token) bool {
		return !d.Has(SlotOf(spec.Storage, token))
	}
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil || event == row.PagePartition && !settled(r.Token):
			return false
		case event == row.PageEnd:
			return settled(spec.Range.End) // a deleted range leaves nothing in the page, but is counted in every slot
		}
	}
}

// Await returns once a sync that began after the call is done, the writes that were visible before it have ended, and those of every flush that had begun are
// published; or with ctx's error.
func (d *Tracker) Await(ctx context.Context) error {
	done := make(chan struct{})
	d.mu.Lock()
	d.mu.waiting = append(d.mu.waiting, done)
	d.mu.Unlock()
	d.ask()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ask wakes settleDoubts.
func (d *Tracker) ask() { background.Signal(d.Wake) }

func (d *Tracker) Take() (waiting []chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	waiting, d.mu.waiting = d.mu.waiting, nil
	return waiting
}

// Has reports whether a slot has a write that is not durable.
func (d *Tracker) Has(slot uint16) bool { return d.Slots[slot].Word.Load()&Mask != 0 }

// BeginSystem and EndSystem enclose the call that gives Pebble a batch with system entries.
func (d *Tracker) BeginSystem() { d.system.Add(1) }
func (d *Tracker) EndSystem()   { d.system.Add(doubtAge - 1) }

// BeginIndexed and EndIndexed do so for the entries of indexes.
func (d *Tracker) BeginIndexed() { d.All.Add(1) }
func (d *Tracker) EndIndexed()   { d.All.Add(doubtAge - 1) }
