package exec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A RowWriter sends a request when it has requestRows or requestBytes, and has at most maxRequests under way.
var (
	requestRows  = sizes.Vary("exec.requestRows", 256, 2)
	requestBytes = sizes.Vary("exec.requestBytes", 256<<10, 64)
	maxRequests  = sizes.Vary("exec.maxRequests", 8, 1)
)

// Bound is a planned INSERT, UPDATE or DELETE of one row, with the values of its bind parameters.
type Bound struct {
	Plan   *plan.Plan
	Values [][]byte
	Unset  []bool   // only for Check: nil, or for each value whether it is left out
	NewKey [][]byte // the primary key that RowChange gives the row; nil: it stays
}

// RowWriter writes the rows of one SQL statement or COPY, and counts them. Every such row passes through Write, which
// does not read, or through Change, which does.
//
// Invariants:
//  1. A request that was sent is awaited, even if the statement is cancelled. Only a timeout leaves a row's fate unknown.
//  2. A request is sent again only if it was refused before anything was written.
//
// Change and Default are safe for concurrent use. The other methods belong to one goroutine, which must call Close.
type RowWriter struct {
	// Ordered gives each row of Write a later timestamp than the row before, so that the last of several rows with one
	// key wins. Otherwise, or if the client chose the timestamp, all rows have the same.
	Ordered bool
	// Unique makes Write fail for a row that exists. It requires a transactional table.
	Unique bool
	// FreshKeys says that the rows of Write have random keys that the node has just made.
	FreshKeys bool

	x       *Executor
	ctx     context.Context
	work    sched.Estimate
	params  Params
	warn    func([]string)
	builder request // of the mutations of Check and Write

	uncancelled context.Context // of the requests that are sent

	sorted    *rowSorter // nil: rows are sent as they come
	fills     bool       // see TryFill
	nextBatch int        // how many rows ChangeFirst takes; 0: it has not run

	pending []coordinator.Write
	rows    int // in pending
	bytes   int
	slots   chan struct{} // nil until the first flush
	sending sync.WaitGroup
	failure atomic.Pointer[error] // the first of any request

	changes          *semaphore.Weighted // see Change
	window           changeWindow
	partitions       turnqueue.Queues // see takeTurn
	changed          atomic.Bool      // Change has written something, or may have
	locked           atomic.Bool      // a write was refused because another transaction has locked its table
	written, unknown atomic.Int64
}

// NewRowWriter returns a writer with the consistency levels, timestamp and identity of params. warn receives the
// warnings of guardrails, from any goroutine.
func (x *Executor) NewRowWriter(ctx context.Context, params *Params, warn func([]string)) *RowWriter {
	w := rowWriters.Get().(*RowWriter)
	w.x, w.ctx, w.uncancelled, w.warn = x, ctx, context.WithoutCancel(ctx), warn
	w.params = Params{
		Level: params.Level, Serial: params.Serial, Timestamp: params.Timestamp, Identity: params.Identity, Effects: params.Effects,
	}
	w.builder = request{x: x, ctx: ctx, params: &w.params}
	return w
}

var rowWriters = sync.Pool{New: func() any { return &RowWriter{changes: semaphore.NewWeighted(allChanges)} }}

// Release lets another statement use the writer's memory. It is optional. REQUIRES: Close and all changes have succeeded.
func (w *RowWriter) Release() {
	*w = RowWriter{changes: w.changes}
	rowWriters.Put(w)
}

// Default evaluates an expression of plan.DefaultOf.
func (w *RowWriter) Default(e *plan.Expr) ([]byte, error) {
	r := w.x.newRequest(w.ctx, nil, &w.params)
	defer r.release()
	r.openMemory()
	r.env.Sources, r.env.Now = &w.x.sources, w.x.cluster.Seconds()
	return e.Eval(&r.env)
}

// build appends the mutations of a row.
func (w *RowWriter) build(dst []coordinator.Write, b Bound) ([]coordinator.Write, error) {
	r, write := &w.builder, b.Plan.Body.(*plan.Write)
	defer r.closeMemory()
	r.plan, r.warnings = b.Plan, nil
	err := r.bind(b.Plan, b.Values, b.Unset, nil)
	if err == nil {
		err = checkWriteLevel(write, w.params.Level)
	}
	if err == nil {
		err = r.guardWriteLevel()
	}
	if err == nil {
		dst, err = r.mutations(dst, write, r.timestamp())
	}
	if err != nil {
		return nil, ClientError(r.memoryFirst(err))
	}
	w.warn(r.warnings)
	return dst, nil
}

