package distributed

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Limits of the queries that one node was asked.
const (
	MaxQueries = 128             // beyond it the one that has waited longest for its client is ended
	MaxIdle    = 5 * time.Minute // between two pages
	pageBytes  = 1 << 20         // a page that reaches it ends early
)

type cursorID [16]byte

// pageState names the node that keeps a result, for drivers ask any for the next page. Its bytes, big-endian:
//
//	| 'S' | version u8 = 1 | host id 16 | cursor 16, random | page u32 |
type pageState struct {
	Head   [2]byte
	Node   vnodes.HostID
	Cursor cursorID
	Page   uint32
}

var (
	stateHead = [2]byte{'S', 1}
	errGone   = wire.Errorf(wire.CodeInvalid, "The paging state has expired: the pages of a result must be fetched once, "+
		"in order, at most %v apart; run the query again", MaxIdle)
	errState = wire.Errorf(wire.CodeProtocol, "Invalid value for the paging state: it belongs to another statement")
)

// cursor is a query on a goroutine of its own, which stands still between pages.
type cursor struct {
	*query
	id     cursorID
	ctx    context.Context
	cancel context.CancelCauseFunc
	wishes chan wish
	memory *budget.Account // of the query, on this node
	idle   atomic.Int64    // since when it waits for its client, in ns; 0: it works

	finished atomic.Bool   // the last page is ready
	ended    chan struct{} // closed when the goroutine has ended
	failure  error         // with which it has
}

// wish is for a page.
type wish struct {
	page   uint32
	rows   int
	answer chan *exec.Result // nil is sent where the page isn't there
}

func (r *Runner) open(q *query) (*cursor, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.life.Err() != nil {
		return nil, errClosed
	}
	running := len(r.mu.cursors)
	if r.Waiting != nil { // or they would keep out the session that they wait for
		running -= int(r.Waiting())
	}
	if running >= MaxQueries && !r.evict() {
		return nil, wire.Errorf(wire.CodeOverloaded, "this node is already running its limit of %d SQL queries; "+
			"try again later", MaxQueries)
	}
	if r.Pool.Used() > r.Pool.Total-r.Pool.Total/4 {
		r.evict()
	}
	c := &cursor{query: q, wishes: make(chan wish), ended: make(chan struct{}), memory: r.Pool.Memory.Open()}
	_, _ = rand.Read(c.id[:]) // it never fails
	c.ctx, c.cancel = context.WithCancelCause(budget.With(r.life, c.memory))
	r.mu.cursors[c.id] = c
	r.running.Go(func() {
		err := r.guard(c.serve)
		c.memory.Close()
		c.releaseSnapshot()
		r.mu.Lock()
		delete(r.mu.cursors, c.id)
		r.mu.Unlock()
		if err == nil {
			err = errGone
		}
		c.cancel(err)
		c.failure = err
		close(c.ended)
	})
	return c, nil
}

// evict ends the cursor that has been idle longest; false: all work. REQUIRES: mu is held.
func (r *Runner) evict() bool {
	var oldest *cursor
	var first int64
	for _, c := range r.mu.cursors {
		if since := c.idle.Load(); since != 0 && (oldest == nil || since < first) {
			oldest, first = c, since
		}
	}
	if oldest != nil {
		oldest.cancel(errGone)
		delete(r.mu.cursors, oldest.id)
	}
	return oldest != nil
}

func (c *cursor) serve() {
	w, page := c.await(0, nil), &exec.Result{}
	c.chargeStatement()
	rows := budget.NewMeter(c.ctx, nil) // twice the largest page: it is copied when it grows
	c.run(c.ctx, func(columns ...*eval.Vector) {
		for i := range columns[0].Null {
			if w.rows > 0 && (page.RowCount == w.rows || len(page.Rows) >= pageBytes) {
				if !c.Writes() {
					c.requireSnapshot()
				}
				page.PageState = eval.Must(binary.Append(nil, binary.BigEndian, pageState{stateHead, c.Self, c.id, w.page + 1}))
				c.idle.Store(time.Now().UnixNano())
				w.answer <- page
				w, page = c.await(w.page+1, page), &exec.Result{}
			}
			for _, v := range columns {
				if page.Rows = v.AppendElement(page.Rows, i); len(page.Rows) > exec.MaxResult {
					eval.Failf("the result is larger than %d MiB; fetch it in pages or add a LIMIT", exec.MaxResult>>20)
				}
				eval.Check(rows.Charge(max(0, 2*len(page.Rows)-rows.Used())))
			}
			page.RowCount++
		}
	})
	if !c.Writes() {
		c.confirmReads(c.ctx)
	}
	c.finished.Store(true)
	w.answer <- page
}

