package distributed

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// pageBytes is the size at which a page of a result ends early.
var pageBytes = sizes.Vary("distributed.pageBytes", 1<<20, 128)

// Limits of the queries that one node was asked.
const (
	MaxQueries = 128             // that work at the same time
	MaxResults = 128             // that have more pages, before some give way: see holdResult
	MaxIdle    = 5 * time.Minute // between two pages
)

// A result begins with usualValue bytes of room for each value of its first batch, and at most firstPageBytes.
const usualValue, firstPageBytes = 16, 4 << 10

// cursorID is the Runner's boot, and then random bytes.
type cursorID [16]byte

const bootBytes = 4

// pageState names the node that keeps a result, for drivers ask any for the next page. Its bytes, big-endian:
//
//	| 'S' | version u8 = 1 | host id 16 | cursor id 16 | page u32 | [position] |
type pageState struct {
	Head   [2]byte
	Node   vnodes.HostID
	Cursor cursorID
	Page   uint32
}

var (
	stateHead = [2]byte{'S', 1}
	errState  = wire.Errorf(wire.CodeInvalid, "Invalid value for the paging state: it belongs to another statement, "+
		"or the table's columns changed while its rows were read; run the query again")
)

// cursor is a query on a coroutine, which stands still between pages.
type cursor struct {
	*query
	id     cursorID
	ctx    context.Context
	cancel context.CancelCauseFunc
	memory *budget.Account // of the query, on this node
	idle   atomic.Int64    // since when it waits for its client, in ns; 0: it works
	paged  atomic.Bool     // its result has more than one page
	client budget.Client   // holds memory between two pages
	owner  sched.Tag       // names the role and the connection that began it
	cached atomic.Bool     // its last paging state has a position, so the result can do without the cursor
	reread atomic.Bool     // its client has asked for a later page

	turn    chan struct{} // whoever has put a value into it may resume the query, and use the rest
	worker  *coroutine    // nil once it has ended
	next    uint32        // the number of the next page
	wanted  int           // rows that the next page may have; 0: any number
	last    *exec.Result  // the page before that
	failure error         // with which it has ended
	unwatch func()        // ends the wait for its client; or nil
}

func (r *Runner) open(q *query, flow *sched.Flow, progress *activity.Progress) (*cursor, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.life.Err() != nil {
		return nil, errClosed
	}
	if len(r.mu.cursors) >= MaxQueries && !r.mayWork(q.terms.Identity) {
		return nil, wire.Errorf(wire.CodeOverloaded, "this node is already running its limit of %d SQL queries; "+
			"try again later", MaxQueries)
	}
	if r.Pool.Used() > r.Pool.Total-r.Pool.Total/4 {
		r.freeMemory(flow.Tag())
	}
	c := &cursor{query: q, turn: make(chan struct{}, 1), memory: r.Pool.Memory.Open(), worker: r.takeCoroutine()}
	c.owner = flow.Tag()
	c.reread.Store(q.paging != nil && q.paging.Last != nil)
	copy(c.id[:], r.boot[:])
	_, _ = rand.Read(c.id[bootBytes:]) // it never fails
	c.ctx, c.cancel = context.WithCancelCause(budget.With(flow.Attach(r.life), c.memory))
	if progress != nil {
		c.ctx = activity.WithProgress(c.ctx, progress)
	}
	c.client.Pool, c.client.Holds, c.client.HangUp = r.Pool.Memory, c.memory.Held, func() { c.cancel(errShortOfMemory) }
	c.worker.job = func() { c.failure = r.guard(c.serve) }
	r.mu.cursors[c.id] = c
	r.running.Add(1)
	return c, nil
}

// mayWork reports whether a role may begin another query. REQUIRES: mu is held.
func (r *Runner) mayWork(role string) bool {
	own, all := 0, 0
	for _, c := range r.mu.cursors {
		if c.idle.Load() != 0 {
			continue
		}
		if all++; c.terms.Identity == role {
			own++
		}
	}
	if r.Waiting != nil { // or they would keep out the session that they wait for
		all -= int(r.Waiting())
	}
	return sched.Fits(own, all, MaxQueries)
}

