package distributed

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

const (
	// MaxBroadcast bounds the bytes of a join's small inputs that are sent to the owners of its large one.
	MaxBroadcast = 8 << 20
	// smallShare bounds them too, lookup tables included, as a part of a query's memory: hashed, they take several times as much.
	smallShare = 8
)

// JoinPolicy says which joins move to the owners.
type JoinPolicy uint8

// The policies. All give the same answers: the last two are there to show that.
const (
	MoveWhatPays JoinPolicy = iota
	MoveNone
	MoveAll // that can
)

// move is a join that has left the asked node, as that node sees it.
type move struct {
	*query
	id    joinID
	title string              // for EXPLAIN ANALYZE
	small func() []smallInput // encodes them, once
	told  sync.Map            // of the nodes that were sent those: by vnodes.HostID, a channel that closes at the answer

	pages, back int // of the leading table; those that were joined on the asked node after all
}

// Move implements sql.Cluster. What was read of the open inputs is read again.
func (q *query) Move(x *eval.Run, node *sql.Join, need eval.Set, inputs []operators.Input) eval.Rows {
	leader := q.leaderOf(node, inputs)
	if leader < 0 || !fault.JoinPushdown.Take() {
		return q.shuffleJoin(x, node, need, inputs)
	}
	lead, m := node.Scans[leader], &move{query: q, title: "on the replicas of " + node.Scans[leader].Title()}
	_, _ = rand.Read(m.id[:]) // it never fails
	first := task{Scan: lead.Number, Need: q.reading[lead].need, Sieves: operators.SievesFor(x, lead),
		Join: &joinTask{ID: m.id, Number: node.Number, Need: need}}
	most := inputs[leader].Expected
	for i, s := range node.Scans {
		switch {
		case inputs[i].All == nil && i != leader:
			first.Join.Beside = append(first.Join.Beside, part{Scan: s.Number, Need: q.reading[s].need, Sieves: operators.SievesFor(x, s)})
			m.title += ", co-located with " + s.Title()
			if inputs[i].Expected > most {
				most, first.Join.Streams = inputs[i].Expected, len(first.Join.Beside)
			}
		case inputs[i].All != nil && q.hasCopies(s):
			m.title += ", with their local copy of " + s.Title()
		case inputs[i].All != nil:
			m.title += fmt.Sprintf(", with %d rows broadcast", inputs[i].Rows)
		}
	}
	m.small = sync.OnceValue(func() []smallInput { return q.encode(node, inputs) })
	return func(yield func(*eval.Batch) bool) {
		put(&q.moved, node, m)
		m.run(x, node, inputs, first, yield)
	}
}

// hasCopies reports a lookup table that each node reads by itself.
func (q *query) hasCopies(s *sql.Scan) bool {
	return s != nil && s.Table.Options.Everywhere() && (q.terms.Level == consistency.One || q.terms.Level == consistency.LocalOne)
}

// leaderOf gives the input to whose owners a join should move now, or -1: the largest of those that are open, all of
// which have to lie together.
func (q *query) leaderOf(node *sql.Join, inputs []operators.Input) int {
	leader, open, kept, sent, sentRows := -1, []int(nil), 0, 0, 0
	for i, in := range inputs {
		switch s := node.Scans[i]; {
		case in.All != nil:
			if kept += in.Bytes; !q.hasCopies(s) {
				sent, sentRows = sent+in.Bytes, sentRows+in.Rows
			}
		case q.reading[s] == nil || open != nil && node.Together[i] != node.Together[open[0]]:
			return -1
		default:
			if open = append(open, i); node.Leads[i] && (leader < 0 || q.reading[s].left() > q.reading[node.Scans[leader]].left()) {
				leader = i
			}
		}
	}
	switch {
	case leader < 0 || q.private || q.Moves == MoveNone || sent > MaxBroadcast && !q.alone() || int64(kept) > q.Pool.Query/smallShare:
		return -1
	case q.Moves == MoveAll:
		return leader
	}
	left := q.reading[node.Scans[leader]].left()
	for _, i := range open {
		// An input that is half read will soon be known whole, and one of few rows may yet find the others' by key.
		if r := q.reading[node.Scans[i]]; r.share > 0.5 || len(open) > 1 && inputs[i].Expected <= operators.MaxSeeks ||
			r.left() > left*float64(maxBesidePages)/2 {
			return -1
		}
	}
	if left < float64(smallRows+sentRows*(len(q.Cluster.View().Ring.Nodes())-1)) {
		return -1
	}
	return leader
}

