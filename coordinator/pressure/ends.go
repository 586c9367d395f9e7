package pressure

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/row"
)

// endSample is how many writes one sample stands for. Samples this far apart also hide the disorder of concurrent clients.
const endSample = 16

// Ends finds the ordered tables whose writes go to one end of their keys. The zero value is ready.
type Ends struct {
	writes atomic.Uint64
	recent Recent // of samples, with a whole table as one partition
}

// NoteWrite counts a write of a partition. Its key sorts as its values do.
func (e *Ends) NoteWrite(table row.StorageID, key []byte) {
	const scatter = 0x9E3779B97F4A7C15 // so that tables which are written in turn are all sampled
	if (e.writes.Add(1)*scatter)>>32%endSample != 0 {
		return
	}
	r := &e.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turn()
	if t := r.current.note(Partition{Table: table}, Requests{Writes: endSample}); t != nil && t.extend(key) {
		t.Appends += endSample
	}
}

// Top returns the n most written tables of the last minute or two, as partitions without a key. Appends estimates the
// writes beyond all earlier keys.
func (e *Ends) Top(n int) []Hot { return e.recent.Top(n) }

// Ascends reports whether the writes of a table in Ends look as if its keys only rose, or only fell.
func (r *Requests) Ascends() bool { return r.Appends >= leastAppends*endSample && r.Grows() }
