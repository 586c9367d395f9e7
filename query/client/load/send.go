package load

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// job is rows on their way, in one request at a time. When the server refuses a request of several rows, the next one has
// half as many, so that only the row at fault is rejected. After a success it has twice as many again.
type job struct {
	rows     []*row // that are not settled
	size     int64  // bytes of all its rows
	step     int    // how many rows the next request has at most
	attempts int
	repeated bool // an attempt has failed that may have written rows
	freed    bool
	due      time.Time
	host     *host
	request  wire.Execute
	batch    wire.Batch
}

// part is the rows that the job sends now.
func (j *job) part() []*row { return j.rows[:min(j.step, len(j.rows))] }

// result of a job's request; a nil err is an acknowledgement.
type result struct {
	job *job
	err error
}

// sender sends jobs, retries what may pass, and rejects what may not. Its one goroutine, settle, owns all decisions about results. Jobs in
// flight are bounded by slots and bytes, and each holds its slot until all its rows are settled.
//
// Invariant: a job in a slot has exactly one of: a request at a node, a result in results, a place in waiting. So results never fills.
type sender struct {
	o       *Options
	stmt    *statement
	hosts   *hosts
	rejects *rejects
	fail    func(error) // ends the load
	slots   chan struct{}
	bytes   atomic.Int64  // of the rows in slots
	freed   chan struct{} // a slot was freed; the reader waits for it when bytes is over its bound
	results chan result   // has room for every slot, so callbacks never wait
	done    chan struct{}
	owned   sync.WaitGroup
	waiting jobHeap // settle's

	postpones      bool      // refused rows get further attempts: see postpone.go
	postponed      []refusal // settle's, unless all slots are free
	postponedBytes int64

	rows, requests, retries atomic.Int64
}

func newSender(o *Options, stmt *statement, h *hosts, r *rejects, fail func(error)) *sender {
	return &sender{o: o, stmt: stmt, hosts: h, rejects: r, fail: fail, slots: make(chan struct{}, o.InFlight),
		freed: make(chan struct{}, 1), results: make(chan result, o.InFlight), done: make(chan struct{})}
}

// start begins settling results; ctx ends retries.
func (s *sender) start(ctx context.Context) { s.owned.Go(func() { s.settle(ctx) }) }

// submit sends a job as soon as there is a slot, and room for its bytes. When ctx ends first, its rows are rejected.
func (s *sender) submit(ctx context.Context, rows []*row) {
	j := &job{rows: rows, step: len(rows)}
	for _, w := range rows {
		j.size += int64(w.memory())
	}
	for ctx.Err() == nil && s.bytes.Load() > 0 && s.bytes.Load()+j.size > int64(s.o.Bytes) {
		select {
		case <-s.freed:
		case <-ctx.Done():
		}
	}
	if err := s.o.account.Charge(j.size); err != nil {
		s.fail(err)
		s.rejectAll(rows, err)
		return
	}
	if ctx.Err() == nil {
		select {
		case s.slots <- struct{}{}:
			s.bytes.Add(j.size)
			s.send(j)
			return
		case <-ctx.Done():
		}
	}
	s.o.account.Release(j.size)
	s.rejectAll(rows, context.Cause(ctx))
}

// free ends a job.
func (s *sender) free(j *job) {
	if j.freed {
		return
	}
	j.freed = true
	s.o.account.Release(j.size)
	s.bytes.Add(-j.size)
	<-s.slots
	select {
	case s.freed <- struct{}{}:
	default: // the reader has been told already
	}
}

// await waits until every job is settled.
func (s *sender) await() {
	for range cap(s.slots) {
		s.slots <- struct{}{}
	}
	for range cap(s.slots) {
		<-s.slots
	}
}

// drain waits until every job is settled, and ends settle.
func (s *sender) drain() {
	s.await()
	close(s.done)
	s.owned.Wait()
}

// send sends what the job sends now; the answer, or what prevented it, goes to settle.
func (s *sender) send(j *job) {
	defer func() {
		if p := recover(); p != nil {
			s.results <- result{j, budget.Panicked(nil, p, "sending rows")}
		}
	}()
	if s.hosts.retyped.Load() {
		s.fail(errRetyped)
		s.results <- result{j, errRetyped}
		return
	}
	one, on := s.hosts.pick()
	if one == nil {
		s.results <- result{j, errNoHost}
		return
	}
	j.host = one
	one.inFlight.Add(1)
	err := on.conn.Send(s.requestOf(j, on), func(r wire.Response, err error) {
		one.inFlight.Add(-1)
		if err == nil {
			err = s.stmt.outcome(j, &r)
		}
		s.results <- result{j, err}
	})
	if err != nil {
		one.inFlight.Add(-1)
		s.results <- result{j, err}
	}
	s.requests.Add(1)
}

// requestOf builds an EXECUTE for one row and an unlogged BATCH for several.
func (s *sender) requestOf(j *job, on *prepared) wire.Request {
	part, n, params := j.part(), s.stmt.markers(), wire.Params{Consistency: s.o.Consistency}
	if len(part) == 1 {
		params.Values, params.Unset, params.SkipMetadata = part[0].values[:n], part[0].unset[:n], !s.stmt.conditional
		j.request = wire.Execute{ID: on.id, ResultID: on.rid, Params: params}
		return &j.request
	}
	j.batch = wire.Batch{Kind: wire.BatchUnlogged, Statements: slices.Grow(j.batch.Statements[:0], len(part)), Params: params}
	for _, w := range part {
		j.batch.Statements = append(j.batch.Statements, wire.BatchStatement{ID: on.id, Values: w.values[:n], Unset: w.unset[:n]})
	}
	return &j.batch
}