// resume runs the query to the end of a page or to its own. REQUIRES: the turn is held, and the query has not ended.
func (c *cursor) resume() {
	if c.unwatch != nil {
		c.unwatch()
	}
	c.idle.Store(0)
	if ended := c.worker.resume(); !ended {
		c.idle.Store(time.Now().UnixNano())
		c.paged.Store(true)
		expiry, stop := time.AfterFunc(MaxIdle, func() { c.cancel(errIdle) }), context.AfterFunc(c.ctx, c.unwind)
		c.client.Wait()
		c.unwatch = func() {
			c.client.Resume()
			expiry.Stop()
			stop()
		}
		return
	}
	c.client.Done()
	c.memory.Close()
	c.releaseSnapshot()
	c.cancel(cmp.Or[error](c.failure, errFetched))
	c.mu.Lock()
	c.forget(c)
	c.leaveCoroutine(c.worker)
	c.mu.Unlock()
	c.worker = nil
	c.running.Done()
}

// unwind ends a query that was cancelled between two pages.
func (c *cursor) unwind() {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if c.worker != nil {
		c.resume()
	}
}

func (c *cursor) serve() {
	page := &exec.Result{}
	eval.Check(context.Cause(c.ctx))
	c.chargeStatement()
	rows := budget.NewMeter(c.ctx, nil) // twice the largest page: it is copied when it grows
	c.makeRoom = func() int {
		if c.wanted > 0 && (page.RowCount == c.wanted || len(page.Rows) >= pageBytes) {
			c.endPage(page)
			page = &exec.Result{}
		}
		if c.wanted == 0 {
			return math.MaxInt
		}
		return c.wanted - page.RowCount
	}
	c.run(c.ctx, func(columns ...*eval.Vector) {
		if page.Rows == nil {
			page.Rows = make([]byte, 0, min(usualValue*len(columns)*len(columns[0].Null), firstPageBytes))
		}
		for i, room := 0, 0; i < len(columns[0].Null); i, room = i+1, room-1 {
			if room == 0 || len(page.Rows) >= pageBytes {
				c.paging.pass(i)
				room = c.makeRoom()
			}
			for _, v := range columns {
				if page.Rows = v.AppendElement(page.Rows, i); len(page.Rows) > exec.MaxResult {
					eval.Failf("the result is larger than %d MiB; fetch it in pages or add a LIMIT", exec.MaxResult>>20)
				}
				eval.Check(rows.Charge(max(0, 2*len(page.Rows)-rows.Used())))
			}
			page.RowCount++
		}
		c.paging.pass(len(columns[0].Null))
	})
	if !c.Writes() {
		c.confirmReads(c.ctx)
	}
	c.last, c.next = page, c.next+1
}

// endPage hands a full page to the client, and returns when the client asks for the next one.
func (c *cursor) endPage(page *exec.Result) {
	c.onePage.exceed()
	if !c.Writes() {
		c.requireSnapshot()
		c.whole.goOn()
	}
	state := eval.Must(binary.Append(nil, binary.BigEndian, pageState{stateHead, c.Self, c.id, c.next + 1}))
	page.PageState = c.paging.appendPosition(state)
	c.cached.Store(len(page.PageState) > len(state))
	c.last, c.next = page, c.next+1
	c.worker.pause()
	eval.Check(context.Cause(c.ctx))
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
	if number == 0 && res.PageState != nil {
		if err := c.holdResult(c); err != nil {
			return nil, err
		}
	}
	return &exec.Result{Rows: res.Rows, RowCount: res.RowCount, PageState: res.PageState, Warnings: c.takeWarnings()}, nil
}

// timedOut is the error of a page that takes longer than Timeout.
type timedOut time.Duration

func (t timedOut) Error() string {
	return fmt.Sprintf("the query timed out after %v (sql_request_timeout)", time.Duration(t))
}

