package deadlines

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

const (
	checkEvery = 5 * time.Second
	// windowSamples span the minute for which a shortage must last.
	windowSamples = int(time.Minute/checkEvery) + 1
	// lagChecks is how often in a target repair's lag is computed, which takes a look at every range of every table.
	lagChecks = 200
)

// freeingJobs free disk space, as purging does.
var freeingJobs = []string{"blob_reclaim", "blob_rewrite", "s3_garbage_collection", "series_retention"}

// Watcher sets the urgencies of a node's jobs, and watches those that set their own. It is safe for concurrent use.
type Watcher struct {
	Scheduler    *sched.Scheduler
	RepairTarget time.Duration
	RepairLag    func() time.Duration
	Backlog      func() purge.Backlog
	Disk         func() Disk

	shortage atomic.Pointer[doctor.Shortage]

	// These belong to the goroutine of Run.
	samples    []sample
	lagChecked time.Time
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	background.Loop(ctx, background.Job{Name: "deadline_check", Control: true, Pause: checkEvery, Step: w.check})
}

func (w *Watcher) check(context.Context, *background.Run) error {
	if time.Since(w.lagChecked) >= w.RepairTarget/lagChecks {
		w.lagChecked = time.Now()
		w.Scheduler.SetUrgency(stream.RepairJob, repairUrgency(w.RepairLag(), w.RepairTarget))
	}
	disk := w.Disk()
	// Purge rounds repair too. Their sessions must not hold up those of urgent repair in the queues of other nodes.
	w.Scheduler.SetUrgency(purge.Job, max(purgeUrgency(disk, w.Backlog()), w.Scheduler.Urgency(stream.RepairJob)))
	for _, job := range freeingJobs {
		w.Scheduler.SetUrgency(job, diskUrgency(disk))
	}
	if w.samples = append(w.samples, w.sample()); len(w.samples) == windowSamples {
		w.shortage.Store(new(shortageOf(w.samples)))
		w.samples = w.samples[1:]
	}
	return nil
}

func (w *Watcher) sample() sample {
	s := sample{at: time.Now(), jobs: map[string]jobSample{}, requests: w.Scheduler.Requests()}
	for _, u := range w.Scheduler.Usage() {
		if u.Class == sched.Short {
			s.queued += u.Waited
		}
		if u.Urgency > 0 {
			s.jobs[u.Owner] = jobSample{u.Urgency, u.Waited, w.Scheduler.Throttled(u.Owner)}
		}
	}
	return s
}

// Shortage says what the node has lacked for the last minute.
func (w *Watcher) Shortage() doctor.Shortage {
	if s := w.shortage.Load(); s != nil {
		return *s
	}
	return doctor.Shortage{}
}

// Measure registers the gauge of urgency.
func (w *Watcher) Measure(r *metrics.Registry) {
	r.GaugeVecFunc("nodedb_job_urgency",
		"How far a background job is behind, from 0 to 7. At 7, maintenance gets as much CPU as all clients together.",
		[]string{"name"}, func(emit metrics.Emit) {
			urgencies := map[string]int{stream.RepairJob: 0, purge.Job: 0}
			for _, u := range w.Scheduler.Usage() {
				if u.Class == sched.Maintenance {
					urgencies[u.Owner] = u.Urgency
				}
			}
			for name, urgency := range urgencies {
				emit(float64(urgency), name)
			}
		})
}
