// Package activity keeps, for operators, the queries that run on a node and the statistics of its statements. It shows no
// values. Of nodedb, it may import only vnodes/base. Start reading at Board.
package activity

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A node numbers its queries from a random start below maxFirstID, so that an ID names one query in the whole cluster.
const maxFirstID = 1e12

// ErrCancelled is the cause of a context that Cancel ended.
var ErrCancelled = errors.New("the query was cancelled by an operator")

// RunningQuery is one that works on a page of its result.
type RunningQuery struct {
	ID        uint64  `json:"id"`
	Node      string  `json:"node" doc:"the address of the node that coordinates it"`
	Statement string  `json:"statement" doc:"with ? for each value"`
	Keyspace  string  `json:"keyspace"`
	Role      string  `json:"role"`
	Client    string  `json:"client"`
	Seconds   float64 `json:"seconds"`
	Progress  *Step   `json:"progress,omitempty" doc:"of a build, validation, rewrite or load"`

	// Plan is the statement's plan, for the views of pg_catalog. It may be nil.
	Plan any `json:"-" msgpack:"-"`
}

// Board is safe for concurrent use, and ready as it is.
type Board struct {
	// SlowRuns counts the slow requests, and Evicted the tallies that have made room for others.
	SlowRuns, Evicted atomic.Int64

	slowAfter atomic.Int64 // ns; 0: nothing is slow

	tallies [tallySets]tallySet
	adding  sync.Mutex // is held to change tallies

	mu struct {
		sync.Mutex
		lastID  uint64
		running map[uint64]query // bounded by the listeners' workers
	}
}

type query struct {
	RunningQuery
	begun    time.Time
	cancel   context.CancelCauseFunc
	progress *Progress
	tally    *Tally
}

// SetSlow says from how long on a run is slow.
func (b *Board) SetSlow(after time.Duration) { b.slowAfter.Store(int64(after)) }

// Begin lists a query until end is called, and gives the context to run it in. The list shows ProgressOf(ctx). t may be nil.
func (b *Board) Begin(ctx context.Context, q RunningQuery, t *Tally) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.running == nil {
		b.mu.running, b.mu.lastID = map[uint64]query{}, rand.Uint64N(maxFirstID)
	}
	b.mu.lastID++
	id := b.mu.lastID
	b.mu.running[id] = query{q, time.Now(), cancel, ProgressOf(ctx), t}
	t.addRunning(1)
	return ctx, func() {
		cancel(nil)
		t.addRunning(-1)
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.mu.running, id)
	}
}

// Running gives the oldest first.
func (b *Board) Running() []RunningQuery {
	all := []RunningQuery{}
	b.mu.Lock()
	for id, q := range b.mu.running {
		q.ID, q.Seconds = id, time.Since(q.begun).Seconds()
		if step := q.progress.Step(); step != (Step{}) {
			q.Progress = &step
		}
		all = append(all, q.RunningQuery)
	}
	b.mu.Unlock()
	for i := range all {
		all[i].Statement = WithoutValues(all[i].Statement)
	}
	slices.SortFunc(all, func(a, b RunningQuery) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// Cancel ends a query's context; false: it doesn't run.
func (b *Board) Cancel(id uint64) bool {
	b.mu.Lock()
	q, runs := b.mu.running[id]
	b.mu.Unlock()
	if runs {
		q.cancel(ErrCancelled)
	}
	return runs
}