func (r *Runner) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, r.Timeout, timedOut(r.Timeout))
}

// ask gives a page. Who stops waiting for it ends the query. The page before is given again to a client that has lost it.
func (c *cursor) ask(ctx context.Context, page uint32, rows int) (*exec.Result, error) {
	if !c.ExemptsLongWork || activity.ProgressOf(ctx) == nil {
		defer time.AfterFunc(c.Timeout, func() { c.cancel(timedOut(c.Timeout)) }).Stop()
	}
	defer context.AfterFunc(ctx, func() { c.cancel(context.Cause(ctx)) })()
	if err := context.Cause(ctx); err != nil {
		c.cancel(err)
	}
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if c.worker != nil && page == c.next {
		c.wanted = rows
		c.resume()
	}
	switch cause := context.Cause(c.ctx); {
	case c.failure == nil && page+1 == c.next && (c.worker == nil || cause == nil):
		return c.last, nil
	case c.failure != nil && c.Writes(): // it says how far the write has come
		return nil, c.failure
	default:
		return nil, cmp.Or[error](cause, errFetched)
	}
}

// fetch asks for a later page.
type fetch struct {
	State    pageState
	Rows     int
	Identity string
	Result   uint64   // resultMark
	Source   uint64   // sourceMark
	Columns  []uint64 // columnMarks
	// Resumes says that the paging state has a position. If the cursor lacks the page, the answer is Gone, and no error.
	Resumes bool `msgpack:",omitempty"`
}

// sourceMark is resultMark without the columns.
func sourceMark(p *plan.Plan) uint64 { return resultMark(&plan.Plan{Text: p.Text, Tables: p.Tables}) }

// columnMarks identifies each column of a result by its name and type.
func columnMarks(p *plan.Plan) []uint64 {
	marks := make([]uint64, len(p.Columns))
	for i, c := range p.Columns {
		marks[i] = xxhash.Sum64String(c.Name + "\x00" + c.Type.String())
	}
	return marks
}

// locate finds the columns of a cursor's plan among those that the statement has now, which are more after ALTER TABLE
// ADD. The places are nil if the columns are the same.
func (f *fetch) locate(p *plan.Plan) (places []int, ok bool) {
	if resultMark(p) == f.Result {
		return nil, true
	}
	for _, mark := range columnMarks(p) {
		places = append(places, slices.Index(f.Columns, mark))
	}
	return places, sourceMark(p) == f.Source && !slices.Contains(places, -1)
}

// resultMark is the same for plans that give the same columns of the same tables by the same text.
func resultMark(p *plan.Plan) uint64 {
	columns := make([]string, len(p.Columns))
	for i, c := range p.Columns { // nodes of different releases compare marks, so this text must not change
		columns[i] = fmt.Sprintf("{%s %s %s %v}", c.Keyspace, c.Table, c.Name, c.Type)
	}
	b := fmt.Appendf(nil, "%q %v", p.Text, columns)
	for _, t := range p.Tables {
		b = append(b, t.ID[:]...)
	}
	return xxhash.Sum64(b)
}

// decodeState also returns the state's position, which may be empty. It aliases b.
func decodeState(b []byte) (s pageState, position []byte, ok bool) {
	n, err := binary.Decode(b, binary.BigEndian, &s)
	return s, b[n:], err == nil && s.Head == stateHead
}

func (r *Runner) resume(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error) {
	state, rest, ok := decodeState(params.PageState)
	from, valid := decodePosition(rest)
	if !ok || !valid {
		return nil, errState
	}
	f := &fetch{state, params.PageSize, params.Identity, resultMark(p), sourceMark(p), columnMarks(p), from != nil}
	a, err := r.fetchFromKeeper(ctx, f)
	if err == nil && a.Gone {
		return r.start(ctx, p, params, from)
	}
	if err != nil {
		return nil, err
	}
	res := &exec.Result{Rows: a.Rows, RowCount: a.Count, PageState: a.Next, Warnings: a.Warnings}
	for _, i := range a.Places {
		res.Columns = append(res.Columns, p.Columns[i])
	}
	return res, nil
}

