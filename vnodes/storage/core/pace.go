package core

import (
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
)

// Pebble takes writes at full speed until it has too many memtables to flush (StopWritesMemTables), or L0 is too deep (l0StopWrites), and then none at all until a flush or compaction
// is through: under load, and with little CPU left for it, a compaction of so deep an L0 takes many seconds. All writes that wait then time out, and reads
// in doubt with them. So writes are slowed down before, the more the nearer that is, until as much is written as is compacted. Whoever sends them waits
// a little longer for each, or hears of overload from the queue in front of Apply.
const (
	paceL0       = l0StopWrites / 2                        // sublevels of L0 from which on writes are slowed down
	paceMemory   = StopWritesMemTables / 2 * memTableBytes // bytes of memtables, likewise: one that is written to and one that is flushed
	stopMemory   = StopWritesMemTables * memTableBytes
	paceSlowest  = 1 << 20 // bytes/s: 512 rows of 1 KiB in half a second, when a write would wait two
	paceMostWait = time.Second

	// paceSecondLook follows the last change, because Pebble announces a new log before it allocates the memtable.
	paceSecondLook = time.Second
)

// pace slows writes down. Safe for concurrent use.
type pace struct {
	rate  atomic.Int64  // bytes/s; 0: as they come
	next  atomic.Int64  // when what was admitted so far is through, ns
	look  chan struct{} // there may be more or less to flush or compact, capacity 1
	slept atomic.Uint64

	sleeping  atomic.Int64 // callers of await
	sublevels atomic.Int32 // of L0
}

// Changed is called when memtables or L0 have changed. It must not block.
func (p *pace) Changed() { background.Signal(p.look) }

// paceOf is the rate for so much that waits to be flushed, if memtables have memTableBytes, and compacted. It falls with the square of what is left until writes stop: the last step, however long it
// takes, begins slowly.
func paceOf(sublevels int, memory uint64, fastest int64) (rate int64) {
	left := min(
		float64(l0StopWrites-sublevels)/(l0StopWrites-paceL0),
		(stopMemory-float64(memory))/(stopMemory-paceMemory))
	switch {
	case left >= 1:
		return 0
	case left <= 0:
		return paceSlowest
	}
	return max(paceSlowest, int64(float64(fastest)*left*left))
}

// watchPace sets the pace by how things are, and fits the block cache to the memtables.
func (e *Store) watchPace() {
	var again <-chan time.Time
	for {
		select {
		case <-e.Stopping:
			return
		case <-e.Pace.look:
			again = time.After(paceSecondLook)
		case <-again:
		}
		if e.Failed.Load() != nil {
			continue
		}
		m := e.DB.Metrics()
		e.cacheRoom.follow(int64(m.MemTable.Size + m.MemTable.ZombieSize))
		if m.MemTable.ZombieCount > 1 { // Pebble keeps one for reuse, and doesn't report when a scan releases the others
			again = time.After(paceSecondLook)
		}
		e.Pace.sublevels.Store(m.Levels[0].Sublevels)
		rate := paceOf(int(m.Levels[0].Sublevels), m.MemTable.Size*memTableBytes/uint64(e.MemTableSize), e.Shares.BrakeRate)
		if before := e.Pace.rate.Swap(rate); (before == 0) != (rate == 0) {
			message := "storage: flushes and compactions have caught up, writes are no longer slowed down"
			if rate != 0 {
				e.Flushing.hurry()() // ends a flush's wait for the disk
				message = "storage: flushes or compactions are behind, writes are slowed down"
			}
			e.Logger.Info(message, "l0_sublevels", m.Levels[0].Sublevels, "memtable_bytes", m.MemTable.Size)
		}
	}
}

// reserve gives how long a batch of so many bytes has to wait.
func (p *pace) reserve(size int, now time.Time) time.Duration {
	rate := p.rate.Load()
	if rate == 0 {
		return 0
	}
	cost := int64(float64(size) / float64(rate) * float64(time.Second))
	// The debt beyond the longest wait is forgiven. That bound grows with the writers, or each would add to the rate.
	most := paceMostWait * time.Duration(1+p.sleeping.Load())
	for {
		next := p.next.Load()
		begin := max(next, now.UnixNano())
		if p.next.CompareAndSwap(next, min(begin+cost, now.UnixNano()+int64(most))) {
			return min(time.Duration(begin-now.UnixNano()), most)
		}
	}
}

// Await waits until a batch's turn.
func (p *pace) Await(size int) {
	if p.rate.Load() == 0 || size == 0 {
		return
	}
	if wait := p.reserve(size, time.Now()); wait > 0 {
		p.slept.Add(1)
		p.sleeping.Add(1)
		defer p.sleeping.Add(-1)
		time.Sleep(wait)
	}
}