// Check returns the error with which a row would be refused, and writes nothing.
func (w *RowWriter) Check(b Bound) error {
	var room [1]coordinator.Write
	generated := w.builder.generated
	_, err := w.build(room[:0], b)
	w.builder.stamp, w.builder.generated = 0, generated
	return err
}

// Write adds a row to the next request, and keeps its values. The error may be that of an earlier request.
func (w *RowWriter) Write(b Bound) error {
	w.work.Add(w.ctx, rowCost)
	if w.Ordered {
		w.builder.stamp = 0
	}
	pending, err := w.build(w.pending, b)
	if err != nil {
		return err
	}
	if w.sorted != nil {
		w.pending = pending[:0]
		return cmp.Or(w.err(), context.Cause(w.ctx), w.sort(pending))
	}
	for i := len(w.pending); i < len(pending); i++ {
		w.bytes += pending[i].Mutation.Size()
	}
	w.pending = pending
	if w.rows++; w.rows < requestRows && w.bytes < requestBytes {
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	w.beginSorting(b.Plan.Body.(*plan.Write).Table)
	return nil
}

func (w *RowWriter) err() error {
	if failed := w.failure.Load(); failed != nil {
		return *failed
	}
	return nil
}

// flush starts a request for the pending rows.
func (w *RowWriter) flush() error {
	if w.slots == nil && w.x.buffers() && !w.fills { // a buffer orders writes as they arrive
		w.slots = make(chan struct{}, 1)
	} else if w.slots == nil {
		w.slots = make(chan struct{}, maxRequests)
	}
	next, err := w.takePending()
	if err != nil {
		return err
	}
	w.pending = make([]coordinator.Write, 0, next.rows)
	w.sending.Go(func() {
		defer func() { <-w.slots }()
		w.deliver(next)
	})
	return nil
}

// rowRequest is the rows of one request.
type rowRequest struct {
	writes    []coordinator.Write
	rows      int64
	bytes     int
	generated []txn.Read // see noteGeneratedKey
	sorted    bool       // see rowsorter.go
}

// takePending returns the pending rows once they may be sent. It takes a slot, if the writer has any.
func (w *RowWriter) takePending() (rowRequest, error) {
	next := rowRequest{writes: w.pending, rows: int64(w.rows), bytes: w.bytes}
	w.pending, w.rows, w.bytes = nil, 0, 0
	next.generated, w.builder.generated = w.builder.generated, nil
	if err := w.err(); err != nil || next.rows == 0 {
		return next, err
	}
	if w.slots != nil {
		select {
		case w.slots <- struct{}{}:
		case <-w.ctx.Done():
		}
	}
	if w.ctx.Err() != nil {
		return next, context.Cause(w.ctx)
	}
	if len(next.writes) == 0 {
		return next, nil
	}
	if err := w.checkPlanned(next.writes); err != nil {
		return next, err
	}
	// Rounds give the timestamps, so the later row has to come later.
	if !w.fills && w.x.Catalog().Current(next.writes[0].Table).Transactional() {
		w.sending.Wait()
	}
	return next, w.err()
}

// deliver sends a request, and records its failure.
func (w *RowWriter) deliver(next rowRequest) {
	r := w.x.newRequest(w.uncancelled, nil, &w.params)
	if err := w.send(r, next); err != nil {
		r.closeMemory()
		w.failure.CompareAndSwap(nil, new(w.rowsError(err)))
		return
	}
	activity.ProgressOf(w.ctx).Add(int(next.rows))
	r.release()
}

// checkPlanned stops a statement whose table was altered before it sends more rows. The coordinator would refuse them,
// but a transaction's only at COMMIT.
func (w *RowWriter) checkPlanned(writes []coordinator.Write) error {
	catalog := w.x.Catalog()
	for i := range writes {
		if err := view.CheckPlanned(writes[i].Table, catalog.Current(writes[i].Table), &writes[i].Mutation); err != nil {
			return w.rowsError(err)
		}
	}
	return nil
}

// rowsError is ClientError for a statement that may have written other rows, and so must not be repeated blindly.
func (w *RowWriter) rowsError(err error) error {
	if changed, ok := errors.AsType[*view.SchemaChanged](err); ok {
		w.locked.Store(changed.Locked)
		return wire.Errorf(wire.CodeInvalid, "%v", err).WithState(sqlstate.NotInPrerequisiteState)
	}
	return ClientError(err)
}

func (w *RowWriter) send(r *request, next rowRequest) (err error) {
	defer budget.Recover(&err, "writing rows")
	writes, rows := next.writes, next.rows
	r.openMemory()
	if err := r.retained.Charge(mutationCopies * next.bytes); err != nil {
		return plan.MemoryError(err)
	}
	if w.fills && len(writes) > 0 {
		err = w.x.cluster.(Buffered).Fill(r.ctx, writes)
		w.count(rows, err)
		return err
	}
	if next.sorted {
		return w.insertSorted(r, writes)
	}
	if w.Unique && len(writes) > 0 {
		return w.insertNew(r, writes)
	}
	if r.generated = next.generated; r.generated != nil {
		if err := r.checkGeneratedKeys(); err != nil {
			return err
		}
	}
	if writes, err = txn.MergeWrites(writes); err != nil {
		return err
	}
	if len(writes) > 0 && w.x.Catalog().Current(writes[0].Table).Transactional() {
		return w.sendInRounds(r, writes, rows)
	}
	err = w.whileOverloaded(func() error {
		req := &coordinator.WriteRequest{Level: w.params.Level, Kind: coordinator.WriteUnloggedBatch, Writes: writes}
		if len(writes) == 1 {
			req.Kind = coordinator.WriteSimple
		}
		return r.send(req)
	})
	if errors.As(err, new(*view.SchemaChanged)) && w.x.Catalog().Current(writes[0].Table).Transactional() {
		return w.sendInRounds(r, writes, rows)
	}
	w.count(rows, err)
	return err
}

// whileOverloaded repeats a request while it is refused for overload, and after no other error (invariant 2).
func (w *RowWriter) whileOverloaded(try func() error) error {
	return coordinator.Persist(w.ctx, nil, try)
}

// count records the outcome of a request that had so many rows.
func (w *RowWriter) count(rows int64, err error) {
	var effects Effects
	if effects.Note(err); err == nil {
		w.written.Add(rows)
	} else if effects.Some() {
		w.unknown.Add(rows)
	}
}

// Close sends the pending rows, waits for all requests, and returns the first error among them. No Write may follow.
func (w *RowWriter) Close() error {
	err := w.sendRest()
	if w.fills && err == nil {
		return ClientError(w.x.cluster.(Buffered).EndFill(w.uncancelled))
	}
	return err
}

func (w *RowWriter) sendRest() error {
	last, err := w.takePending()
	if err == nil && last.rows > 0 {
		w.deliver(last)
	}
	w.endSorting(err == nil)
	w.sending.Wait()
	if failed := w.err(); failed != nil {
		return failed
	}
	return err
}

// Abandon is Close for a statement that has failed. It discards the sorted rows, which would only be rolled back.
func (w *RowWriter) Abandon() {
	w.endSorting(false)
	_ = w.sendRest() // Its error is the statement's, or came later.
}

// Written is the number of rows that were acknowledged.
func (w *RowWriter) Written() int64 { return w.written.Load() }

// Report adds to a statement's error how many rows were written, if any were or may have been. REQUIRES: Close returned.
func (w *RowWriter) Report(err *wire.Error) *wire.Error {
	written, unknown := w.written.Load(), w.unknown.Load()
	e := *err
	if written+unknown == 0 && w.locked.Load() && e.State == sqlstate.NotInPrerequisiteState {
		return e.WithState("40001")
	}
	if written+unknown == 0 || w.x.buffers() || w.x.draft != nil { // A rollback discards the rows that a draft has staged.
		return err
	}
	e.RowsWritten = true
	e.Message += fmt.Sprintf("; %d rows were already written and are not rolled back", written)
	if unknown > 0 {
		e.Message += fmt.Sprintf(", and %d more may have been written", unknown)
	}
	// Clients repeat a statement after these errors, because they take it that nothing was written.
	repeated := e.Code == wire.CodeUnavailable || e.Code == wire.CodeOverloaded || e.Code == wire.CodeReadTimeout || e.State == "40001"
	if repeated && w.changed.Load() {
		return &wire.Error{
			Code: wire.CodeWriteTimeout, Message: e.Message, Consistency: uint16(w.params.Level), BlockFor: 1,
			WriteType: string(coordinator.WriteCAS), Detail: dberr.Detail{RowsWritten: true},
		}
	}
	return &e
}

// Undelivered returns the error for a failure to encode or send the result. After a commit, that error says so, and has
// a code that no driver retries. err may be nil.
func (r *Result) Undelivered(err error) error {
	if err == nil || !r.Committed {
		return err
	}
	return &wire.Error{
		Code: wire.CodeInvalid, State: sqlstate.ProgramLimitExceeded, Detail: dberr.Detail{RowsWritten: true},
		Message: "the statement was committed and must not be repeated, but its result cannot be returned: " + err.Error(),
	}
}

// rowCost is the estimated CPU time of building, sending and storing one row of a bulk write.
const rowCost = 2 * time.Microsecond
