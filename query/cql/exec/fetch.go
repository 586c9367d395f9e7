package exec

import (
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// fetch reads the next page.
func (w *walk) fetch(spec *storeapi.ReadSpec) ([]byte, error) {
	if err := w.r.ctx.Err(); err != nil {
		return nil, err
	}
	if w.reads++; w.sel.Grouped {
		w.tombstones = 0 // else no large table could be counted
	}
	w.moveOut()
	if first := w.first; first.isRead() {
		w.first = firstPage{}
		return first.page, first.err
	}
	if w.shards != nil {
		return w.shards.page(spec)
	}
	if w.ahead != nil {
		return w.ahead.fetch(spec)
	}
	return w.await(w.begin(spec))
}

// reading is a page that is being read.
type reading struct {
	wait *waiter
	in   *room // nil: memory of its own
}

func (w *walk) requestFor(spec *storeapi.ReadSpec) coordinator.ReadRequest {
	req := coordinator.ReadRequest{Level: w.r.params.Level, Table: w.sel.Table, Spec: *spec, Trace: w.r.trace}
	req.LiveOnly, req.Reduction, req.Elements, req.Equal = w.liveOnly(), w.reduction, w.elements, w.equal
	return req
}

// begin asks for a page.
func (w *walk) begin(spec *storeapi.ReadSpec) (r reading) {
	req := w.requestFor(spec)
	req.Waits = w.r.params.Waits && w.ahead == nil && w.shards == nil
	// SQL's first page by key or index is usually small. A quorum or a transaction would not use its room, which is then lost.
	small := req.Waits && spec.After == nil && w.r.params.RowBytes == 0
	if w.sel.Sort == nil && !small { // with Sort, the rows' keys are looked at when all pages were read
		if r.in = w.r.x.rooms.take(spec, w.r.params.RowBytes); r.in != nil {
			req.Room = r.in.bytes
		}
	}
	r.wait = w.r.x.beginRead(w.r.ctx, &req)
	return r
}

// await gives the page that was asked for. It lies in w.room, or in memory of its own.
func (w *walk) await(r reading) ([]byte, error) {
	page, err := r.wait.wait()
	switch {
	case r.in == nil:
		w.r.x.rooms.noteOutside(page)
	case err == nil && r.in.holds(page):
		w.room, r.in.filled = r.in, len(page)
	default:
		w.r.x.rooms.leave(r.in, false)
		w.r.x.rooms.noteOutside(page)
	}
	return page, err
}
