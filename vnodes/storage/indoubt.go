package storage

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// doubtSlots is how many counters partitions share. A partition that shares one with another that is being written costs its readers a sync, no more.
	doubtSlots    = 1 << doubtSlotBits
	doubtSlotBits = 14
	// tableSlots is how many counters tables share. Storage ids are consecutive, so few tables share one.
	tableSlots = 1 << 12
	// doubtMask are the bits of a slot that count: more than writes can be in flight (maxInFlight of maxApplyBytes). Those above are the slot's age.
	doubtMask = doubtAge - 1
	doubtAge  = 1 << 28
)

// inDoubt knows which partitions hold writes that are visible and may not be synced yet: a power loss would take back what a read of them showed.
// Such a read waits for one sync (invariant 5 of Engine); all that wait at a time share it.
//
// A write is counted before it becomes visible and until its sync is done, so a reader that finds its partition's count at zero after it has read saw
// only what is durable. Else it asks for a sync that begins after its read: the log is one sequence, so that sync covers all it saw. Waiting
// for the count to fall to zero instead would starve the readers of a hot partition.
//
// A write that waits for a sync is also counted in the slot of its table, so that no read waits for another table.
//
// A slot that has seen a write end is older than before. So one whose word is what it was, with nothing in doubt, has the same content as then: only what was
// read under such a word enters the row cache (rowcache.go).
//
// Who waited for a sync also waits until the writes that it saw have ended, and the row cache has followed them (rowfollow.go): else the cache would give somebody an older
// row after this reader has shown the newer one.
type inDoubt struct {
	slots  [doubtSlots + tableSlots]partitionSlot
	all    atomic.Uint64 // as a slot's word, for all partitions
	system atomic.Uint64 // as a slot's word, for system entries that are being written
	wake   chan struct{} // capacity 1

	flushes   atomic.Uint64 // that have begun
	published atomic.Uint64 // those of them whose writes are all published (published.go)

	mu struct {
		sync.Mutex
		waiting []chan struct{}
	}
}

// partitionSlot is what some partitions share.
type partitionSlot struct {
	word atomic.Uint64 // | writes that ended, modulo 2^36 | writes in doubt, 28 bits |
	era  atomic.Uint64 // goes up with each write that the row cache can't follow, after word and before it is visible
}

// partitionHash mixes what tells partitions apart. Tokens are hashes already, of keys; tables have the same keys.
func partitionHash(id row.StorageID, token vnodes.Token) uint64 {
	h := (uint64(token) ^ uint64(id)*0x9E3779B97F4A7C15) * 0xD6E8FEB86659FD93
	return h ^ h>>32
}

func doubtSlot(id row.StorageID, token vnodes.Token) uint16 { return slotOf(partitionHash(id, token)) }

func slotOf(partition uint64) uint16 { return uint16(partition >> (64 - doubtSlotBits)) }

func tableSlot(id row.StorageID) uint16 { return doubtSlots + uint16(id%tableSlots) }

// inTable reports whether a table may have a write that is not durable.
func (d *inDoubt) inTable(id row.StorageID) bool {
	return d.has(tableSlot(id))
}

// begin counts a write's partitions, before it is visible; those in ended are also in slots, and lose their entries in the row cache.
func (d *inDoubt) begin(slots, ended []uint16) {
	if len(slots) == 0 {
		return // for memory tables only
	}
	d.all.Add(1)
	for _, s := range slots {
		d.slots[s].word.Add(1)
	}
	d.endEntries(ended)
}

// endEntries ends the row cache's entries of the slots.
func (d *inDoubt) endEntries(slots []uint16) {
	for _, s := range slots {
		d.slots[s].era.Add(1)
	}
}

// end forgets what begin counted, once it is durable, or was never written. After a failed sync the doubt stays.
func (d *inDoubt) end(slots []uint16) {
	if len(slots) == 0 {
		return
	}
	for _, s := range slots {
		d.slots[s].word.Add(doubtAge - 1)
	}
	d.all.Add(doubtAge - 1)
}

// beginAll is begin for a write that may concern any partition.
func (d *inDoubt) beginAll() {
	d.all.Add(1)
	for i := range d.slots {
		d.slots[i].word.Add(1)
		d.slots[i].era.Add(1)
	}
}

// endAll ends beginAll.
func (d *inDoubt) endAll() {
	for i := range d.slots {
		d.slots[i].word.Add(doubtAge - 1)
	}
	d.all.Add(doubtAge - 1)
}

// holds reports whether what was read may be lost: of one partition, or of any where spec is for a range.
func (d *inDoubt) holds(spec *storeapi.ReadSpec) bool {
	if !d.inTable(spec.Storage) {
		return false
	}
	return spec.Key == nil || d.has(doubtSlot(spec.Storage, spec.Token))
}

// shortPage is the size up to which looking at a page's partitions costs much less than a sync.
var shortPage = sizes.Vary("storage.shortPage", 64<<10, 64)

// spares reports whether a short page of a range has no partition in doubt, although its table has. A write that the
// read saw has left its partition in the page, if only as a tombstone, unless rows were counted or searched for.
func (d *inDoubt) spares(spec *storeapi.ReadSpec, page []byte) bool {
	if spec.Key != nil || spec.Count || spec.Match != nil || len(page) > shortPage || !d.inTable(spec.Storage) {
		return false
	}
	settled := func(token vnodes.Token) bool {
		return !d.has(doubtSlot(spec.Storage, token))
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

// await returns once a sync that began after the call is done, the writes that were visible before it have ended, and those of every flush that had begun are
// published; or with ctx's error.
func (d *inDoubt) await(ctx context.Context) error {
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
func (d *inDoubt) ask() {
	select {
	case d.wake <- struct{}{}:
	default: // somebody asked already, and is not served yet
	}
}

func (d *inDoubt) take() (waiting []chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	waiting, d.mu.waiting = d.mu.waiting, nil
	return waiting
}

// has reports whether a slot has a write that is not durable.
func (d *inDoubt) has(slot uint16) bool { return d.slots[slot].word.Load()&doubtMask != 0 }

// beginSystem and endSystem enclose the call that gives Pebble a batch with system entries.
func (d *inDoubt) beginSystem() { d.system.Add(1) }
func (d *inDoubt) endSystem()   { d.system.Add(doubtAge - 1) }

// beginIndexed and endIndexed do so for the entries of indexes.
func (d *inDoubt) beginIndexed() { d.all.Add(1) }
func (d *inDoubt) endIndexed()   { d.all.Add(doubtAge - 1) }
