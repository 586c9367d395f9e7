package background

import (
	"context"
	"strings"
	"sync"
	"time"
)

// The states of a job.
const (
	Idle     = "idle"
	Running  = "running"
	Failing  = "failing" // its last run failed, and it waits for the next
	Finished = "finished"
)

// maxErrorBytes bounds the text of a last error.
const maxErrorBytes = 1000

// Status describes a job since the node started.
type Status struct {
	Name     string    `json:"name"`
	State    string    `json:"state" enum:"idle,running,failing,finished" doc:"failing: its last run failed"`
	Done     int64     `json:"done" doc:"progress of the current run, in units"`
	Total    int64     `json:"total"`
	Unit     string    `json:"unit,omitempty" doc:"absent if the job reports no progress now"`
	Runs     int64     `json:"runs"`
	Failures int64     `json:"failures"`
	LastRun  time.Time `json:"last_run,omitzero" doc:"when the last completed run began"`
	// LastError may quote keys and values of any table, so only superusers may see it.
	LastError   string    `json:"last_error,omitempty" doc:"it stays after later runs succeed"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
}

// record keeps the status of a job.
type record struct {
	mu       sync.Mutex
	status   Status // without State
	active   int    // steps and tasks under way
	failing  bool
	finished bool
}

// Progress reports how far the job that ctx belongs to has come. Outside a job it does nothing.
func Progress(ctx context.Context, done, total int64, unit string) {
	if r, ok := ctx.Value(recordKey{}).(*record); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.status.Done, r.status.Total, r.status.Unit = done, total, unit
	}
}

// Count records a run that has just ended, for a job whose tasks repeat their work by themselves. Outside a job, or
// after ctx has ended, it does nothing.
func Count(ctx context.Context, err error) {
	if r, ok := ctx.Value(recordKey{}).(*record); ok {
		r.end(r.begin(), ctx.Err() == nil, err)
	}
}

func (r *record) begin() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active++
	return time.Now()
}

func (r *record) end(began time.Time, counts bool, err error) {
	var text string
	if err != nil {
		text = strings.ReplaceAll(err.Error(), "\n", "; ")
		text = strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "?")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.status
	if r.active--; r.active == 0 {
		s.Done, s.Total, s.Unit = 0, 0, ""
	}
	if !counts {
		return
	}
	s.Runs++
	s.LastRun, r.failing = began, err != nil
	if r.failing {
		s.Failures++
		s.LastError, s.LastErrorAt = text, time.Now()
	}
}

func (r *record) clearFailure() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failing = false
}

func (r *record) finish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.finished = true
}

func (r *record) snapshot() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.status
	switch {
	case r.active > 0:
		s.State = Running
	case r.finished:
		s.State = Finished
	case r.failing:
		s.State = Failing
	default:
		s.State = Idle
	}
	return s
}
