package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// job is rows on their way, in one request at a time.
type job struct {
	part     []*row // of the current request
	host     *host  // that has got it
	sent     bool   // its answer has not been taken yet
	answer   chan error
	repeated bool // an earlier attempt or run may have written the rows
	request  wire.Execute
	batch    wire.Batch
}

// sender sends jobs, retries what may pass, and rejects what may not. Jobs in flight are bounded by slots and bytes.
// Each has a goroutine, and holds its slot until all its rows are acknowledged or rejected, or the load stops.
type sender struct {
	o      *Options
	stmt   *statement
	hosts  *hosts
	refuse func(*row, error) // rejects a row
	fail   func(error)       // ends the load
	slots  chan struct{}
	bytes  atomic.Int64  // of the rows in slots
	freed  chan struct{} // a slot was freed; the reader waits for it when bytes is over its bound
	jobs   sync.WaitGroup

	postpones      bool // refused rows get further attempts: see postpone.go
	postponing     sync.Mutex
	postponed      []refusal // guarded by postponing while a job runs
	postponedBytes int64

	rows, resumed, requests, retries atomic.Int64
	sorting                          atomic.Int64 // rows that wait in bulk
}

// submit sends a job as soon as there is a slot, and room for its bytes. It drops the rows if ctx ends first.
func (s *sender) submit(ctx context.Context, rows []*row) {
	var size int64
	for _, w := range rows {
		size += int64(w.memory())
	}
	for ctx.Err() == nil && s.bytes.Load() > 0 && s.bytes.Load()+size > int64(s.o.Bytes) {
		select {
		case <-s.freed:
		case <-ctx.Done():
		}
	}
	if err := s.o.account.Charge(size); err != nil {
		s.fail(err)
		return
	}
	if ctx.Err() == nil {
		select {
		case s.slots <- struct{}{}:
			s.bytes.Add(size)
			j := &job{answer: make(chan error, 1), repeated: s.o.Resume}
			s.send(j, rows) // here, so that first attempts leave in the order of the rows
			s.jobs.Go(func() {
				defer s.free(size)
				s.settle(ctx, j)
			})
			return
		case <-ctx.Done():
		}
	}
	s.o.account.Release(size)
}

// free ends a job of so many bytes.
func (s *sender) free(size int64) {
	s.o.account.Release(size)
	s.bytes.Add(-size)
	<-s.slots
	select {
	case s.freed <- struct{}{}:
	default: // the reader has been told already
	}
}

// send sends rows in one request. The answer, or what prevented it, goes to j.answer.
func (s *sender) send(j *job, rows []*row) {
	j.part, j.sent = rows, true
	if err := s.dispatch(j); err != nil {
		j.answer <- err
	}
}

func (s *sender) dispatch(j *job) (err error) {
	defer budget.Recover(&err, "sending rows")
	if s.hosts.retyped.Load() {
		s.fail(errRetyped)
		return errRetyped
	}
	one, on := s.hosts.pick()
	if one == nil {
		return errNoHost
	}
	j.host = one
	one.inFlight.Add(1)
	s.requests.Add(1)
	err = on.conn.Send(s.requestOf(j, on), func(r wire.Response, err error) {
		one.inFlight.Add(-1)
		if err == nil {
			err = s.stmt.outcome(j, &r)
		}
		j.answer <- err
	})
	if err != nil {
		one.inFlight.Add(-1)
	}
	return err
}

// requestOf builds an EXECUTE for one row and an unlogged BATCH for several.
func (s *sender) requestOf(j *job, on *prepared) wire.Request {
	part, n, params := j.part, s.stmt.markers(), wire.Params{Consistency: s.o.Consistency}
	if len(part) == 1 {
		params.Values, params.Unset, params.SkipMetadata = part[0].values[:n], part[0].unset[:n], s.stmt.exists == nil
		j.request = wire.Execute{ID: on.id, ResultID: on.rid, Params: params}
		return &j.request
	}
	j.batch = wire.Batch{Kind: wire.BatchUnlogged, Statements: slices.Grow(j.batch.Statements[:0], len(part)), Params: params}
	for _, w := range part {
		j.batch.Statements = append(j.batch.Statements, wire.BatchStatement{ID: on.id, Values: w.values[:n], Unset: w.unset[:n]})
	}
	return &j.batch
}

// settle follows a job from its first request until all its rows are acknowledged or rejected.
func (s *sender) settle(ctx context.Context, j *job) {
	defer s.failOnPanic()
	_, err := session.Batches[*row]{
		Write:   func(rows []*row) error { return s.write(ctx, j, rows) },
		Refused: func(err error) bool { return !fatal(err) && !session.Passing(err) },
		Reject: func(w *row, why error) {
			if !s.postpone(w, why) {
				s.refuse(w, why)
			}
		},
	}.Send(j.part)
	if err != nil { // The first failure is the load's error.
		s.fail(fmt.Errorf("%w: %w", ErrStopped, err))
	}
}

// write repeats a request while its failure may pass. The pauses have a random part, so that jobs do not come back all
// at once.
func (s *sender) write(ctx context.Context, j *job, rows []*row) error {
	for attempt := 0; ; attempt++ {
		if !j.sent {
			s.send(j, rows)
		}
		err := <-j.answer
		j.sent = false
		switch {
		case err == nil:
			s.rows.Add(int64(len(rows)))
			return nil
		case fatal(err), !session.Passing(err), ctx.Err() != nil:
			return err
		case attempt+1 >= s.o.Attempts:
			return fmt.Errorf("row %d (line %d) was not acknowledged in %d attempts: %w", rows[0].number, rows[0].line, s.o.Attempts, err)
		}
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeUnprepared {
			j.host.reprepare()
		}
		j.repeated = true
		s.retries.Add(1)
		backoff := backoffAfter(attempt)
		if clock.Sleep(ctx, backoff/2+rand.N(backoff/2+1)) != nil {
			return err
		}
	}
}

// failOnPanic, when deferred, turns a panic into the end of the load.
func (s *sender) failOnPanic() {
	if p := recover(); p != nil {
		s.fail(budget.Panicked(nil, p, "writing rows"))
	}
}

func backoffAfter(attempts int) time.Duration {
	return min(firstBackoff<<min(attempts, 20), lastBackoff)
}

// fatal errors would meet every row.
func fatal(err error) bool {
	var e *wire.Error
	return errors.Is(err, budget.ErrPanic) || errors.As(err, &e) && (e.Code == wire.CodeUnauthorized || e.Code == wire.CodeCredentials)
}
