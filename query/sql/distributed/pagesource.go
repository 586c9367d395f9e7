package distributed

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Store is this node's replica.
type Store interface {
	storeapi.Reader
	NewPin(tables []row.StorageID) storeapi.Pin
}

// pageSource reads a stored page of one table, and appends it to buf[:0]. Safe for concurrent use.
type pageSource func(ctx context.Context, spec storeapi.ReadSpec, buf []byte) ([]byte, error)

// pinnedPages reads this node's replica as it is now, on the caller's goroutine. Memory tables and series have no pins,
// so each read sees their present rows. A page may lack the range tombstones that it does not overlap.
func (r *Runner) pinnedPages(table *schema.Table) (pages pageSource, release func()) {
	ring, read, release := r.Cluster.View().Ring.Epoch(), r.Store.Read, func() {}
	if !table.Options.Memory && table.Series == nil {
		pin := r.Store.NewPin([]row.StorageID{table.Storage})
		read, release = pin.Read, func() { _ = pin.Close() } // What was read stays valid.
	}
	return func(ctx context.Context, spec storeapi.ReadSpec, buf []byte) (_ []byte, failed error) {
		defer budget.Recover(&failed, "reading from a replica")
		if err := r.Readable(ring, &spec); err != nil {
			return nil, err
		}
		if deadline, limited := ctx.Deadline(); limited && !spec.OneRow() {
			spec.TimeLimit = coordinator.PageTime(time.Until(deadline))
		}
		spec.Clip = len(table.Clustering) > 0 && table.Series == nil
		return read(ctx, &spec, buf)
	}, release
}

// replicaPages reads at the query's consistency level and snapshot. The pages may lack dead rows, and ignore Until.
func (s *scan) replicaPages() pageSource {
	return func(ctx context.Context, spec storeapi.ReadSpec, buf []byte) (page []byte, err error) {
		spec.Local.Until = nil // Other replicas would not get it.
		request := &coordinator.ReadRequest{Level: s.terms.Level, Table: s.node.Table, Spec: spec, LiveOnly: true}
		done := make(chan struct{})
		s.scans.Cluster().Read(ctx, request, func(shared []byte, failed error) {
			page, err = append(buf[:0], shared...), exec.ClientError(failed)
			close(done)
		})
		<-done
		return page, err
	}
}

// maxPooledPage bounds the bytes of a buffer that is used again.
const maxPooledPage = 2 << 20

var pageBuffers = sync.Pool{New: func() any { return new([]byte) }}

// walk reads page after page, or fails. take returns where to go on, or nil. A page is valid until take returns.
func (pages pageSource) walk(ctx context.Context, spec storeapi.ReadSpec, take func(page []byte) *row.Position) {
	buf, pace := pageBuffers.Get().(*[]byte), paceInSlot(ctx)
	for more := true; more; more = spec.After != nil {
		pace.Checkpoint()
		eval.Check(ctx.Err())
		if read := func() { *buf = eval.Must(pages(ctx, spec, *buf)) }; spec.OneRow() {
			read()
		} else { // A longer read has a task of its own.
			pace.Wait(read)
		}
		spec.After = take(*buf).Clone()
		buffers.Spoil(slices.Clip(*buf))
	}
	if cap(*buf) <= maxPooledPage {
		pageBuffers.Put(buf)
	}
}

// paceInSlot returns the pace of the task that ctx belongs to, or else one that never waits.
func paceInSlot(ctx context.Context) *pace {
	if t := workerSlotOf(ctx); t != nil {
		return t.pace
	}
	return new(pace)
}

// restrict makes spec a read of an interval: by key if that lies in one partition. It reports false if nothing can be
// stored there.
func restrict(spec *storeapi.ReadSpec, in rowkey.Interval) bool {
	if in.Empty() {
		return false
	}
	from, to := in.From.Position(), in.To.Position()
	if len(from.Key) > 0 && string(from.Key) == string(to.Key) && (to.Done || len(to.Clustering) > 0) {
		spec.Token, spec.Key = from.Token, from.Key
		if len(from.Clustering) > 0 || !to.Done {
			spec.Slices = []storeapi.Slice{{Start: from.Clustering, End: to.Clustering}}
		}
		return !from.Done
	}
	if spec.Range = in.Tokens(); len(from.Key) > 0 {
		spec.After = from
	}
	if len(to.Key) > 0 {
		spec.Local.Until = to
	}
	return spec.Range.Start < spec.Range.End
}
