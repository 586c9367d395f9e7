package distributed

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	maxLeases  = MaxQueries // shuffles that a node takes part in at a time
	leaseTime  = 2 * taskTimeout
	renewEvery = time.Second
)

var readBytes = sizes.Vary("distributed.readBytes", 1<<20, 64) // after which the answer to a read ends

var (
	errNoLease = errors.New("the node does not take part in this shuffle")
	errGrowth  = errors.New("the join gives many more rows than it reads")
)

// shuffleRequest has at most one member beside ID. With none, it only renews the lease.
type shuffleRequest struct {
	ID   joinID
	Open bool         // comes with the statement
	Part *shufflePart // comes with the statement
	Seal *target
	Read *source // of one span
}

type shuffleAnswer struct {
	Failure string // why a task could not keep its rows, at any time so far
	Cores   int    // of Open
	Rows    int    // of Part
	Sizes   []operators.Size
	Spilled int64
	Chunks  []operators.Chunk
}

// target is a stream that rows are added to. Streams are numbered by the operator's inputs, and then by its stages.
type target struct {
	ID         joinID
	Shuffle    int // in Statement.Shuffles
	Stream     int
	Columns    eval.Set
	Keys       []int // in Shuffle.Keys
	Partitions int
}

// shufflePart is the work of a stage for one partition, or for a share of a heavy one.
type shufflePart struct {
	Sources []source
	Largest int // of the sources
	Into    *target
	Last    bool // of the stages
	MaxRows int
}

// source is one input of a part.
type source struct {
	Stream, Partition int
	Columns           eval.Set
	Spans             []span

	size operators.Size // known to the coordinator only
}

// span is some chunks of a partition on one node.
type span struct {
	Node     vnodes.HostID
	From, To int
}

func (t *target) keys(s *sql.Shuffle) (list []*eval.Expr) {
	for _, k := range t.Keys {
		list = append(list, s.Keys[k])
	}
	return list
}

// shuffleFor returns a target's shuffle, or fails if the target names what the statement doesn't have.
func (q *query) shuffleFor(t *target) *sql.Shuffle {
	if t == nil || t.Shuffle < 0 || t.Shuffle >= len(q.Shuffles) {
		eval.Fail(errTask)
	}
	s := q.Shuffles[t.Shuffle]
	if t.check(); slices.ContainsFunc(t.Keys, func(k int) bool { return k < 0 || k >= len(s.Keys) }) ||
		!eval.ColumnsOf(t.keys(s)...).In(t.Columns) {
		eval.Fail(errTask)
	}
	return s
}

func (t *target) check() {
	if t.Stream < 0 || t.Stream >= 2*sql.MaxParts || t.Partitions < 1 || t.Partitions > maxPartitions {
		eval.Fail(errTask)
	}
}

// lease is a node's share of one attempt.
type lease struct {
	store   *operators.Store
	ctx     context.Context // ends with the lease
	cancel  context.CancelCauseFunc
	expiry  *time.Timer
	failure atomic.Pointer[string]
}

// leases are those of a node. Safe for concurrent use.
type leases struct {
	mu   sync.Mutex
	byID map[joinID]*lease
}

func (l *leases) open(life context.Context, id joinID, pool *eval.Pool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byID[id] != nil || len(l.byID) == maxLeases {
		eval.Failf("the node cannot take part in more shuffles")
	}
	if l.byID == nil {
		l.byID = map[joinID]*lease{}
	}
	ctx, cancel := context.WithCancelCause(life)
	l.byID[id] = &lease{store: operators.NewStore(ctx, pool), ctx: ctx, cancel: cancel,
		expiry: time.AfterFunc(leaseTime, func() { l.end(id) })}
}

func (l *leases) find(id joinID) *lease {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byID[id]
}

func (l *leases) must(id joinID) *lease {
	found := l.find(id)
	if found == nil {
		eval.Fail(errNoLease)
	}
	return found
}

// end stops the parts of an attempt, and frees its rows.
func (l *leases) end(id joinID) {
	l.mu.Lock()
	found := l.byID[id]
	delete(l.byID, id)
	l.mu.Unlock()
	found.end()
}

func (l *lease) end() {
	if l != nil {
		l.expiry.Stop()
		l.cancel(errNoLease)
		l.store.Close()
	}
}

func (l *leases) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, found := range l.byID {
		found.end()
	}
	clear(l.byID)
}

// ActiveShuffles is the number of shuffles that this node takes part in now.
func (r *Runner) ActiveShuffles() int {
	r.leases.mu.Lock()
	defer r.leases.mu.Unlock()
	return len(r.leases.byID)
}

// askMember sends a request to a node, which may be this one.
func (q *query) askMember(ctx context.Context, to *vnodes.Node, req *shuffleRequest) (reply *shuffleAnswer, err error) {
	if to.ID == q.Self {
		err = q.guard(func() { reply = q.serveShuffle(ctx, req, func() *query { return q }) })
		return reply, err
	}
	whole, timeout := &request{Shuffle: req}, taskTimeout
	if req.Open || req.Part != nil {
		whole = q.newRequest()
		whole.Shuffle = req
	}
	if req.Part != nil { // the renewals notice a node that is lost meanwhile
		timeout = q.Timeout
	}
	a, err := q.call(ctx, to, whole, timeout)
	if err != nil {
		return nil, err
	}
	if a.Shuffle == nil {
		return nil, errNoLease
	}
	return a.Shuffle, nil
}

