// Package background runs the maintenance work of a node. Start reading at Job.
//
// A Runner owns the goroutines, and keeps a Status for each Job. A job finds its runner through the context, so a
// component needs no wiring besides being started with the runner's context:
//
//	runner.Go(func() { keeper.Run(runner.Context()) })
//
//	func (k *Keeper) Run(ctx context.Context) {
//		background.Loop(ctx, background.Job{Name: "retention", Tick: k.Interval, Wake: k.wake, Step: k.pass})
//	}
//
// Under any other context, as in a component's tests, the job runs the same way and is listed nowhere.
//
// A job's context belongs to the class Maintenance of the scheduler. The Pacer has the throttles that settings change.
//
// The package recovers no panic and logs nothing: a job knows which of its errors deserve a line. It uses only timers
// and channels to wait, and makes no random choice, so it runs under testing/synctest. Loops of
// a protocol, such as gossip and connections, are not jobs.
package background

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Runner owns background goroutines. It is safe for concurrent use.
type Runner struct {
	Pacer *Pacer

	jobs    *jobList
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// jobList has the records of a node's jobs, by name.
type jobList struct {
	mu      sync.Mutex
	records map[string]*record

	scheduler *sched.Scheduler
}

// The keys of a context's values.
type (
	listKey   struct{} // *jobList
	recordKey struct{} // *record
)

// NewRunner returns the runner of a node, and registers its metrics. m and s may be nil.
func NewRunner(m *metrics.Registry, s *sched.Scheduler) *Runner {
	r := newRunner(&Pacer{}, &jobList{records: map[string]*record{}, scheduler: s})
	counter := func(name, help string, value func(*Status) int64) {
		m.CounterVecFunc(name, help, []string{"name"}, func(emit metrics.Emit) {
			for _, s := range r.Jobs() {
				emit(float64(value(&s)), s.Name)
			}
		})
	}
	counter("nodedb_job_runs_total", "Runs of a background job that have ended.", func(s *Status) int64 { return s.Runs })
	counter("nodedb_job_failures_total", "Runs of a background job that have failed.", func(s *Status) int64 { return s.Failures })
	return r
}

func newRunner(pacer *Pacer, jobs *jobList) *Runner {
	r := &Runner{Pacer: pacer, jobs: jobs}
	r.ctx, r.cancel = context.WithCancel(context.WithValue(context.Background(), listKey{}, jobs))
	return r
}

// Child returns a runner that shares r's pacer and list of jobs, but is stopped and waited for separately. The store
// has one, because it closes after everything else. The child of nil shares nothing.
func (r *Runner) Child() *Runner {
	if r == nil {
		return NewRunner(nil, nil)
	}
	return newRunner(r.Pacer, r.jobs)
}

// Scheduler returns the node's scheduler, or nil.
func (r *Runner) Scheduler() *sched.Scheduler { return r.jobs.scheduler }

// Context returns the context for the runner's jobs. Stop ends it.
func (r *Runner) Context() context.Context { return r.ctx }

// Go calls f on a goroutine that Wait waits for.
func (r *Runner) Go(f func()) { r.running.Go(f) }

// Start runs a job on a goroutine of its own, until Stop.
func (r *Runner) Start(job Job) { r.Go(func() { Loop(r.ctx, job) }) }

// Do calls work, and lists that as a run of a job. It is for work that an operator starts.
func (r *Runner) Do(ctx context.Context, name string, work func(context.Context) error) error {
	rec := r.jobs.record(name)
	began := rec.begin()
	err := work(r.Scheduler().ForJob(context.WithValue(ctx, recordKey{}, rec), name))
	rec.end(began, ctx.Err() == nil, err)
	return err
}

// Stop tells all goroutines to end.
func (r *Runner) Stop() { r.cancel() }

// Wait returns when all goroutines have ended.
func (r *Runner) Wait() { r.running.Wait() }

// Jobs returns the status of every job that has started, sorted by name.
func (r *Runner) Jobs() []Status {
	r.jobs.mu.Lock()
	defer r.jobs.mu.Unlock()
	all := make([]Status, 0, len(r.jobs.records))
	for _, name := range slices.Sorted(maps.Keys(r.jobs.records)) {
		all = append(all, r.jobs.records[name].snapshot())
	}
	return all
}

// record returns the record of a job. That of a nil list is listed nowhere.
func (l *jobList) record(name string) *record {
	if l == nil {
		return &record{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records[name] == nil {
		l.records[name] = &record{status: Status{Name: name}}
	}
	return l.records[name]
}
