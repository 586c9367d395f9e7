package distributed

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// A shuffle runs a join, a group or a window on all nodes of the data center. This file decides whether to shuffle,
// shuffle_attempt.go is the coordinator's side, and shuffle_member.go is that of the nodes which take part.
//
//  1. The tasks of each input keep their rows on the node that ran them, partitioned by the hash of the keys.
//  2. A part reads one partition from all nodes, runs the operator on it, and keeps the result in the same way.
//  3. The coordinator collects all results, frees the nodes, and only then gives the first row.
//
// Invariants:
//
//	S1  An attempt counts whole or not at all. After any failure the operator runs again from its start.
//	S2  A stream has exactly the rows that its tasks and parts have reported, or the attempt fails.
//	S3  A node keeps rows only while the coordinator renews their lease.

// ShuffleAll, as Options.ShuffleRows, shuffles whatever can be, even on one node. It is for tests.
const ShuffleAll = 1

const (
	maxAttempts = 3 // to shuffle one operator; then it runs on the coordinator
	// An input with less than this part of Options.ShuffleRows is read to its end first, since it may be broadcast.
	largeShare = 4
	sliver     = 1.0 / 128 // of the ring
)

// ShuffleStats counts the shuffles of a node.
type ShuffleStats struct {
	Done, Failed atomic.Int64 // attempts that this node has coordinated
	Parts, Bytes atomic.Int64 // that this node has computed, and has read from other nodes
}

// shuffled is what a query knows of one operator's shuffles.
type shuffled struct {
	failures int
	why      error  // of the last failure
	givenUp  bool   // the operator stays on the coordinator
	summary  string // of the last attempt that succeeded
}

func (s *shuffled) succeeded() bool { return s != nil && s.summary != "" && !s.givenUp }

// flow is a Scan or a moved Join whose tasks are under way.
type flow struct {
	reading
	returned int      // rows, by its tasks
	into     *attempt // that its further tasks keep their rows for; or nil
}

// watch notes the flow of a scan, until end is called.
func (s *scan) watch() (f *flow, end func()) {
	var node operators.Node = s.node
	if s.join != nil {
		node = s.join.node
	}
	f = &flow{}
	put(&s.flows, node, f)
	return f, func() { delete(s.flows, node) }
}

// direct tells a task where to keep its rows.
func (f *flow) direct(t *task) {
	if t.Into = nil; f.into != nil {
		t.Into = f.into.filling
	}
}

// note counts a task that is done, and reports whether further tasks are wanted.
func (f *flow) note(t *task, o *outcome) bool {
	if t.key == nil {
		f.advance(t, o)
	}
	for _, b := range o.batches {
		f.returned += b.N
	}
	if f.into == nil {
		return true
	}
	f.into.reported.Add(int64(o.kept))
	return f.into.ctx.Err() == nil
}

// rowsLeft estimates the rows of an input that have yet to reach the coordinator, if its tasks could keep them.
func (q *query) rowsLeft(s *sql.Shuffle, input int) float64 {
	f := q.flows[s.Paged(input)]
	if f == nil || f.share == 0 {
		return 0
	}
	return float64(f.returned) * max(0, 1-f.share) / f.share
}

// candidates returns the nodes that could take part in a shuffle, this one first.
func (q *query) candidates() []*vnodes.Node {
	var list []*vnodes.Node
	ring := q.Cluster.View().Ring
	self, ok := ring.Node(q.Self)
	if !ok {
		return nil
	}
	for _, n := range ring.Nodes() {
		if _, failed := q.failed.Load(n.ID); !failed && n.ID != q.Self && n.DC == q.DC && q.reachable(n) {
			list = append(list, n)
		}
	}
	return slices.Insert(list, 0, self)
}

// shuffleOf returns nil for an operator that has to stay on the coordinator, whatever its size.
func (q *query) shuffleOf(n operators.Node) *sql.Shuffle {
	s := q.ShuffleOf(n)
	if s == nil || q.private || q.ShuffleRows <= 0 || !fault.Shuffle.Allowed() || q.shuffles[s] != nil && q.shuffles[s].givenUp {
		return nil
	}
	if q.ShuffleRows != ShuffleAll && len(q.Cluster.View().Ring.Nodes()) == 1 {
		return nil
	}
	return s
}

// Substitute implements operators.Substituter. It looks at the first batches of a Group's or Window's input.
func (q *query) Substitute(n operators.Node) operators.Node {
	s := q.shuffleOf(n)
	if _, isJoin := n.(*sql.Join); s == nil || isJoin { // Move is asked about joins
		return n
	}
	return &operators.Feed{Give: func(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
		var result eval.Rows
		input := &operators.Feed{Columns: operators.Outputs(s.Inputs[0])}
		input.Give = func(x *eval.Run, columns eval.Set, yield func(*eval.Batch) bool) {
			next, stop := iter.Pull(operators.RowsOf(x, s.Inputs[0], columns))
			defer stop()
			first, rows := q.sample(s, next)
			if len(first) == 0 {
				return
			}
			all := func(yield func(*eval.Batch) bool) {
				for _, b := range first {
					if !yield(b) {
						return
					}
				}
				for b, ok := next(); ok && yield(b); {
					b, ok = next()
				}
			}
			if result = q.shuffle(x, s, need, []operators.Input{{Rows: rows, Stream: all}}); result == nil {
				all(yield)
			}
		}
		if s.Over(input).Rows(x, need, yield); result != nil { // without an input it has given nothing
			result(yield)
		}
	}}
}

