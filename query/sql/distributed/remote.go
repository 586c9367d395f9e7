package distributed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	taskTimeout = 5 * time.Second // then another owner is asked
	maxGuests   = 256             // requests of other nodes at a time
	taskFormat  = 4               // of tasks and their answers; it is part of the fingerprint
)

var maxPlans = sizes.Vary("distributed.maxPlans", 32, 1) // of their statements; then the list begins anew

// userTaskTimeout replaces taskTimeout if a user-defined aggregate runs for each row, which takes seconds for a full
// page. The transport notices a node that has stopped sooner than that.
const userTaskTimeout = time.Minute

// timeoutOf returns how long another node has for a task.
func timeoutOf(r *sql.Reduction) time.Duration {
	if r.CallsUserAggregate() {
		return userTaskTimeout
	}
	return taskTimeout
}

// request is the body of rpc.VerbSQL, as msgpack with names: Fetch, Forget, Sums, or a Task and the statement that it
// is of. No plan travels.
type request struct {
	Fetch   *fetch
	Forget  *joinID // that has ended
	Sums    *sumsRequest
	Shuffle *shuffleRequest
	Points  *pointsRequest // with a Task, which is not run

	Task           *task
	Text, Keyspace string
	Hints          msgpack.RawMessage // []*types.Type; like Settings, it is decoded only to plan the statement
	Settings       msgpack.RawMessage // *settings.Session
	Fingerprint    uint64
	Terms          terms
	Small          []smallInput // of the task's join, one for each of its inputs; nil: the node is believed to have them
}

// answer is the reply to a request.
type answer struct {
	Rows, Next  []byte // the rows of a fetched page are as in CQL's results, and those of a task are frames of columns
	Count, Read int
	Cached      bool
	Kept        int // rows that the task has added to a shuffle
	Shuffle     *shuffleAnswer
	Warnings    []string // of a fetched page, or of a task
	Places      []int    `msgpack:",omitempty"` // of a fetched page's columns: see fetch.locate
	Gone        bool     `msgpack:",omitempty"` // there is no page: see fetch.Resumes

	Joined bool // a node that knows nothing of joins says false, like one that finds the join too large
	Beside [][]byte
	Lacks  bool // the join's small inputs: nothing was done

	Origins  []int64  // the task's rowOrigins
	Compared [3]int64 // the task's Comparisons
	Rolled   int64    // points that it aggregated from stored rollups

	Same   bool         // the sums have the total of the request
	Sums   []byte       // or else
	Series []seriesSums // or else, of a pointsRequest
	Stamp  stamp        // from before they were computed
}

// settingsOf returns what a replica needs of the session to plan and run a statement as its coordinator does.
func settingsOf(p *plan.Plan) *settings.Session {
	if p.Body.(*sql.Statement).Personal {
		return p.Settings
	}
	return p.Settings.Shared()
}

// fingerprint is the same on two nodes that have planned alike.
func (r *Runner) fingerprint(p *plan.Plan) uint64 {
	b := fmt.Appendf(nil, "%q %d %d %d %v", r.Release, sql.Semantics, taskFormat, p.Hash, p.Markers)
	b = settingsOf(p).AppendKey(b)
	for _, t := range p.Tables {
		b = fmt.Append(b, t.ID, t.Epoch)
	}
	for _, s := range p.Body.(*sql.Statement).Scans {
		b = fmt.Append(b, operators.Outputs(s), len(s.Where))
	}
	for _, j := range p.Body.(*sql.Statement).Joins {
		b = fmt.Append(b, operators.Outputs(j), j.Together)
	}
	for _, s := range p.Body.(*sql.Statement).Shuffles {
		b = fmt.Append(b, operators.Outputs(s.Of), len(s.Keys))
	}
	for _, definition := range slices.Concat(p.Body.(*sql.Statement).Views, p.Body.(*sql.Statement).Functions) {
		b = append(b, definition...)
	}
	return xxhash.Sum64(b)
}

