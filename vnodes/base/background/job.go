package background

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Job is work that is repeated. Any of AtStart, Pause, Tick and Wake starts a run, and runs of Step never overlap.
type Job struct {
	Name    string          // in snake_case; operators see it
	AtStart bool            // the first run starts at once
	Pause   time.Duration   // before the first run, and from the end of a run to the next; 0: none is scheduled
	Tick    time.Duration   // a fixed period that other runs do not shift; 0: none
	Wake    <-chan struct{} // may be nil
	// Control says that requests or other nodes wait for the job, so that it never waits for the scheduler.
	Control bool
	// Step is one run. Its error becomes the job's last error, unless ctx has ended.
	Step func(ctx context.Context, run *Run) error
}

// Run lets a Step steer its job. Only the step's own goroutine may use it.
type Run struct {
	// Ticked says that Job.Tick started this run.
	Ticked bool

	ctx    context.Context
	record *record
	tasks  *sync.WaitGroup

	pause     time.Duration
	scheduled bool // the pause is valid
	wake      <-chan struct{}
	skipped   bool
	finished  bool
}

// After replaces Job.Pause once. Without a positive duration, the next run starts at once.
func (r *Run) After(d time.Duration) { r.pause, r.scheduled = d, true }

// WakeOn names a further channel that starts the next run.
func (r *Run) WakeOn(c <-chan struct{}) { r.wake = c }

// Skip says that the step only looked for work. Unless it fails, it does not count as a run.
func (r *Run) Skip() { r.skipped = true }

// Drained says that no work is left. The job then stops failing, also if the work that failed was dropped.
func (r *Run) Drained() { r.record.clearFailure() }

// Finish makes this run the job's last.
func (r *Run) Finish() { r.finished = true }

// Begin notes a task that may outlast the step. The task counts as a run of its own, and Loop waits for it. Any
// goroutine may call end, once.
func (r *Run) Begin() (end func(error)) {
	ctx, rec, tasks, began := r.ctx, r.record, r.tasks, r.record.begin()
	tasks.Add(1)
	return func(err error) {
		rec.end(began, ctx.Err() == nil, err)
		tasks.Done()
	}
}

// Go begins a task, and runs it on a goroutine of its own.
func (r *Run) Go(task func() error) {
	end := r.Begin()
	go func() { end(task()) }()
}

// Loop runs a job on the caller's goroutine. It returns when ctx has ended or the job has finished, and its tasks too.
func Loop(ctx context.Context, job Job) {
	list, _ := ctx.Value(listKey{}).(*jobList)
	rec := list.record(job.Name)
	ctx = context.WithValue(ctx, recordKey{}, rec)
	if list != nil {
		ctx = list.scheduler.ForJob(ctx, job.Name)
	}
	if job.Control {
		ctx = sched.AsControl(ctx)
	}
	var tasks sync.WaitGroup
	defer rec.finish()
	defer tasks.Wait()
	var ticks <-chan time.Time
	if job.Tick > 0 {
		ticker := time.NewTicker(job.Tick)
		defer ticker.Stop()
		ticks = ticker.C
	}
	fresh := Run{ctx: ctx, record: rec, tasks: &tasks, pause: job.Pause, scheduled: job.Pause > 0}
	run := fresh
	if job.AtStart {
		run.After(0)
	}
	for !run.finished {
		ticked := run.awaitNext(ticks, job.Wake)
		if ctx.Err() != nil {
			return
		}
		run = fresh
		run.Ticked = ticked
		began := rec.begin()
		err := job.Step(ctx, &run)
		rec.end(began, ctx.Err() == nil && (err != nil || !run.skipped), err)
	}
}

// awaitNext waits until the run after r is due, or the context ends.
func (r *Run) awaitNext(ticks <-chan time.Time, wake <-chan struct{}) (ticked bool) {
	var due <-chan time.Time
	if r.scheduled {
		if r.pause <= 0 {
			return false
		}
		timer := time.NewTimer(r.pause)
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-ticks:
		return true
	case <-due:
	case <-wake:
	case <-r.wake:
	case <-r.ctx.Done():
	}
	return false
}

// Signal wakes the receiver of a channel of capacity 1, such as Job.Wake, unless a signal is waiting already.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for a time, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
