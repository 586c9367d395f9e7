package exec

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Bounds of what is started and not ended; beyond them Start declines, and the statement waits for a worker. They are well below what the replica's
// own queues take, so that a burst waits in the door instead of being refused there.
var (
	maxStartedWrites = sizes.Vary[int64]("exec.maxStartedWrites", 4096, 1)
	maxStartedReads  = sizes.Vary[int64]("exec.maxStartedReads", 512, 1)
	// maxStartedSlices of the reads may be of slices. Any of those may turn out large, and it is not shed as on a worker.
	maxStartedSlices = sizes.Vary[int64]("exec.maxStartedSlices", 64, 1)
	// maxStartedBytes bounds the values of a write that is started, which is one of one partition: together such writes stay below half of the replica's queue.
	maxStartedBytes = sizes.Vary("exec.maxStartedBytes", 16<<10, 64)
	// maxStartedMemory bounds what such a write is charged: literals and functions add to its values.
	maxStartedMemory = 2 * mutationCopies * maxStartedBytes
)

// Panicked is the error of a started statement whose end panicked: no goroutine of the caller's was there to recover.
type Panicked struct {
	Value any
	Stack []byte
}

// Error says what it panicked with.
func (p *Panicked) Error() string { return fmt.Sprintf("internal error: %v", p.Value) }

// starts counts what is started and not ended.
type starts struct{ reads, slices, writes atomic.Int64 }

// Start begins a plain write, or a read of one row or a small slice, without a goroutine that waits for it. done is called once, with what Run would have given, from whichever
// goroutine brought the last answer; params are Start's until then, and the result is Start's again when done returns. False: not this plan, or not now, or it is refused: ask Run, done is not called.
func (x *Executor) Start(ctx context.Context, p *plan.Plan, params *Params, done func(*Result, error)) bool {
	if params.Trace || x.guards.Load().requests || !MayStart(p) {
		return false
	}
	if w, ok := p.Body.(*plan.Write); ok {
		return x.startWrite(ctx, p, w, params, done)
	}
	return fault.AsyncRead.Take() && x.startRead(ctx, p, p.Body.(*plan.Select), params, done)
}

// MayStart is false for the plans that Start declines, whatever their parameters.
func MayStart(p *plan.Plan) bool {
	if p.AppendWarnings(nil, plan.WarnAlone) != nil || p.Calls || p.Masked != nil ||
		p.FloatKeys != nil { // findExactFloats may wait for a read
		return false
	}
	switch body := p.Body.(type) {
	case *plan.Write:
		return body.Plain()
	case *plan.Select:
		return body.OneRow() || readsLittle(body) && Brief(p)
	}
	return false
}

// readsLittle reports whether a statement reads a slice of one partition, has run before, and never got a large page.
// Large pages belong on workers, which have reused memory for them and take turns.
func readsLittle(sel *plan.Select) bool {
	if sel.LargestPage == nil {
		return false
	}
	largest := sel.LargestPage.Load()
	return largest > 0 && largest <= int64(maxKeptRows)
}

// void is the result of every write.
var void = &Result{Kind: ResultVoid}

func (x *Executor) startWrite(ctx context.Context, p *plan.Plan, w *plan.Write, params *Params, done func(*Result, error)) bool {
	if params.ValueBytes() > maxStartedBytes || x.started.writes.Load() >= maxStartedWrites || checkWriteLevel(w, params.Level) != nil {
		return false
	}
	if clock, ok := x.node.(uncheckedClock); ok && clock.ClockUnchecked() {
		return false // the write may wait for a comparison of the clocks, and the caller must not
	}
	s := newStartedWrite()
	s.x, s.ctx, s.plan, s.params, s.done = x, ctx, p, params, done // the rest of the request is zero
	s.rows, s.env.Room = s.row[:0], s.room
	if !s.open(w) {
		s.release()
		return false
	}
	if len(s.req.Writes) == 0 { // only unset values: nothing to write
		s.release()
		params.Tally.Record(activity.Outcome{})
		done(void, nil)
		return true
	}
	x.started.writes.Add(1)
	s.begun = metrics.Now()
	x.cluster.Write(ctx, &s.req, s.onEnd)
	return true
}

