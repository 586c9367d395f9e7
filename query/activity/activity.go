// Package activity keeps, for operators, the queries that run on a node and the statements that were slow. It shows no values. It imports nothing of nodedb.
// Start reading at Board.
package activity

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// MaxSlow is how many slow runs are kept; the oldest go first.
const MaxSlow = 1000

// ErrCancelled is the cause of a context that Cancel ended.
var ErrCancelled = errors.New("the query was cancelled by an operator")

// RunningQuery is one that works on a page of its result.
type RunningQuery struct {
	ID        uint64  `json:"id"`
	Statement string  `json:"statement" doc:"with ? for each value"`
	Keyspace  string  `json:"keyspace"`
	Role      string  `json:"role"`
	Client    string  `json:"client"`
	Seconds   float64 `json:"seconds"`
	Progress  *Step   `json:"progress,omitempty" doc:"of a build, validation, rewrite or load"`

	// Plan is the statement's plan, for the views of pg_catalog. It may be nil.
	Plan any `json:"-"`
}

// SlowStatement sums up slow runs that differ in their values alone.
type SlowStatement struct {
	Statement   string    `json:"statement" doc:"with ? for each value"`
	Keyspace    string    `json:"keyspace"`
	Times       int       `json:"times"`
	Seconds     float64   `json:"seconds" doc:"total time of all runs"`
	MostSeconds float64   `json:"most_seconds"`
	Last        time.Time `json:"last"`
}

// Board is safe for concurrent use, and ready as it is. Values are taken out of texts when somebody looks: an overloaded node, where all is slow, has no time for that.
type Board struct {
	slowAfter atomic.Int64 // ns; 0: nothing is slow

	mu struct {
		sync.Mutex
		lastID  uint64
		running map[uint64]query // bounded by the listeners' workers
		slow    []slowRun
	}
}

type query struct {
	RunningQuery
	begun    time.Time
	cancel   context.CancelCauseFunc
	progress *Progress
}

type slowRun struct {
	keyspace, text string
	took           time.Duration
	ended          time.Time
}

// SetSlow says from how long on a run is slow.
func (b *Board) SetSlow(after time.Duration) { b.slowAfter.Store(int64(after)) }

// Took is told of a run that has ended. One that wasn't slow costs a comparison.
func (b *Board) Took(keyspace, text string, took time.Duration) {
	if after := b.slowAfter.Load(); after == 0 || int64(took) < after {
		return
	}
	run := slowRun{keyspace, strings.Clone(text[:min(len(text), maxText+1)]), took, time.Now()}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.slow = append(b.mu.slow[max(0, len(b.mu.slow)+1-MaxSlow):], run)
}

// Slow gives first the statements whose slow runs took longest together.
func (b *Board) Slow() []SlowStatement {
	b.mu.Lock()
	runs := slices.Clone(b.mu.slow)
	b.mu.Unlock()
	all, places := []SlowStatement{}, map[[2]string]int{}
	for _, run := range runs {
		name := [2]string{run.keyspace, WithoutValues(run.text)}
		if _, known := places[name]; !known {
			places[name] = len(all)
			all = append(all, SlowStatement{Keyspace: name[0], Statement: name[1]})
		}
		s := &all[places[name]]
		s.Times++
		s.Seconds += run.took.Seconds()
		s.MostSeconds, s.Last = max(s.MostSeconds, run.took.Seconds()), run.ended.UTC()
	}
	slices.SortStableFunc(all, func(a, b SlowStatement) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return all
}

// Begin lists a query until end is called, and gives the context to run it in. The list shows ProgressOf(ctx).
func (b *Board) Begin(ctx context.Context, q RunningQuery) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.running == nil {
		b.mu.running = map[uint64]query{}
	}
	b.mu.lastID++
	id := b.mu.lastID
	b.mu.running[id] = query{q, time.Now(), cancel, ProgressOf(ctx)}
	return ctx, func() {
		cancel(nil)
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
