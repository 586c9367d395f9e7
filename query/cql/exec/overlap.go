package exec

import (
	"errors"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// firstPage is the result of a partition's first read. The zero value says that the partition has yet to be read.
type firstPage struct {
	page []byte
	err  error // it counts only if the statement gets as far as this partition
}

// firstPages overlaps the reads of a statement that names many partitions.
type firstPages struct {
	workers.Overlap
	queue []firstPage
}

// read reads a wave. It drops the pages beyond workers.WaveBytes, and the reads that were shed: those partitions are
// read again in their turn.
func (f *firstPages) read(r *request, requests []coordinator.ReadRequest) {
	if !fault.ReadAhead.Take() || r.ctx.Err() != nil {
		return
	}
	x, ctx, queue := r.x, r.ctx, make([]firstPage, len(requests))
	var held atomic.Int64
	keep := func(k int, page []byte, err error) int {
		_, shed := errors.AsType[*coordinator.Overloaded](err)
		if !shed && held.Add(int64(len(page))) <= workers.WaveBytes {
			queue[k] = firstPage{page, err}
		}
		return len(page)
	}
	if f.queue = queue; x.direct {
		f.Start(len(requests), func(k int, done func(int)) {
			x.cluster.Read(ctx, &requests[k], func(page []byte, err error) { done(keep(k, page, err)) })
		})
		return
	}
	f.Go(len(requests), func(k int) int { // the reads of a transaction block
		page, err := x.beginRead(ctx, &requests[k]).wait()
		return keep(k, page, err)
	})
}

// hasNext reports whether the next partition's page was read already.
func (f *firstPages) hasNext() bool { return len(f.queue) > 0 && f.queue[0].page != nil }

// take must be called once for each partition.
func (f *firstPages) take() (first firstPage) {
	if len(f.queue) > 0 {
		first, f.queue[0] = f.queue[0], firstPage{}
		f.queue = f.queue[1:]
	}
	return first
}

func (p firstPage) isRead() bool { return p.page != nil || p.err != nil }

// firstPageOf returns the first page of partitions[i], if that is read together with others.
func (w *walk) firstPageOf(f *firstPages, spec *storeapi.ReadSpec, partitions []plan.Partition, i int) firstPage {
	f.Count(w.pageBytes)
	w.pageBytes = 0
	if n := f.Next(w.partitionsNeeded(i, len(partitions)-i)); n > 0 {
		w.shape(spec)
		requests := make([]coordinator.ReadRequest, n)
		for k, p := range partitions[i : i+n] {
			requests[k] = w.requestFor(spec)
			s := &requests[k].Spec
			if s.Token, s.Key = p.Token, p.Key; s.RowLimit > 0 {
				s.Local.Columns = nil // the limit is too high by the rows before it, and picked rows can't be cut
			}
		}
		f.read(w.r, requests)
	}
	return f.take()
}

// partitionsNeeded estimates how many of the remaining partitions will fill the client's page, from those done.
func (w *walk) partitionsNeeded(done, remaining int) int {
	rows := w.o.left
	if more := w.o.wanted - w.o.count + 1; w.o.wanted >= 0 && (rows < 0 || more < rows) {
		rows = more
	}
	if done == 0 || rows < 0 || w.sel.Sort != nil {
		return remaining
	}
	return min(remaining, rows*done/max(w.o.count, 1))
}