// alone reports whether this is the only node.
func (q *query) alone() bool { return len(q.Cluster.View().Ring.Nodes()) == 1 }

// Progress implements sql.Cluster.
func (q *query) Progress(node *sql.Scan) sql.Progress {
	r := q.reading[node]
	if r == nil || r.share == 0 {
		return sql.Progress{}
	}
	return sql.Progress{Expected: float64(r.given) / r.share, Left: r.left(), Cached: !r.uncached}
}

// Moved implements sql.Cluster.
func (q *query) Moved(node *sql.Join) string {
	switch m := q.moved[node]; {
	case q.shuffles[q.ShuffleOf(node)].succeeded():
		return "on all nodes, shuffled"
	case m == nil:
		return "on this node"
	case m.back > 0:
		return fmt.Sprintf("%s, but %d of %d pages on this node", m.title, m.back, m.pages)
	default:
		return m.title
	}
}

func (m *move) run(x *eval.Run, node *sql.Join, inputs []operators.Input, first task, yield func(*eval.Batch) bool) {
	tables := operators.NewTables(m.Pool)
	defer tables.Close()
	defer m.forget()
	j := &join{query: m.query, node: node, small: make([]operators.Node, len(inputs)), move: m}
	for i, in := range node.Shape().Inputs {
		if inputs[i].All != nil {
			j.small[i] = tables.Add(inputs[i].All, operators.Outputs(*in))
		}
	}
	lead := m.Scans[first.Scan]
	todo, where := m.tasks(x, lead)
	for i := range todo {
		first.Range = todo[i].Range
		todo[i] = first
	}
	s := m.newScan(lead, first.Need, where)
	s.join = j
	s.each(x, todo, func(*task) {}, func(t *task, o *outcome) bool {
		if m.pages++; o.joined {
			return o.give(yield)
		}
		m.back++
		return j.streamed(x, t, o, yield)
	})
}

// call sends a task of the join. A node gets the small inputs with its first, for which the others wait, and again if
// it has let go of them.
func (m *move) call(ctx context.Context, to *vnodes.Node, req *request, timeout time.Duration) (a *answer, err error) {
	withSmall := func() {
		req.Small = m.small()
		for _, in := range req.Small {
			m.sent.Add(int64(len(in.Rows)))
		}
		a, err = m.query.call(ctx, to, req, timeout)
	}
	first, later := m.told.LoadOrStore(to.ID, make(chan struct{}))
	answered := first.(chan struct{})
	if !later {
		defer close(answered)
		if withSmall(); err != nil {
			m.failed.Store(to.ID, true)
		}
		return a, err
	}
	<-answered // unlike a mutex, a channel lets a simulation's time pass
	if _, failed := m.failed.Load(to.ID); failed {
		return nil, errors.New("the node already failed to answer this task")
	}
	if a, err = m.query.call(ctx, to, req, timeout); err == nil && a.Lacks {
		withSmall()
	}
	return a, err
}

// forget tells the owners that the join has ended. One that doesn't hear of it lets go by itself.
func (m *move) forget() {
	body, _ := msgpack.Marshal(&request{Forget: &m.id}) // it is plain data
	for id := range m.told.Range {
		if n, ok := m.Cluster.View().Ring.Node(id.(vnodes.HostID)); ok {
			m.Transport.Send(&rpc.Call{To: m.Cluster.Peer(n), Verb: rpc.VerbSQL, Body: slices.Clone(body),
				Timeout: taskTimeout, Done: func([]byte, error) {}})
		}
	}
}