// fetchFromKeeper gets a page from the node that has its cursor.
func (r *Runner) fetchFromKeeper(ctx context.Context, f *fetch) (*answer, error) {
	if f.State.Node == r.Self {
		return r.fetch(ctx, f)
	}
	keeper, ok := r.Cluster.View().Ring.Node(f.State.Node)
	if !ok || f.Resumes && !r.Cluster.Alive(keeper.ID) {
		return f.gone(errNodeLeft)
	}
	a, err := r.call(ctx, keeper, &request{Fetch: f}, r.Timeout+time.Second)
	if err != nil {
		remote, answered := errors.AsType[*rpc.RemoteError](err)
		if f.Resumes && ctx.Err() == nil && (!answered || remote.Code == rpc.CodeOverloaded) {
			return &answer{Gone: true}, nil
		}
		if !answered && ctx.Err() == nil {
			err = fmt.Errorf("it has stopped or is unreachable (%w); run the query again", err)
		}
		return nil, fmt.Errorf("cannot fetch the next page from %s, the node that holds this result: %w", keeper.Address, err)
	}
	return a, nil
}

// gone answers a fetch whose page no cursor has.
func (f *fetch) gone(why error) (*answer, error) {
	if f.Resumes {
		return &answer{Gone: true}, nil
	}
	return nil, why
}

func (r *Runner) fetch(ctx context.Context, f *fetch) (*answer, error) {
	c, why := r.cursorOf(f.State.Cursor)
	if c == nil {
		return f.gone(why)
	}
	places, ok := f.locate(c.plan)
	if !ok || c.terms.Identity != f.Identity {
		return nil, errState
	}
	c.reread.Store(true)
	res, err := c.page(ctx, f.State.Page, f.Rows)
	if errors.As(err, new(expired)) || err != nil && r.life.Err() != nil {
		return f.gone(err)
	}
	if err != nil {
		return nil, err
	}
	return &answer{Rows: res.Rows, Count: res.RowCount, Next: res.PageState, Warnings: res.Warnings, Places: places}, nil
}

// underWay visits the statements that this node coordinates. It holds mu meanwhile.
func (r *Runner) underWay(yield func(q *query, waitsForClient bool) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.mu.cursors {
		if !yield(c.query, c.idle.Load() != 0) {
			return
		}
	}
	for q := range r.mu.writes {
		if !yield(q, false) {
			return
		}
	}
}

// Queries tells how far those are that this node was asked.
func (r *Runner) Queries() (list []systables.Query) {
	for q, waits := range r.underWay {
		list = append(list, systables.Query{ID: int64(q.terms.ID >> 11), Text: q.plan.Text,
			Role: q.terms.Identity, Age: time.Since(q.begun), Waits: waits,
			Rows: q.rows.Load(), Pages: q.pages.Load(), KnownPages: q.known.Load()})
	}
	return list
}

// Abandon ends the query of a page state that this node has given.
func (r *Runner) Abandon(state []byte) {
	s, _, _ := decodeState(state)
	if c, _ := r.cursorOf(s.Cursor); c != nil {
		c.cancel(errAbandoned)
	}
}

// A result counts as being read until its client has asked for no page for readerPause.
const readerPause, readerPoll = 3 * time.Second, 10 * time.Millisecond

// AwaitReaders returns once no client is reading the pages of a result that is open now, or ctx has ended.
func (r *Runner) AwaitReaders(ctx context.Context) error {
	r.mu.Lock()
	open := slices.Collect(maps.Values(r.mu.cursors))
	r.mu.Unlock()
	for slices.ContainsFunc(open, (*cursor).beingRead) {
		if err := clock.Sleep(ctx, readerPoll); err != nil {
			return err
		}
	}
	return nil
}

func (c *cursor) beingRead() bool {
	since := c.idle.Load()
	return c.paged.Load() && c.ctx.Err() == nil && (since == 0 || time.Since(time.Unix(0, since)) < readerPause)
}
