package exec

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// What a write is charged.
const (
	mutationCopies   = 3   // the mutation, the message to the replicas, and the store's batch
	builderCellBytes = 160 // a cell in a builder
	memberBytes      = 128 // a member of INSERT JSON's document
)

// Memory returns the pool of the node's requests; nil: they have no limit.
func (x *Executor) Memory() *budget.Pool { return x.memory }

// openMemory connects the request to the account of its context, or gives it its own.
func (r *request) openMemory() {
	if r.env.Scratch != nil {
		return // a later statement of a batch
	}
	r.retained.Open(r.ctx, r.x.memory)
	r.scratch.OpenBeside(&r.retained)
	r.env.Scratch, r.env.Retained, r.env.Context = &r.scratch, &r.retained, r.ctx
}

// closeMemory releases all that the request has charged.
func (r *request) closeMemory() {
	r.scratch.Reset()
	r.retained.Reset()
}

// memoryFirst prefers the error of a failed charge, which code on the way may have wrapped in an error of its own.
func (r *request) memoryFirst(err error) error {
	if failed := r.scratch.Err(); failed != nil {
		return plan.MemoryError(failed)
	}
	return err
}

// chargeCells charges for the cells that a value of a type is written as.
func (m *mutator) chargeCells(t *types.Type, v []byte) error {
	size := len(v)
	if t.IsMultiCell() && t.IsCollection() && len(v) >= 4 {
		size += builderCellBytes * min(types.Count(v), len(v)/4)
	}
	return m.r.env.Charge(size)
}

// reserve makes room for so many more bytes of rows.
func (o *output) reserve(bytes int) error {
	size := len(o.rows) + bytes
	if size <= cap(o.rows) {
		return nil
	}
	if len(o.rows) > MaxResult {
		return errResultSize()
	}
	if err := o.chargeRows(size); err != nil {
		return err
	}
	o.rows = slices.Grow(o.rows, bytes)
	return nil
}

// chargeRows charges for rows of a size: twice, because they are copied when they grow and when they are sorted.
func (o *output) chargeRows(size int) error {
	more := size - o.charged
	if more <= 0 {
		return nil
	}
	o.charged = size
	return o.env.Retain(2 * more)
}

// crowds reports whether the client's page is large while the node is short of memory. Ending the page serves many more
// clients than letting all pages grow until some are refused.
func (w *walk) crowds() bool { return len(w.o.rows) >= wholeRead/2 && w.r.x.memory.Crowded() }

func errResultSize() error {
	return wire.Errorf(wire.CodeInvalid, "The result is larger than %d MiB: fetch it in pages, or add a LIMIT", MaxResult>>20)
}