// startedWrite is a write under way. It is used again once the coordinator has no use for its mutation any more.
type startedWrite struct {
	request
	req  coordinator.WriteRequest
	one  [1]coordinator.Write // room of req.Writes
	row  [1]row.Entry         // room of its rows
	room []byte               // of their bytes
	done func(*Result, error)

	begun   metrics.Instant
	onEnd   func(error) // end, made once
	onSpent func()      // release, made once
}

var startedWrites sync.Pool

// Sizes of the room of a startedWrite's bytes: what it begins with, and what it keeps at most.
var (
	firstRoom   = sizes.Vary("exec.firstRoom", 512, 16)
	maxKeptRoom = 8 * firstRoom
)

func newStartedWrite() *startedWrite {
	if s, ok := startedWrites.Get().(*startedWrite); ok {
		return s
	}
	s := &startedWrite{room: make([]byte, 0, firstRoom)}
	s.onEnd, s.onSpent = s.end, s.release
	return s
}

// open works out what to write. False: the statement is refused, or has a warning, which only Run returns.
func (s *startedWrite) open(w *plan.Write) bool {
	defer s.closeMemory()
	if s.bind(s.plan, s.params.Values, s.params.Unset, s.params.Names) != nil {
		return false
	}
	s.req = coordinator.WriteRequest{Level: s.params.Level, Kind: kindOf(w), Spent: s.onSpent}
	var err error
	s.req.Writes, err = s.mutations(s.one[:0], w, s.timestamp())
	s.room = s.env.Room
	return err == nil && len(s.warnings) == 0 && s.retained.Used() <= maxStartedMemory
}

func (s *startedWrite) release() {
	room := buffers.Reuse(s.room)
	if cap(room) > maxKeptRoom {
		room = make([]byte, 0, firstRoom)
	}
	// Cleared in place: a literal with fields would be built on the stack and copied.
	onEnd, onSpent := s.onEnd, s.onSpent
	*s = startedWrite{}
	s.room, s.onEnd, s.onSpent = room, onEnd, onSpent
	startedWrites.Put(s)
}

func (s *startedWrite) end(err error) {
	s.x.started.writes.Add(-1)
	s.params.Tally.Record(activity.Outcome{Took: s.begun.Elapsed(), Failed: err != nil})
	if err != nil {
		s.done(nil, ClientError(withRetryAdvice(&s.req, err)))
		return
	}
	s.done(void, nil)
}

// startedRead is a read of one partition under way: a walk whose pages come by callbacks. Only one goroutine at a time has it. It is used again.
type startedRead struct {
	request
	walk   walk
	read   coordinator.ReadRequest // of the next page
	page   []byte                  // room of a page that is at hand, or nil
	res    Result
	done   func(*Result, error)
	onPage func([]byte, error) // receive, made once

	counted bool            // in starts, which a read that is answered from memory never enters
	begun   metrics.Instant // 0 for a row that is at hand: see activity.FromMemory
}

var startedReads sync.Pool

func newStartedRead() *startedRead {
	if s, ok := startedReads.Get().(*startedRead); ok {
		return s
	}
	s := new(startedRead)
	s.onPage = s.receive
	return s
}

// maxKeptRows is the largest room of rows, and of a page, that a startedRead keeps, in bytes.
var maxKeptRows = sizes.Vary("exec.maxKeptRows", 32<<10, 128)

func (s *startedRead) release() {
	s.closeMemory()
	rows, page := s.walk.output.rows, s.page
	if cap(rows) > maxKeptRows { // a large buffer is shared with the workers, and not kept for one small read after another
		(&Result{Rows: rows, home: &s.x.results, lent: s.walk.lent}).Release()
		rows = nil
	}
	if cap(page) > maxKeptRows {
		page = nil
	}
	onPage := s.onPage
	*s = startedRead{}
	s.onPage, s.page, s.walk.rows = onPage, buffers.Reuse(page), buffers.Reuse(rows)
	startedReads.Put(s)
}

func (x *Executor) startRead(ctx context.Context, p *plan.Plan, sel *plan.Select, params *Params, done func(*Result, error)) bool {
	if x.started.reads.Load() >= maxStartedReads || sel.AsOf.Versions() || checkReadLevel(params.Level) != nil || ctx.Err() != nil {
		return false
	}
	if x.started.slices.Load() >= maxStartedSlices && !sel.OneRow() {
		return false
	}
	s := newStartedRead()
	s.x, s.ctx, s.plan, s.params, s.done = x, ctx, p, params, done // the rest of the request is zero
	if !s.open(sel) {
		s.release()
		return false
	}
	if !sel.OneRow() {
		s.begun = metrics.Now()
	}
	if page, ok := s.atHand(); ok {
		s.take(page, nil)
		return true
	}
	s.fetch()
	return true
}

