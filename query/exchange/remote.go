package exchange

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/flow"
	"github.com/nodedb/nodedb/query/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	taskTimeout = 5 * time.Second // then another owner is asked
	maxGuests   = 256             // requests of other nodes at a time
	maxPlans    = 32              // of their statements; then the list begins anew
)

// request is the body of rpc.VerbSQL, as msgpack with names: Fetch, or a Task and the statement that it is of. No plan travels.
type request struct {
	Fetch *fetch

	Task           *task
	Text, Keyspace string
	Hints          []*types.Type
	Fingerprint    uint64
	Terms          terms
}

// answer has rows as CQL's results do.
type answer struct {
	Rows, Next  []byte
	Count, Read int
	Cached      bool
}

// fingerprint is the same on two nodes that have planned alike.
func (r *Runner) fingerprint(p *plan.Plan) uint64 {
	b := fmt.Appendf(nil, "%q %d %v", r.Release, p.Hash, p.Markers)
	for _, t := range p.Tables {
		b = fmt.Append(b, t.ID, t.Epoch)
	}
	for _, s := range p.Body.(*sql.Statement).Scans {
		b = fmt.Append(b, flow.Outputs(s), len(s.Where))
	}
	for _, definition := range p.Body.(*sql.Statement).Views {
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
	r.Transport.Send(&rpc.Call{To: r.Cluster.Peer(to), Verb: rpc.VerbSQL, Body: body, Timeout: timeout, Done: func(body []byte, err error) {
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

// there runs a task on another node.
func (s *scan) there(ctx context.Context, n *vnodes.Node, t *task) (outcome, error) {
	a, err := s.call(ctx, n, &request{Task: t, Text: s.plan.Text, Keyspace: s.plan.Session, Hints: s.Hints, Fingerprint: s.fingerprint(s.plan), Terms: s.terms}, taskTimeout)
	if err != nil {
		return outcome{}, err
	}
	columns, page := t.Need.List(), &flow.Batch{N: a.Count}
	var of []*types.Type
	for _, c := range columns {
		of = append(of, s.TypeOf(c))
	}
	for i, v := range flow.Decode(a.Rows, a.Count, of) {
		page.Put(columns[i], v)
	}
	return outcome{page.Pieces(), a.Next, a.Read, a.Cached}, nil
}

// Handle is the handler of rpc.VerbSQL.
func (r *Runner) Handle(in *rpc.Inbound) {
	if !r.admit() {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "the node takes no more parts of queries"})
		return
	}
	go func() {
		defer func() { <-r.guests; r.running.Done() }()
		ctx, cancel := context.WithDeadline(r.life, in.Deadline)
		defer cancel()
		var body []byte
		err := r.guard(func() {
			var req request
			flow.Check(msgpack.Unmarshal(in.Body, &req))
			body = flow.Must(msgpack.Marshal(r.answer(ctx, &req)))
		})
		if err != nil {
			err = errors.New(wireError(err).Message)
		}
		in.Reply(body, err)
	}()
}

func (r *Runner) admit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.life.Err() != nil || len(r.guests) == maxGuests {
		return false
	}
	r.guests <- struct{}{}
	r.running.Add(1)
	return true
}

func (r *Runner) answer(ctx context.Context, req *request) *answer {
	if req.Fetch != nil {
		res := flow.Must(r.fetch(ctx, req.Fetch))
		return &answer{Rows: res.Rows, Count: res.RowCount, Next: res.PageState}
	}
	p := r.planFor(req)
	q := &query{Runner: r, plan: p, Statement: p.Body.(*sql.Statement), terms: req.Terms}
	node, columns := q.Scans[req.Task.Scan], req.Task.Need.List()
	o := q.newScan(node, req.Task.Need, node.ByToken()).here(ctx, req.Task)
	a := &answer{Next: o.next, Read: o.read, Cached: o.cached}
	for _, b := range o.batches {
		a.Rows, a.Count = b.AppendRows(a.Rows, columns), a.Count+b.N
	}
	return a
}

func (r *Runner) planFor(req *request) *plan.Plan {
	r.mu.Lock()
	p := r.mu.plans[req.Fingerprint]
	r.mu.Unlock()
	if p != nil && p.Text == req.Text && p.Session == req.Keyspace && p.Catalog == r.exec.Catalog() {
		return p
	}
	parsed, err := syntax.Parse(req.Text)
	if err != nil {
		flow.Fail(err)
	}
	if p = flow.Must(sql.Prepare(req.Text, parsed, r.exec.Schema(), req.Keyspace, req.Hints)); r.fingerprint(p) != req.Fingerprint {
		flow.Failf("this node has another schema or release")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.plans) == maxPlans {
		clear(r.mu.plans)
	}
	r.mu.plans[req.Fingerprint] = p
	return p
}