func (r *Runner) call(ctx context.Context, to *vnodes.Node, req *request, timeout time.Duration) (*answer, error) {
	body, err := msgpack.Marshal(req)
	if err != nil {
		return nil, err
	}
	a, done := &answer{}, make(chan error, 1)
	r.Transport.Send(&rpc.Call{To: r.Cluster.Peer(to), Verb: rpc.VerbSQL, Body: body, Timeout: timeout,
		Tag: sched.From(ctx).Tag(), Done: func(body []byte, err error) {
			if err == nil {
				err = msgpack.Unmarshal(body, a)
			}
			done <- err
		}})
	select {
	case err := <-done:
		return a, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// newHeader returns a request that has the statement, and no task yet.
func (q *query) newHeader() (req request, err error) {
	req = request{Text: q.plan.Text, Keyspace: q.plan.Session, Fingerprint: q.fingerprint(q.plan), Terms: q.terms}
	if req.Hints, err = msgpack.Marshal(q.Hints); err == nil {
		req.Settings, err = msgpack.Marshal(settingsOf(q.plan))
	}
	return req, err
}

// newRequest returns a copy of the header.
func (q *query) newRequest() *request {
	req := eval.Must(q.header())
	return &req
}

// there runs a task on another node.
func (s *scan) there(ctx context.Context, n *vnodes.Node, t *task) (outcome, error) {
	req := s.newRequest()
	req.Task = t
	var a *answer
	var err error
	if t.Join == nil {
		a, err = s.call(ctx, n, req, timeoutOf(&s.node.Reduction))
	} else {
		a, err = s.join.move.call(ctx, n, req, timeoutOf(&s.join.node.Reduction))
	}
	if err != nil {
		return outcome{}, err
	}
	s.warnings.add(a.Warnings)
	s.origins.add(a.Origins)
	s.compared.add(a.Compared)
	s.rolled.Add(a.Rolled)
	if s.received.Add(int64(len(a.Rows))); t.Join != nil && (!a.Joined || len(a.Beside) != len(t.Join.Beside)) {
		return outcome{}, nil
	}
	batches := eval.DecodeColumns(a.Rows, t.gives().List(), s.TypesOf(t.gives()))
	return outcome{batches: batches, next: a.Next, read: a.Read, cached: a.Cached, joined: a.Joined, beside: a.Beside, kept: a.Kept}, nil
}

// gives says which columns a task's rows have.
func (t *task) gives() eval.Set {
	if t.Join != nil {
		return t.Join.Need
	}
	return t.Need
}

// Handle is the handler of rpc.VerbSQL.
func (r *Runner) Handle(in *rpc.Inbound) {
	role := in.Tag.Owner
	if !r.admit(role) {
		why := "the node cannot accept more query fragments"
		if r.life.Err() != nil {
			why = "the node is shutting down; run the query again"
		}
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: why})
		return
	}
	go func() {
		defer func() { r.guests.Leave(role); r.running.Done() }()
		ctx, cancel := context.WithDeadline(r.Jobs.Scheduler().With(r.life, in.Tag), in.Deadline)
		defer cancel()
		account := r.Pool.Memory.Open()
		defer account.Close()
		ctx = budget.With(ctx, account)
		var body []byte
		eval.GrowStack()
		err := r.guard(func() {
			body = r.serve(ctx, in.Body)
		})
		if err != nil {
			err = errors.New(wireError(err).Message)
		}
		in.Reply(body, err)
	}()
}

func (r *Runner) admit(role string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.life.Err() != nil || !r.guests.Take(role, maxGuests) {
		return false
	}
	r.running.Add(1)
	return true
}

func (r *Runner) serve(ctx context.Context, body []byte) []byte {
	var req request
	eval.Check(msgpack.Unmarshal(body, &req))
	a := &answer{}
	switch {
	case req.Fetch != nil:
		a = eval.Must(r.fetch(ctx, req.Fetch))
	case req.Forget != nil:
		r.hosted.forget(*req.Forget)
		r.leases.end(*req.Forget)
	case req.Shuffle != nil:
		a.Shuffle = r.serveShuffle(ctx, req.Shuffle, func() *query { return r.queryFor(ctx, &req) })
	case req.Points != nil:
		a = r.queryFor(ctx, &req).answerPoints(ctx, req.Task, req.Points)
	case req.Sums != nil:
		a = r.answerSums(ctx, req.Sums)
	default:
		a = r.queryFor(ctx, &req).answer(ctx, &req)
	}
	return eval.Must(msgpack.Marshal(a))
}

