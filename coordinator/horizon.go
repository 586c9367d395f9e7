package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// backdated keeps the oldest timestamps that clients write, so that horizons stay below them.
type backdated struct {
	recent atomic.Int64 // what is newer costs a write no more than a look at this; 0: all is kept

	mu     sync.Mutex
	oldest map[row.StorageID]map[vnodes.Range]int64
}

// maxBackdatedTokens of a table are kept apart. Further old writes count for the whole table.
var maxBackdatedTokens = sizes.Vary("coordinator.maxBackdatedTokens", 256, 1)

func (b *backdated) note(id row.StorageID, tokens vnodes.Range, timestamp int64) {
	if recent := b.recent.Load(); recent != 0 && timestamp >= recent {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.oldest == nil {
		b.oldest = map[row.StorageID]map[vnodes.Range]int64{}
	}
	if b.oldest[id] == nil {
		b.oldest[id] = map[vnodes.Range]int64{}
	}
	oldest := b.oldest[id]
	if _, ok := oldest[tokens]; !ok && len(oldest) >= maxBackdatedTokens {
		tokens = row.AllTokens
	}
	if was, ok := oldest[tokens]; !ok || timestamp < was {
		oldest[tokens] = timestamp
	}
}

// Backdated gives for each table, by token, the oldest timestamp that clients wrote since the last call. Until the next one only those below recent count.
func (c *Coordinator) Backdated(recent int64) map[row.StorageID]map[vnodes.Range]int64 {
	b := &c.backdated
	b.mu.Lock()
	defer b.mu.Unlock()
	b.recent.Store(recent)
	oldest := b.oldest
	b.oldest = nil
	return oldest
}

// closedError says that a request has to wait until its table is reopened. Nothing of the attempt was sent.
type closedError struct {
	table  *schema.Table
	tokens vnodes.Range
	oldest int64 // timestamp of the request
}

func (e *closedError) Error() string {
	return fmt.Sprintf("%s has purged its tombstones past the write's timestamp %d", e.table.FullName(), e.oldest)
}

// refusal is what the client hears when the table could not be reopened. Drivers retry an Overloaded error.
func (e *closedError) refusal(why error) error {
	return &Overloaded{What: fmt.Sprintf("%v and could not be reopened for it. Nothing was written; retry when a majority of the metadata voters is up. "+
		"The cause: %v", e, why)}
}

// admitTimestamp returns the row.Mutation.Admitted of a client's write, or a *closedError. tokens is one token, or
// row.AllTokens if only the error matters.
func admitTimestamp(view *view.View, t *schema.Table, tokens vnodes.Range, oldest int64) (uint64, error) {
	h, ok := view.Horizons.Tables[t.Storage]
	if !ok {
		return 0, nil
	}
	if tokens != row.AllTokens {
		h = view.Horizons.At(t.Storage, tokens.End)
	}
	admitted, open := h.Admit(oldest)
	if !open && t.Series != nil {
		return 0, belowHorizon(t, oldest, h)
	}
	if !open {
		return 0, &closedError{t, tokens, oldest}
	}
	return admitted, nil
}

// belowHorizon refuses a write to a series table, which is never reopened: its replicas have dropped the write
// timestamps by which the write would win or lose.
func belowHorizon(t *schema.Table, oldest int64, h row.Horizon) error {
	return &schema.Error{Kind: schema.ErrInvalid, Msg: fmt.Sprintf("Cannot write with the timestamp %d to series table %s, "+
		"which has dropped its write timestamps up to %d (%s). Write without USING TIMESTAMP, or to a new table",
		oldest, t.FullName(), h.Closed, time.UnixMicro(h.Closed).UTC().Format(time.RFC3339))}
}

// admitTarget checks a target against its table's horizon, and marks it if it goes into a reopened past.
func (op *writeOp) admitTarget(target int) error {
	w := &op.r.Writes[target]
	oldest, token := w.Mutation.MinTimestamp(), row.OnlyToken(w.Mutation.Token)
	op.c.backdated.note(w.Table.Storage, token, oldest)
	admitted, err := admitTimestamp(op.view, w.Table, token, oldest)
	if admitted != 0 {
		marked := w.Mutation // earlier attempts may still read the request
		marked.Admitted = admitted
		op.targets[target].marked = &marked
	}
	return err
}

// mutation returns what a target's replicas get.
func (op *writeOp) mutation(target int) *row.Mutation {
	if m := op.targets[target].marked; m != nil {
		return m
	}
	return &op.r.Writes[target].Mutation
}

// reopenings are the requests that wait for a table to be reopened. They share one proposal, and those
// whose tokens it leaves closed then make the next.
type reopenings struct {
	mu      sync.Mutex
	waiting map[row.StorageID][]func(error)
}

// reopenFor reports whether err is a *closedError. If so it has the table reopened, and calls done once: with nil when this node has applied
// that, or with the client's error, by the deadline at the latest. The caller then checks its write again. An
// *unannouncedError is resolved in the same way.
func (c *Coordinator) reopenFor(err error, until time.Time, done func(error)) bool {
	if unannounced, ok := err.(*unannouncedError); ok {
		c.announce(unannounced, until, done)
		return true
	}
	closed, ok := err.(*closedError)
	if !ok {
		return false
	}
	if c.Reopen == nil {
		done(closed.refusal(errors.New("this node cannot reopen tables for writes with old timestamps")))
		return true
	}
	var answered atomic.Bool
	answer := func(err error) {
		if err != nil {
			err = closed.refusal(err)
		}
		if answered.CompareAndSwap(false, true) {
			done(err)
		}
	}
	timer := time.AfterFunc(time.Until(until), func() { answer(errors.New("the metadata change timed out")) })
	c.awaitReopening(closed.table.Storage, closed.tokens, func(err error) {
		if timer.Stop() {
			answer(err)
		}
	})
	return true
}

// awaitReopening joins the table's proposal that is under way, or begins one.
func (c *Coordinator) awaitReopening(id row.StorageID, tokens vnodes.Range, done func(error)) {
	r := &c.reopenings
	r.mu.Lock()
	if r.waiting == nil {
		r.waiting = map[row.StorageID][]func(error){}
	}
	r.waiting[id] = append(r.waiting[id], done)
	first := len(r.waiting[id]) == 1
	r.mu.Unlock()
	if !first {
		return
	}
	c.Reopen(id, tokens, func(err error) {
		r.mu.Lock()
		waiting := r.waiting[id]
		delete(r.waiting, id)
		r.mu.Unlock()
		for _, done := range waiting {
			done(err)
		}
	})
}

// restartReopened reports whether an attempt that could not be planned waits for a reopening. If so, it begins again after that.
func (op *writeOp) restartReopened(err error, before *writeOp, done func(error)) bool {
	return op.c.reopenFor(err, op.until, func(err error) {
		if err == nil {
			op.c.startWrite(op.ctx, op.r, op.begun, op.until, before, done)
			return
		}
		if before != nil {
			before.hintAll()
		}
		if before != nil || op.r.led != nil { // a replica may have the write
			err = &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
		}
		op.answerClient(done, err)
	})
}

// retryReopened calls retry once the table is reopened if err asks for that, and done with the error otherwise.
func (c *Coordinator) retryReopened(err error, until time.Time, retry func(), done func(error)) {
	waits := c.reopenFor(err, until, func(err error) {
		if err != nil {
			done(err)
			return
		}
		retry()
	})
	if !waits {
		done(err)
	}
}

// openNow returns a *closedError if a table is closed to the timestamps of this node's clock, as it is after the clocks were set back.
// Counters and lightweight transactions get such timestamps.
func (c *Coordinator) openNow(view *view.View, t *schema.Table) error {
	if _, ok := view.Horizons.Tables[t.Storage]; !ok {
		return nil
	}
	_, err := admitTimestamp(view, t, row.AllTokens, c.Clock.Stamp())
	return err
}

// AwaitOpen reopens a table if ballots and timestamps from this node's clock would be at or below its horizon.
func (c *Coordinator) AwaitOpen(ctx context.Context, t *schema.Table) error {
	until, _ := ctx.Deadline()
	return c.awaitAdmitted(until, func() error { return c.openNow(c.Cluster.View(), t) })
}

// awaitAdmitted reopens a table for as long as check returns a *closedError.
func (c *Coordinator) awaitAdmitted(until time.Time, check func() error) error {
	for err := check(); err != nil; err = check() {
		reopened := make(chan error, 1)
		if c.reopenFor(err, until, func(err error) { reopened <- err }) {
			err = <-reopened
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// AdmitPast lets a round write cells with a client's own timestamp: it reopens the table if its tombstones were purged
// past that. With wait false it never blocks, and fails instead.
func (c *Coordinator) AdmitPast(t *schema.Table, token vnodes.Token, oldest int64, wait bool) error {
	c.backdated.note(t.Storage, row.OnlyToken(token), oldest)
	check := func() error {
		_, err := admitTimestamp(c.Cluster.View(), t, row.OnlyToken(token), oldest)
		return err
	}
	if wait {
		return c.awaitAdmitted(time.Now().Add(c.timeouts.Load().Write), check)
	}
	if err := check(); err != nil {
		return &Overloaded{What: err.Error() + "; nothing was written"}
	}
	return nil
}
