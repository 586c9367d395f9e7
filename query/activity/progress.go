package activity

import (
	"context"
	"sync"
)

// Progress says how far a long statement has come. It is safe for concurrent use. A nil Progress records nothing.
type Progress struct {
	mu   sync.Mutex
	step Step
}

// Step is the state of a Progress.
type Step struct {
	Phase     string `json:"phase,omitempty" doc:"what the statement is doing"`
	RowsDone  int64  `json:"rows_done" doc:"in this phase"`
	RowsTotal int64  `json:"rows_total,omitempty" doc:"an estimate for this phase; absent if it is unknown"`
	Percent   int    `json:"percent,omitempty" doc:"an estimate for this phase; absent if it is unknown"`
}

type progressKey struct{}

// WithProgress returns a context whose work is recorded in p.
func WithProgress(ctx context.Context, p *Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

// ProgressOf returns the progress of the statement that runs in a context, or nil.
func ProgressOf(ctx context.Context) *Progress {
	p, _ := ctx.Value(progressKey{}).(*Progress)
	return p
}

// Phase begins a phase, such as "rewriting table". total estimates its rows, and is 0 if they are unknown.
func (p *Progress) Phase(name string, total int64) {
	p.update(func(s *Step) { *s = Step{Phase: name, RowsTotal: total} })
}

// Add counts a batch of rows in the current phase.
func (p *Progress) Add(rows int) { p.update(func(s *Step) { s.RowsDone += int64(rows) }) }

// Reached estimates the rows of the phase, from the share of them that is done.
func (p *Progress) Reached(share float64) {
	if share > 0 {
		p.update(func(s *Step) { s.RowsTotal, s.Percent = int64(float64(s.RowsDone)/share), int(100*share) })
	}
}

// Step returns the current state.
func (p *Progress) Step() (now Step) {
	p.update(func(s *Step) { now = *s })
	if now.RowsTotal > 0 {
		now.RowsTotal = max(now.RowsTotal, now.RowsDone)
		now.Percent = int(100 * now.RowsDone / now.RowsTotal)
	}
	return now
}

func (p *Progress) update(change func(*Step)) {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		change(&p.step)
	}
}
