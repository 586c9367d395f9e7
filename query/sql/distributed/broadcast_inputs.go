package distributed

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

const (
	maxHosted  = 128              // joins of other nodes whose small inputs are kept
	hostedIdle = 10 * time.Second // after its last task one is forgotten
)

// smallInput is an input of a join as it is sent. The zero value is one that the tasks read.
type smallInput struct {
	Columns eval.Set
	Count   int
	Rows    []byte // frames of columns
	Own     bool   // no rows are sent: it is a lookup table
}

func (q *query) encode(node *sql.Join, inputs []operators.Input) []smallInput {
	list := make([]smallInput, len(inputs))
	for i, in := range inputs {
		if in.All == nil {
			continue
		}
		s := &list[i]
		s.Columns = operators.Outputs(&operators.Constants{Batch: in.All})
		if s.Own = q.hasCopies(node.Scans[i]); !s.Own {
			s.Count, s.Rows = in.All.N, in.All.AppendColumns(nil, s.Columns.List())
		}
	}
	return list
}

// receive makes tables of the small inputs of another node's join. They count as the memory of a query here.
func (q *query) receive(ctx context.Context, t *joinTask, list []smallInput) (g *guest) {
	node := q.Joins[t.Number]
	shape, tables := node.Shape(), operators.NewTables(q.Pool)
	defer func() {
		if g == nil {
			tables.Close()
		}
	}()
	if len(list) != len(shape.Inputs) {
		eval.Fail(errTask)
	}
	x := q.newRun(ctx)
	defer x.Close()
	small, bytes := make([]operators.Node, len(list)), 0
	for i, in := range list {
		input := *shape.Inputs[i]
		need := t.Need.Or(shape.Uses()).And(operators.Outputs(input))
		switch bytes += len(in.Rows); {
		case in.Own && q.hasCopies(node.Scans[i]):
			small[i] = tables.Read(x, input, need)
		case in.Count == 0 && node.Scans[i] != nil:
		case in.Count <= 0 || in.Count > MaxBroadcast/4 || bytes > 2*MaxBroadcast || !need.In(in.Columns):
			eval.Fail(errTask)
		default:
			small[i] = tables.Add(q.decode(in), operators.Outputs(input))
		}
	}
	return &guest{tables: tables, small: small}
}

// decode returns the rows of a small input as one batch.
func (q *query) decode(in smallInput) *eval.Batch {
	parts := eval.DecodeColumns(in.Rows, in.Columns.List(), q.TypesOf(in.Columns))
	if len(parts) == 0 {
		eval.Fail(errTask)
	}
	rows := parts[0]
	if len(parts) > 1 {
		rows = eval.Splice(parts)
	}
	if rows.N != in.Count {
		eval.Fail(errTask)
	}
	for _, c := range in.Columns.List() {
		rows.Cols[c].Check()
	}
	return rows
}

// guest is the small inputs of another node's join.
type guest struct {
	tables *operators.Tables
	small  []operators.Node
	wanted context.Context // ends when it is forgotten
	end    context.CancelFunc

	// Guarded by hosted.mu:
	tasks int
	idle  *time.Timer
}

// hosted keeps guests between their tasks. It only saves sending them again: any may be forgotten between two tasks.
type hosted struct {
	mu   sync.Mutex
	byID map[joinID]*guest
}

// enter gives a join's guest for one task, or else fresh, which may be nil.
func (h *hosted) enter(id joinID, fresh *guest) *guest {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.byID[id]
	switch {
	case g == nil && fresh == nil:
		return nil
	case g == nil && len(h.byID) < maxHosted:
		g = fresh
		g.wanted, g.end = context.WithCancel(context.Background())
		g.idle = time.AfterFunc(hostedIdle, func() { h.forget(id) })
		if h.byID == nil {
			h.byID = map[joinID]*guest{}
		}
		h.byID[id] = g
	case fresh != nil:
		if fresh.tables.Close(); g == nil {
			eval.Fail(errors.New("the node cannot accept more distributed joins"))
		}
	}
	g.tasks++
	g.idle.Stop()
	return g
}

func (h *hosted) leave(g *guest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch g.tasks--; {
	case g.tasks > 0:
	case g.wanted.Err() != nil:
		g.tables.Close()
	default:
		g.idle.Reset(hostedIdle)
	}
}

// forget ends a join's tasks, and gives its memory back after the last.
func (h *hosted) forget(id joinID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drop(id)
}

// drop REQUIRES: mu is held.
func (h *hosted) drop(id joinID) {
	g := h.byID[id]
	if g == nil {
		return
	}
	delete(h.byID, id)
	g.idle.Stop()
	if g.end(); g.tasks == 0 {
		g.tables.Close()
	}
}

func (h *hosted) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.byID {
		h.drop(id)
	}
}
