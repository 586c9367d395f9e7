package coordinator

import (
	"bytes"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A read by an index (ReadSpec.Match) is answered by each replica with the rows that have the value there. What the others say of such a row may be newer, or older, so
//
//	digests   cover the rows that were found: where they are equal, that is the answer
//	else      full pages are compared. A row that not all found alike is read by its key, as any other read, at the same level: that merges, and repairs
//
// A row that has the value once merged has it on some replica. Entries that lead nowhere may end pages at different places; then the nearest is the answer's end, and the next page goes on there.
// Whoever asked looks at the value again, and at what else it wants of a row: a=1 may be here and b=2 there.

// maxOpenPartitions bounds the reads by key that one page leads to. Behind them it ends.
var maxOpenPartitions = sizes.Vary("coordinator.maxOpenPartitions", 128, 1)

// openPartitionBytes bounds each of these reads, where whole partitions are open.
var openPartitionBytes = sizes.Vary("coordinator.openPartitionBytes", 64<<10, 64)

// byStatics reports whether the index finds partitions. An open one is read whole then: a replica that was silent about it may have rows that nobody has named.
func (op *readOp) byStatics() bool {
	return slices.ContainsFunc(op.r.Table.Indexes, func(x *schema.Index) bool {
		c, ok := op.r.Table.Column(x.Column)
		return ok && x.Storage == op.spec.Match.Index && c.Kind == schema.Static
	})
}

// byIndex reports whether replicas answer with what they found by an index.
func (op *readOp) byIndex() bool { return op.spec.Match != nil }

// settling is a page whose open rows are being read.
type settling struct {
	op     *readOp
	agreed []byte
	done   func(page []byte, err error)
	mu     struct {
		sync.Mutex
		left  int
		pages [][]byte // by open partition
		err   error
	}
}

// settle answers with what all replicas agree on, and the rows that they don't, read by their keys. REQUIRES: phase is repairing.
func (op *readOp) settle() {
	_, pages := op.answers()
	agreed, open, err := readrepair.Agree(pages, op.spec.Reverse, maxOpenPartitions)
	if err != nil {
		op.fail(err)
		return
	}
	op.readOpen(agreed, open, op.byStatics(), func(page []byte, err error) {
		op.mu.Lock()
		op.finish(page, err)
	})
}

// readOpen reads the open rows, or their whole partitions, and calls done with them among the agreed rows.
func (op *readOp) readOpen(agreed []byte, open []readrepair.Open, whole bool, done func(page []byte, err error)) {
	open = slices.DeleteFunc(open, func(o readrepair.Open) bool { return !whole && len(o.Rows) == 0 })
	if len(open) == 0 {
		done(agreed, nil)
		return
	}
	op.span.Addf("Replicas disagree on the matching rows of %d partition(s): reading those rows by primary key", len(open))
	op.deadlines().remove(&op.deadline) // these reads have the same, and tell who is missing
	s := &settling{op: op, agreed: agreed, done: done}
	s.mu.left, s.mu.pages = len(open), make([][]byte, len(open))
	for i := range open {
		r := &ReadRequest{Level: op.r.Level, Table: op.r.Table, Trace: op.r.Trace, Snapshot: op.r.Snapshot, Spec: storeapi.ReadSpec{
			Storage: op.spec.Storage, Token: open[i].Token, Key: open[i].Key, Slices: RowSlices(open[i].Rows), Reverse: op.spec.Reverse, Now: op.spec.Now}}
		if op.spec.Reverse { // the open rows are in the order of the page, but slices always ascend
			slices.Reverse(r.Spec.Slices)
		}
		if whole {
			r.Spec.Slices, r.Spec.RowLimit, r.Spec.ByteLimit = op.spec.Slices, op.spec.RowLimit, openPartitionBytes
			if a := op.spec.After; a != nil && bytes.Equal(a.Key, open[i].Key) {
				r.Spec.After = a
			}
		}
		op.c.startRead(op.ctx, r, op.until, 1, func(page []byte, err error) { s.read(i, page, err) })
	}
}

// RowSlices gives the slices of single rows.
func RowSlices(clusterings [][]byte) []storeapi.Slice {
	points := make([]storeapi.Slice, len(clusterings))
	for i, c := range clusterings {
		end := append(append(make([]byte, 0, len(c)+1), c...), 0)
		points[i] = storeapi.Slice{Start: end[:len(c):len(c)], End: end}
	}
	return points
}

// read takes the rows of one partition; the last one answers.
func (s *settling) read(i int, page []byte, err error) {
	s.mu.Lock()
	s.mu.pages[i] = page
	if s.mu.err == nil {
		s.mu.err = err
	}
	s.mu.left--
	left, err := s.mu.left, s.mu.err
	s.mu.Unlock()
	if left > 0 {
		return
	}
	if err == nil {
		page, err = s.together()
	}
	s.done(page, err)
}

// together puts the rows that were read among those that needn't be.
func (s *settling) together() ([]byte, error) {
	read, err := row.Concat(s.mu.pages)
	if err != nil {
		return nil, err
	}
	answer, err := readrepair.Merge(s.op.spec.Storage, [][]byte{s.agreed, read}, s.op.spec.Reverse)
	if err != nil {
		return nil, err
	}
	return answer.Page, nil
}