// sample takes the first batch of an input. The first range may be a sliver of the ring, whose few rows tell nothing
// about the rest, so it takes a second one then.
func (q *query) sample(s *sql.Shuffle, next func() (*eval.Batch, bool)) (first []*eval.Batch, rows int) {
	for b, ok := next(); ok; b, ok = next() {
		first, rows = append(first, b), rows+b.N
		f := q.flows[s.Paged(0)]
		if len(first) == 2 || f == nil || f.share >= sliver || q.ShuffleRows == ShuffleAll || f.rows >= eval.BatchRows {
			break
		}
	}
	return first, rows
}

// shuffleJoin is shuffle for a join that does not move now.
func (q *query) shuffleJoin(x *eval.Run, j *sql.Join, need eval.Set, inputs []operators.Input) eval.Rows {
	s := q.shuffleOf(j)
	if s == nil || q.ShuffleRows != ShuffleAll && q.mayMoveLater(j, inputs) {
		return nil
	}
	return q.shuffle(x, s, need, inputs)
}

// mayMoveLater reports whether a join's unfinished inputs are co-located, and the others small enough to broadcast.
func (q *query) mayMoveLater(j *sql.Join, inputs []operators.Input) bool {
	class, leads, bytes := -1, false, 0
	for i, in := range inputs {
		switch {
		case in.All != nil:
			bytes += in.All.Bytes()
		case class >= 0 && j.Together[i] != class:
			return false
		default:
			class, leads = j.Together[i], leads || j.Leads[i]
		}
	}
	return leads && bytes <= MaxBroadcast && q.Moves != MoveNone
}

// stagesFor plans a shuffle and estimates its rows. It returns nil if the shuffle would not pay, or not yet.
func (q *query) stagesFor(s *sql.Shuffle, inputs []operators.Input) (stages []sql.Stage, total float64) {
	rows, small, left := make([]float64, len(inputs)), make([]bool, len(inputs)), 0.0
	open := 0
	for _, in := range inputs {
		if in.All == nil {
			open++
		}
	}
	large := float64(q.ShuffleRows / largeShare)
	for i, in := range inputs {
		more := q.rowsLeft(s, i)
		rows[i], left, total = float64(in.Rows)+more, left+more, total+float64(in.Rows)+more
		if in.All != nil {
			small[i] = rows[i] <= large && in.All.Bytes() <= MaxBroadcast/largeShare
		} else if open > 1 && rows[i] < large {
			return nil, 0
		}
	}
	if total == 0 || left < float64(q.ShuffleRows) && q.ShuffleRows != ShuffleAll {
		return nil, 0
	}
	return s.Stages(rows, small), total
}

// shuffle returns nil if the operator had better go on here, and has then read nothing of the inputs. Otherwise it has
// used them up, and returns the operator's rows: those of the shuffle, or of a new run if the shuffle has failed.
func (q *query) shuffle(x *eval.Run, s *sql.Shuffle, need eval.Set, inputs []operators.Input) eval.Rows {
	stages, rows := q.stagesFor(s, inputs)
	if stages == nil || !fault.Shuffle.Take() {
		return nil
	}
	if q.shuffles[s] == nil {
		put(&q.shuffles, s, &shuffled{})
	}
	state, a := q.shuffles[s], q.newAttempt(x, s)
	defer a.close()
	if x.Pace.Wait(a.open); len(a.members) == 0 || len(a.members) == 1 && q.ShuffleRows != ShuffleAll {
		state.givenUp = true
		return nil
	}
	result, err := a.run(x, stages, rows, need, inputs)
	if eval.Check(context.Cause(x.Ctx)); err == nil {
		q.ShuffleStats.Done.Add(1)
		state.summary = a.summary()
		return result
	}
	q.ShuffleStats.Failed.Add(1)
	lost := false
	x.Pace.Wait(func() { lost = a.dropLost(x.Ctx) })
	state.failures, state.why = state.failures+1, err
	state.givenUp = !lost || state.failures == maxAttempts
	q.Logger.Debug("a shuffle failed; running its operator again", "why", err, "on_this_node", state.givenUp)
	return func(yield func(*eval.Batch) bool) { q.Substitute(s.Of).Rows(x, need, yield) }
}

// explainShuffles returns a line of EXPLAIN ANALYZE for each operator that was shuffled.
func (q *query) explainShuffles() (lines []string) {
	for _, s := range q.Shuffles {
		state := q.shuffles[s]
		if state == nil || state.summary == "" && state.failures == 0 {
			continue
		}
		line := "Shuffle by (" + eval.List(s.Keys) + "): " + state.summary
		if state.givenUp {
			line = "Shuffle by (" + eval.List(s.Keys) + "): given up"
		}
		if state.failures > 0 {
			line += fmt.Sprintf("; failed attempts: %d (%v)", state.failures, state.why)
		}
		lines = append(lines, line)
	}
	return lines
}
