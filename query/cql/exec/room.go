package exec

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// roomSizes are for pages of up to so many rows; the largest takes a full page, which ends behind the row that takes it over 1 MiB. Of each size at most so
// many are in use at once, some 50 MiB together: more reads than that find memory of their own, as they did.
var roomSizes = [...]struct {
	rows, bytes int
	most        int32
}{{32, 64 << 10, 256}, {128, 256 << 10, 64}, {0, 1<<20 + 64<<10, 16}}

// rooms are memory for pages, used again: a page that grows from nothing is copied five times over until it is full, and the collector follows.
type rooms struct {
	bySize [len(roomSizes)]struct {
		free sync.Pool
		used atomic.Int32
	}
	// lost is the bytes of rooms that could not be used again, less the bytes of the pages read outside rooms since.
	// No room is allocated while it is positive. Otherwise every small read at QUORUM would waste a whole room.
	lost atomic.Int64
}

// room is memory for one page.
type room struct {
	size   int
	bytes  []byte
	filled int // by its page
}

// take gives a room for a page, or nil.
func (p *rooms) take(spec *storeapi.ReadSpec, rowBytes int) *room {
	fits := func(size int) bool { return 0 < spec.RowLimit && spec.RowLimit <= roomSizes[size].rows }
	if rowBytes > maxKeptRows {
		fits = func(size int) bool { return rowBytes+rowOverhead <= roomSizes[size].bytes }
	} else if isPoint(spec) {
		return nil // a small row needs none
	}
	size := 0
	for size < len(roomSizes)-1 && !fits(size) {
		size++
	}
	if p.bySize[size].used.Add(1) > roomSizes[size].most {
		p.bySize[size].used.Add(-1)
		return nil
	}
	if r, ok := p.bySize[size].free.Get().(*room); ok {
		return r
	}
	if p.lost.Load() > 0 {
		p.bySize[size].used.Add(-1)
		return nil
	}
	return &room{size: size, bytes: make([]byte, 0, roomSizes[size].bytes)}
}

// isPoint reports whether a read is one of a single row.
func isPoint(spec *storeapi.ReadSpec) bool {
	return spec.Key != nil && len(spec.Slices) == 1 && len(spec.Slices[0].End) == len(spec.Slices[0].Start)+1 &&
		bytes.HasPrefix(spec.Slices[0].End, spec.Slices[0].Start)
}

// leave takes a room back. again: nobody else writes into it, now or later.
func (p *rooms) leave(r *room, again bool) {
	p.bySize[r.size].used.Add(-1)
	if again {
		buffers.Spoil(r.bytes[:r.filled:r.filled])
		r.filled = 0
		p.bySize[r.size].free.Put(r)
	} else if r.filled < cap(r.bytes)/4 { // a larger page was worth the allocation
		p.lost.Add(int64(cap(r.bytes)))
	}
}

// noteOutside counts a page that was read into memory of its own.
func (p *rooms) noteOutside(page []byte) {
	if lost := p.lost.Load(); lost > 0 {
		p.lost.Add(-min(lost, int64(len(page))))
	}
}

// holds reports whether a page lies in the room. If not, somebody may still be writing into it.
func (r *room) holds(page []byte) bool { return len(page) > 0 && &page[0] == &r.bytes[:1][0] }

// leaveRoom gives the room of the page back. REQUIRES: nothing that the walk gave or keeps lies in the page.
func (w *walk) leaveRoom() {
	if w.room != nil {
		w.r.x.rooms.leave(w.room, true)
		w.room = nil
	}
}

// moveOut leaves the room before another page is read: what the walk knows of the page is copied.
func (w *walk) moveOut() {
	if w.room == nil {
		return
	}
	if w.inside && w.statics { // they may still be asked for
		w.r.x.rooms.leave(w.room, false)
		w.room = nil
		return
	}
	r := &w.r.env.Row
	r.Static = row.View(nil).Index()
	if w.inside {
		w.key = bytes.Clone(w.key)
		if r.Key = w.key; w.wantKey {
			r.KeyValues, _ = w.sel.Table.SplitPartitionKey(r.KeyValues, w.key) // as in enter, where it could be split
		}
	}
	w.last.Key, w.last.Clustering = bytes.Clone(w.last.Key), bytes.Clone(w.last.Clustering)
	if w.after != nil {
		w.after.Key, w.after.Clustering = bytes.Clone(w.after.Key), bytes.Clone(w.after.Clustering)
	}
	w.leaveRoom()
}