// serveShuffle answers a request. planned returns the query, for the requests that come with their statement.
func (r *Runner) serveShuffle(ctx context.Context, req *shuffleRequest, planned func() *query) *shuffleAnswer {
	if req.Open {
		planned() // it fails on a node with another schema or release
		r.leases.open(r.life, req.ID, r.Pool)
		return &shuffleAnswer{Cores: r.workers.cores}
	}
	l, a := r.leases.must(req.ID), &shuffleAnswer{}
	switch {
	case req.Part != nil:
		a.Rows = planned().computePart(ctx, l, req.Part)
	case req.Seal != nil:
		req.Seal.check()
		a.Sizes, a.Spilled = l.store.Seal(req.Seal.Stream, req.Seal.Partitions), l.store.Spilled()
	case req.Read != nil:
		if len(req.Read.Spans) != 1 {
			eval.Fail(errTask)
		}
		a.Chunks = l.store.Read(req.Read.Stream, req.Read.Partition, req.Read.Spans[0].From, req.Read.Spans[0].To, readBytes)
	default:
		l.expiry.Reset(leaseTime)
	}
	if failure := l.failure.Load(); failure != nil {
		a.Failure = *failure
	}
	return a
}

// keep moves the rows of a task into the shuffle that it names, if this node takes part. A failure is that of the
// shuffle, not of the task: the node can still run the tasks of the operator's next run.
func (q *query) keep(of *eval.Run, t *task, o *outcome) {
	if t.Into == nil || len(o.batches) == 0 {
		return
	}
	s, l := q.shuffleFor(t.Into), q.leases.find(t.Into.ID)
	if t.Into.Stream >= len(s.Inputs) || s.Paged(t.Into.Stream) == nil {
		eval.Fail(errTask)
	}
	if l == nil {
		return
	}
	batches := o.batches
	page := &operators.Feed{Columns: t.gives(), Give: func(_ *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) {
		(&outcome{batches: batches}).give(yield)
	}}
	o.batches = nil
	x := q.newRun(of.Ctx)
	x.Pace = of.Pace
	defer x.Close()
	err := q.guard(func() {
		for b := range q.rowsFor(x, s.InputOver(t.Into.Stream, page), t.Into) {
			l.store.Add(x, t.Into.Stream, t.Into.Partitions, b, t.Into.Columns, t.Into.keys(s))
			o.kept += b.N
		}
	})
	if err != nil {
		failure := err.Error()
		l.failure.CompareAndSwap(nil, &failure)
	}
}

func (q *query) rowsFor(x *eval.Run, n operators.Node, into *target) eval.Rows {
	eval.Check(covers(operators.Outputs(n), into.Columns))
	return operators.RowsOf(x, n, into.Columns)
}

// computePart runs a part, and returns how many rows it has kept. It takes no worker's place: a part can run for
// minutes, and the tasks of other queries would time out behind it.
func (q *query) computePart(ctx context.Context, l *lease, p *shufflePart) (rows int) {
	s := q.shuffleFor(p.Into)
	var inputs []operators.Node
	var columns []eval.Set
	for _, from := range p.Sources {
		inputs, columns = append(inputs, q.feed(p.Into.ID, from)), append(columns, from.Columns)
	}
	if !s.Accepts(columns, p.Last) || p.Largest < 0 || p.Largest >= len(p.Sources) {
		eval.Fail(errTask)
	}
	account := q.Pool.Memory.Open()
	defer account.Close()
	ctx, cancel := context.WithCancel(budget.With(ctx, account))
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	x := q.newRun(ctx)
	defer x.Close()
	x.Source, x.Analyze = nil, false
	keys := p.Into.keys(s)
	for b := range q.rowsFor(x, s.Part(inputs, p.Largest, p.Last), p.Into) {
		if rows += b.N; rows > p.MaxRows {
			eval.Fail(errGrowth)
		}
		l.store.Add(x, p.Into.Stream, p.Into.Partitions, b, p.Into.Columns, keys)
	}
	q.ShuffleStats.Parts.Add(1)
	return rows
}

// feed returns an operator with the rows of a source. It asks for more only when they were taken: that is the
// back-pressure.
func (q *query) feed(id joinID, from source) operators.Node {
	return &operators.Feed{Columns: from.Columns, Give: func(x *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) {
		for _, s := range from.Spans {
			for s.From < s.To {
				var chunks []operators.Chunk
				x.Pace.Wait(func() { chunks = q.readSpan(x.Ctx, id, from, &s) })
				if !q.giveChunks(chunks, from.Columns, yield) {
					return
				}
			}
		}
	}}
}

// readSpan returns the first chunks of a span, and removes them from it.
func (q *query) readSpan(ctx context.Context, id joinID, from source, s *span) []operators.Chunk {
	n, ok := q.Cluster.View().Ring.Node(s.Node)
	if !ok {
		eval.Fail(errNoLease)
	}
	from.Spans = []span{*s}
	reply, err := q.askMember(ctx, n, &shuffleRequest{ID: id, Read: &from})
	if err != nil {
		eval.Failf("cannot read shuffled rows from %s: %w", n.Address, err)
	}
	if len(reply.Chunks) == 0 || len(reply.Chunks) > s.To-s.From {
		eval.Fail(errMiscounted)
	}
	if s.From += len(reply.Chunks); n.ID != q.Self {
		for _, c := range reply.Chunks {
			q.ShuffleStats.Bytes.Add(int64(len(c.Data)))
			q.received.Add(int64(len(c.Data)))
		}
	}
	return reply.Chunks
}

// giveChunks decodes chunks, and reports whether more rows are wanted.
func (q *query) giveChunks(chunks []operators.Chunk, columns eval.Set, yield func(*eval.Batch) bool) bool {
	types := q.TypesOf(columns)
	for _, c := range chunks {
		if o := (outcome{batches: eval.DecodeColumns(c.Data, columns.List(), types)}); !o.give(yield) {
			return false
		}
	}
	return true
}