func (s *startedRead) count(n int64) {
	if s.x.started.reads.Add(n); !s.walk.sel.OneRow() {
		s.x.started.slices.Add(n)
	}
}

// atHand gives the first page where the cluster needs no time for it.
func (s *startedRead) atHand() (page []byte, ok bool) {
	if s.x.now == nil {
		return nil, false
	}
	s.walk.shape(&s.read.Spec)
	if page, ok = s.x.now.ReadNow(&s.read, s.page); ok {
		s.page = page
		s.walk.reads++
	}
	return page, ok
}

// open works out what to read. False: the statement is refused, or names no partition.
func (s *startedRead) open(sel *plan.Select) bool {
	if s.bind(s.plan, s.params.Values, s.params.Unset, s.params.Names) != nil {
		return false
	}
	sel, err := s.inThePast(sel)
	if err != nil || s.walk.open(&s.request, sel) != nil {
		return false
	}
	spec := &s.read.Spec
	one, ok := s.walk.onePartition(spec)
	spec.Token, spec.Key = one.Token, one.Key
	s.read.Level, s.read.Table = s.params.Level, s.walk.sel.Table
	s.read.LiveOnly, s.read.Reduction, s.read.Elements = s.walk.liveOnly(), s.walk.reduction, s.walk.elements
	s.read.Equal = s.walk.equal
	return ok
}

// fetch asks for the next page.
func (s *startedRead) fetch() {
	if !s.counted {
		s.counted = true
		s.count(1)
	}
	if s.begun == 0 {
		s.begun = metrics.Now()
	}
	s.walk.shape(&s.read.Spec)
	s.walk.reads++
	r := s.read // a copy is the coordinator's, which may send repairs for it after it has answered
	s.x.cluster.Read(s.ctx, &r, s.onPage)
}

// receive is called by the goroutine that brought a page, which has other requests to serve.
func (s *startedRead) receive(page []byte, err error) {
	if s.walk.mayWait = len(page) > maxKeptRows && !s.walk.sel.OneRow(); s.walk.mayWait {
		go s.take(page, err)
		return
	}
	s.take(page, err)
}

// take takes a page. Most often it is the only one.
func (s *startedRead) take(page []byte, err error) {
	res, err := s.result(page, err)
	if res == nil && err == nil {
		s.fetch()
		return
	}
	if s.counted {
		s.count(-1)
	}
	s.record(res)
	s.done(res, err)
	s.release()
}

// record counts the read in the statistics. res is nil if the read has failed.
func (s *startedRead) record(res *Result) {
	o := activity.Outcome{Took: activity.FromMemory, LaterPage: len(s.params.PageState) > 0, Failed: res == nil}
	if s.begun != 0 {
		o.Took = s.begun.Elapsed()
	}
	if res != nil {
		o.Rows = res.RowCount
	}
	s.params.Tally.Record(o)
}

// result is what a page ends the statement with; neither result nor error: another page is needed. A panic is this statement's error, not the node's end.
func (s *startedRead) result(page []byte, err error) (res *Result, failed error) {
	defer func() {
		if p := recover(); p != nil {
			res, failed = nil, &Panicked{Value: p, Stack: debug.Stack()}
		}
	}()
	if err != nil {
		return nil, ClientError(err)
	}
	s.walk.lends = len(page) > maxKeptRows
	ended, stopped, err := s.walk.take(page)
	if err == nil && ended && !stopped {
		err = s.walk.end(nil)
	}
	if err != nil {
		return nil, ClientError(err)
	}
	if !ended {
		return nil, s.ended()
	}
	s.walk.warnOfTombstones()
	s.walk.result(&s.res)
	s.res.Warnings = append(s.warnings, s.res.Warnings...)
	return &s.res, nil
}

// ended is the error of a statement that needs another page though its client is gone.
func (s *startedRead) ended() error {
	return ClientError(s.ctx.Err())
}