// answer runs another node's task.
func (q *query) answer(ctx context.Context, req *request) *answer {
	t := req.Task
	eval.Check(q.check(t))
	node := q.Scans[t.Scan]
	s := q.newScan(node, t.Need, sql.ByToken)
	if t.Join != nil {
		g := q.hosted.enter(t.Join.ID, nil)
		if g == nil && req.Small == nil {
			return &answer{Lacks: true}
		} else if g == nil {
			g = q.hosted.enter(t.Join.ID, q.receive(ctx, t.Join, req.Small))
		}
		defer q.hosted.leave(g)
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(g.wanted, cancel)()
		s.join = &join{query: q, node: q.Joins[t.Join.Number], small: g.small}
	}
	o, columns := s.here(ctx, t), t.gives().List()
	a := &answer{Next: o.next, Read: o.read, Cached: o.cached, Joined: o.joined, Beside: o.beside, Kept: o.kept}
	a.Origins = q.origins.load()[:]
	a.Warnings, a.Compared, a.Rolled = q.takeWarnings(), q.compared.counts(), q.rolled.Load()
	for _, b := range o.batches {
		eval.Check(budget.From(ctx).Charge(3 * int64(b.Bytes()))) // as vectors, as frames, and in the message
		a.Rows = b.AppendColumns(a.Rows, columns)
	}
	return a
}

var errTask = errors.New("the task does not match any part of its statement")

// check reports a task that names what the statement hasn't.
func (q *query) check(t *task) error {
	if t == nil {
		return errTask
	}
	parts := []part{{t.Scan, t.Need, t.After, t.Sieves}}
	if j := t.Join; j != nil {
		if j.Number < 0 || j.Number >= len(q.Joins) || len(j.Beside) >= len(q.Joins[j.Number].Scans) ||
			!j.Need.In(operators.Outputs(q.Joins[j.Number])) {
			return errTask
		}
		parts = append(parts, j.Beside...)
	}
	for _, p := range parts {
		if p.Scan < 0 || p.Scan >= len(q.Scans) || t.Join != nil && !slices.Contains(q.Joins[t.Join.Number].Scans, q.Scans[p.Scan]) {
			return errTask
		}
		if !p.Need.In(operators.Outputs(q.Scans[p.Scan])) {
			return errTask
		}
		read := eval.Set(nil)
		for _, c := range q.Scans[p.Scan].Reads(p.Need) {
			read = read.Or(eval.SetOf(c.Index))
		}
		if slices.ContainsFunc(p.Sieves, func(s eval.Sieve) bool { return !s.Fits(read) }) {
			return errTask
		}
	}
	return nil
}

// guestPlan is the plan of another node's statement.
type guestPlan struct {
	*plan.Plan
}

// queryFor returns the query that a request is a part of.
func (r *Runner) queryFor(ctx context.Context, req *request) *query {
	p := r.planFor(ctx, req)
	q := r.newQuery(p.Plan, req.Terms)
	if at := req.Terms.Position; at != nil {
		rows := q.Paging()
		if rows == nil {
			eval.Fail(errTask)
		}
		q.Statement = rows.At(*at).Statement
	}
	q.joinSnapshot()
	return q
}

func (r *Runner) planFor(ctx context.Context, req *request) *guestPlan {
	r.mu.Lock()
	p := r.mu.plans[req.Fingerprint]
	r.mu.Unlock()
	if p != nil && p.Text == req.Text && p.Session == req.Keyspace && p.Catalog == r.exec.Catalog() {
		return p
	}
	var hints []*types.Type
	var session *settings.Session
	if len(req.Hints) > 0 { // nil is decoded as no bytes
		eval.Check(msgpack.Unmarshal(req.Hints, &hints))
	}
	if len(req.Settings) > 0 {
		eval.Check(msgpack.Unmarshal(req.Settings, &session))
	}
	parsed, err := syntax.Parse(req.Text)
	if err != nil {
		eval.Fail(err)
	}
	eval.Check(session.Check())
	names := r.exec.Schema()
	names.Settings = session
	names.Memory = budget.NewMeter(ctx, nil) // released with the account
	names.Memory.Watch(ctx)
	eval.Check(names.Memory.Charge(len(req.Text)))
	p = &guestPlan{Plan: eval.Must(sql.Prepare(req.Text, parsed, names, req.Keyspace, hints))}
	if r.fingerprint(p.Plan) != req.Fingerprint {
		eval.Failf("this node has a different schema or nodedb version")
	}
	if names.Memory.Used() > maxKeptCost {
		return p
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.plans) == maxPlans {
		clear(r.mu.plans)
	}
	r.mu.plans[req.Fingerprint] = p
	return p
}
