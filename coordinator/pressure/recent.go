package pressure

import (
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

// RecentPeriod is how far Recent looks back: at least once, and at most twice as far.
const RecentPeriod = time.Minute

// Recent counts the requests that made their trips in groups, by partition. The zero value is ready.
type Recent struct {
	mu              sync.Mutex
	since           time.Time // when current began
	current, before *watch
}

// NoteReads counts reads that shared a trip.
func (r *Recent) NoteReads(table row.StorageID, key []byte, reads int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turn()
	r.current.note(Partition{table, string(key)}, Requests{Reads: reads, Shared: reads - 1})
}

// NoteWrites counts writes to one partition that were combined.
func (r *Recent) NoteWrites(writes []*row.Mutation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turn()
	n := int64(len(writes))
	t := r.current.note(Partition{writes[0].Storage, string(writes[0].Key)}, Requests{Writes: n, Combined: n - 1})
	for _, m := range writes {
		t.noteRows(m)
	}
}

// Top returns the hottest n partitions.
func (r *Recent) Top(n int) []Hot {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turn()
	return Join(n, r.before.heat(), r.current.heat()).Top
}

// turn begins a new period if it is time. REQUIRES: r.mu.
func (r *Recent) turn() {
	age := time.Since(r.since)
	if age < RecentPeriod {
		return
	}
	r.since, r.before, r.current = time.Now(), r.current, newWatch()
	if age >= 2*RecentPeriod {
		r.before = newWatch()
	}
}