// settle decides about results until drain ends it.
func (s *sender) settle(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	stopped := ctx.Done()
	for {
		if len(s.waiting) > 0 {
			timer.Reset(time.Until(s.waiting[0].due))
		}
		select {
		case r := <-s.results:
			s.decide(ctx, r)
		case <-timer.C:
			s.sendDue()
		case <-stopped:
			stopped = nil
			s.abandon(ctx)
		case <-s.done:
			return
		}
	}
}

func (s *sender) sendDue() {
	for now := time.Now(); len(s.waiting) > 0 && !s.waiting[0].due.After(now); {
		s.send(heap.Pop(&s.waiting).(*job))
	}
}

// abandon rejects what waits for its next attempt.
func (s *sender) abandon(ctx context.Context) {
	for _, j := range s.waiting {
		s.giveUp(j, context.Cause(ctx))
	}
	s.waiting = nil
}

// decide settles, splits or retries a job by its result.
func (s *sender) decide(ctx context.Context, r result) {
	j := r.job
	defer s.failOnPanic(j)
	switch {
	case r.err == nil:
		s.rows.Add(int64(len(j.part())))
		s.advance(j, 2*len(j.part()))
	case fatal(r.err): // The first failure is the load's error, and the job's rejects may exceed MaxRejects.
		s.fail(fmt.Errorf("%w: %w", ErrStopped, r.err))
		s.giveUp(j, r.err)
	case !session.Passing(r.err) && len(j.part()) > 1:
		j.step, j.attempts = len(j.part())/2, 0
		s.send(j)
	case !session.Passing(r.err):
		if !s.postpone(j.part()[0], r.err) {
			s.rejectAll(j.part(), r.err)
		}
		s.advance(j, 1)
	case ctx.Err() != nil:
		s.giveUp(j, r.err)
	case j.attempts+1 >= s.o.Attempts:
		s.fail(fmt.Errorf("%w: row %d (line %d) was not acknowledged in %d attempts: %w", ErrStopped, j.part()[0].number, j.part()[0].line,
			s.o.Attempts, r.err))
		s.giveUp(j, r.err)
	default:
		s.later(j, r.err)
	}
}

// failOnPanic, when deferred, turns a panic into the end of the load. It frees the job, if any, so that drain returns.
func (s *sender) failOnPanic(j *job) {
	if p := recover(); p != nil {
		s.fail(budget.Panicked(nil, p, "writing rows"))
		if j != nil {
			s.free(j)
		}
	}
}

// advance sends up to so many of the rows after a settled part, or frees the job's slot.
func (s *sender) advance(j *job, step int) {
	if j.rows = j.rows[len(j.part()):]; len(j.rows) > 0 {
		j.step, j.attempts = step, 0
		s.send(j)
		return
	}
	s.free(j)
}

// giveUp rejects what the job has not settled and frees its slot.
func (s *sender) giveUp(j *job, why error) {
	defer s.failOnPanic(j)
	s.rejectAll(j.rows, why)
	s.free(j)
}

// later puts a job off for its next attempt: doubling, with a random part so that jobs do not come back all at once.
func (s *sender) later(j *job, why error) {
	if e := (*wire.Error)(nil); errors.As(why, &e) && e.Code == wire.CodeUnprepared {
		j.host.reprepare()
	}
	backoff := backoffAfter(j.attempts)
	j.attempts, j.repeated = j.attempts+1, true
	j.due = time.Now().Add(backoff/2 + rand.N(backoff/2+1))
	s.retries.Add(1)
	heap.Push(&s.waiting, j)
}

func backoffAfter(attempts int) time.Duration {
	return min(firstBackoff<<min(attempts, 20), lastBackoff)
}

func (s *sender) rejectAll(rows []*row, why error) {
	for _, w := range rows {
		reason := why.Error()
		if lines := strings.Count(w.raw, "\n"); lines > 0 && errors.Is(why, wire.ErrTooLarge) {
			reason += fmt.Sprintf("; the row has %d lines, so check for a stray quote", lines+1)
		}
		if err := s.rejects.add(w.reject("", "", reason)); err != nil {
			s.fail(err)
		}
	}
}

// fatal errors would meet every row.
func fatal(err error) bool {
	var e *wire.Error
	return errors.Is(err, budget.ErrPanic) || errors.As(err, &e) && (e.Code == wire.CodeUnauthorized || e.Code == wire.CodeCredentials)
}

// jobHeap orders jobs by when they are due.
type jobHeap []*job

func (h jobHeap) Len() int           { return len(h) }
func (h jobHeap) Less(i, j int) bool { return h[i].due.Before(h[j].due) }
func (h jobHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push appends a job; for container/heap.
func (h *jobHeap) Push(x any) { *h = append(*h, x.(*job)) }

// Pop removes the last job; for container/heap.
func (h *jobHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