// await waits until a page is wished for. The one before is given again to a client that has lost it.
func (c *cursor) await(page uint32, before *exec.Result) wish {
	for expired := time.After(MaxIdle); ; {
		select {
		case w := <-c.wishes:
			switch w.page {
			case page:
				c.idle.Store(0)
				return w
			case page - 1:
				w.answer <- before
			default:
				w.answer <- nil
			}
		case <-expired:
			eval.Fail(errGone)
		case <-c.ctx.Done():
			eval.Fail(context.Cause(c.ctx))
		}
	}
}

// page returns a page, unless the role's rights have changed since the query began. That ends the query: the rows that
// it holds were read with the old rights. The check comes last, so that it covers the time that the page took.
func (c *cursor) page(ctx context.Context, number uint32, rows int) (*exec.Result, error) {
	res, err := c.ask(ctx, number, rows)
	if err != nil {
		return nil, err
	}
	// A write checks before it writes, and once it has written must report so.
	if err := c.exec.CheckRights(c.rights); err != nil && (!c.Writes() || number > 0) {
		c.cancel(err)
		return nil, err
	}
	return &exec.Result{Rows: res.Rows, RowCount: res.RowCount, PageState: res.PageState, Warnings: c.takeWarnings()}, nil
}

func (r *Runner) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, r.Timeout, fmt.Errorf("the query timed out after %v (sql_request_timeout)", r.Timeout))
}

// ask gives a page. Who stops waiting for it ends the query.
func (c *cursor) ask(ctx context.Context, page uint32, rows int) (*exec.Result, error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	w := wish{page, rows, make(chan *exec.Result, 1)}
	for wishes := c.wishes; ; {
		select {
		case wishes <- w:
			wishes = nil
		case res := <-w.answer:
			if res == nil {
				return nil, errGone
			}
			return res, nil
		case <-ctx.Done():
			if c.cancel(context.Cause(ctx)); c.Writes() {
				return c.endOfWrite(w)
			}
			return nil, context.Cause(ctx)
		case <-c.ctx.Done():
			if c.Writes() {
				return c.endOfWrite(w)
			}
			if len(w.answer) == 0 {
				return nil, context.Cause(c.ctx)
			}
		}
	}
}

// fetch asks for a later page.
type fetch struct {
	State    pageState
	Rows     int
	Identity string
	Result   uint64 // resultMark
}

// resultMark is the same for plans that give the same columns of the same tables by the same text.
func resultMark(p *plan.Plan) uint64 {
	b := fmt.Appendf(nil, "%q %v", p.Text, p.Columns)
	for _, t := range p.Tables {
		b = append(b, t.ID[:]...)
	}
	return xxhash.Sum64(b)
}

func decodeState(b []byte) (s pageState, ok bool) {
	n, err := binary.Decode(b, binary.BigEndian, &s)
	return s, err == nil && n == len(b) && s.Head == stateHead
}

func (r *Runner) resume(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error) {
	state, ok := decodeState(params.PageState)
	if !ok {
		return nil, errState
	}
	f := &fetch{state, params.PageSize, params.Identity, resultMark(p)}
	if state.Node == r.Self {
		return r.fetch(ctx, f)
	}
	keeper, ok := r.Cluster.View().Ring.Node(state.Node)
	if !ok {
		return nil, errGone
	}
	a, err := r.call(ctx, keeper, &request{Fetch: f}, r.Timeout+time.Second)
	if err != nil {
		return nil, fmt.Errorf("cannot fetch the next page from %s, the node that holds this result: %w", keeper.Address, err)
	}
	return &exec.Result{Rows: a.Rows, RowCount: a.Count, PageState: a.Next, Warnings: a.Warnings}, nil
}

func (r *Runner) cursorOf(s pageState) *cursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.cursors[s.Cursor]
}

func (r *Runner) fetch(ctx context.Context, f *fetch) (*exec.Result, error) {
	switch c := r.cursorOf(f.State); {
	case c == nil:
		return nil, errGone
	case c.terms.Identity != f.Identity || resultMark(c.plan) != f.Result:
		return nil, errState
	default:
		return c.page(ctx, f.State.Page, f.Rows)
	}
}

// Queries tells how far those are that this node was asked.
func (r *Runner) Queries() (list []systables.Query) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.mu.cursors {
		list = append(list, systables.Query{ID: int64(xxhash.Sum64(c.id[:]) >> 11), Text: c.plan.Text,
			Role: c.terms.Identity, Age: time.Since(c.begun), Waits: c.idle.Load() != 0,
			Rows: c.rows.Load(), Pages: c.pages.Load(), KnownPages: c.known.Load()})
	}
	return list
}

// Abandon ends the query of a page state that this node has given.
func (r *Runner) Abandon(state []byte) {
	s, _ := decodeState(state)
	if c := r.cursorOf(s); c != nil {
		c.cancel(errGone)
	}
}
