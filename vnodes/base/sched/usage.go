package sched

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

const (
	// MaxRoles is how many roles have their usage listed. Further roles are scheduled alike, and listed as OtherRoles.
	MaxRoles = 1000
	// OtherRoles is the owner of those roles' usage.
	OtherRoles = "(other)"

	// The CPU time of a request of size 1 is estimated every priceEvery, within these bounds.
	priceEvery         = 100 * time.Millisecond
	minPrice, maxPrice = 2 * time.Microsecond, 100 * time.Microsecond
)

// account is the usage of one role or job.
type account struct {
	id        uint64
	job       bool
	urgency   atomic.Uint32 // of a job
	throttled atomic.Int64  // nanoseconds
	classes   [classes]struct{ cpu, waited atomic.Int64 }
	requests  atomic.Int64 // the sum of their sizes
	priced    int64        // requests whose CPU time is in classes; under accounts.mu

	// charged is classes[].cpu as of the last settlement, and used is the part of it that Usage reports. Both are under
	// accounts.mu.
	charged, used [classes]time.Duration
}

type accountKey struct {
	owner string
	job   bool
}

// accounts has the usage of a node.
//
// Slices are timed. A short request runs on several goroutines and shares batches with others, so it can't be. Instead,
// the CPU time of the process outside slices is divided among the requests by their sizes.
//
// A slice is timed by the clock, so it includes the time for which its thread had no core. What is reported is therefore
// scaled down to the CPU time of the process.
type accounts struct {
	all     atomic.Pointer[map[accountKey]*account] // copied on write
	cpuTime func() time.Duration

	mu        sync.Mutex
	pricedAt  time.Duration
	unsliced  time.Duration // CPU time outside slices until then
	process   time.Duration // all CPU time until then
	lastPrice time.Duration
}

func (a *accounts) init(cpuTime func() time.Duration) {
	a.all.Store(&map[accountKey]*account{})
	a.cpuTime, a.unsliced, a.lastPrice = cpuTime, cpuTime(), minPrice
	a.process = a.unsliced
}

func (a *accounts) of(tag Tag) *account {
	key, all := accountKey{tag.Owner, tag.Class == Maintenance}, *a.all.Load()
	found := all[key]
	if found == nil && !key.job && len(all) >= MaxRoles {
		key.owner = OtherRoles
		found = all[key]
	}
	if found != nil {
		return found
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	grown := maps.Clone(*a.all.Load())
	if grown[key] == nil {
		grown[key] = &account{id: hash(key.owner), job: key.job}
		a.all.Store(&grown)
	}
	return grown[key]
}

// price returns the recent CPU time of a request of size 1.
func (a *accounts) price(now time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now-a.pricedAt >= priceEvery {
		a.settle(now)
	}
	return a.lastPrice
}

// settle charges for the requests since the last call. REQUIRES: mu.
func (a *accounts) settle(now time.Duration) {
	all, process := *a.all.Load(), a.cpuTime()
	unsliced := process
	var requests int64
	for _, acc := range all {
		unsliced -= time.Duration(acc.classes[Bulk].cpu.Load() + acc.classes[Maintenance].cpu.Load())
		requests += acc.requests.Load() - acc.priced
	}
	if requests > 0 {
		a.lastPrice = min(max((unsliced-a.unsliced)/time.Duration(requests), minPrice), maxPrice)
	}
	for _, acc := range all {
		n := acc.requests.Load() - acc.priced
		acc.priced += n
		acc.classes[Short].cpu.Add(n * int64(a.lastPrice))
	}
	a.apportion(all, process)
	a.pricedAt, a.unsliced, a.process = now, unsliced, process
}

// apportion adds the charges since the last settlement to the reported times. Together they get no more than the process
// has used meanwhile, unless the system doesn't report that. REQUIRES: mu.
func (a *accounts) apportion(all map[accountKey]*account, process time.Duration) {
	var sum time.Duration
	for _, acc := range all {
		for class := range classes {
			sum += time.Duration(acc.classes[class].cpu.Load()) - acc.charged[class]
		}
	}
	scale := 1.0
	if available := max(process-a.process, 0); process > 0 && sum > available {
		scale = float64(available) / float64(sum)
	}
	for _, acc := range all {
		for class := range classes {
			charged := time.Duration(acc.classes[class].cpu.Load())
			acc.used[class] += time.Duration(scale * float64(charged-acc.charged[class]))
			acc.charged[class] = charged
		}
	}
}

// Count accounts for a short request that another node has admitted. size is as for Admit.
func (s *Scheduler) Count(tag Tag, size int) {
	if s != nil && tag.Class == Short {
		s.accounts.of(tag).requests.Add(int64(size))
	}
}

// Requests returns the sum of the sizes of all short requests so far.
func (s *Scheduler) Requests() (sum int64) {
	for _, acc := range *s.accounts.all.Load() {
		sum += acc.requests.Load()
	}
	return sum
}

// NoteThrottled accounts for a wait for an operator's throttle, which no share can shorten.
func (f *Flow) NoteThrottled(waited time.Duration) {
	if f != nil {
		f.account.throttled.Add(int64(waited))
	}
}

// Throttled returns the sum of a job's waits for its throttle.
func (s *Scheduler) Throttled(job string) time.Duration {
	return time.Duration(s.accounts.of(Tag{Class: Maintenance, Owner: job}).throttled.Load())
}

// SetUrgency says how far a job is behind, from 0 to MaxUrgency. Its share grows accordingly, on other nodes too.
func (s *Scheduler) SetUrgency(job string, urgency int) {
	if s != nil {
		s.accounts.of(Tag{Class: Maintenance, Owner: job}).urgency.Store(uint32(min(max(urgency, 0), MaxUrgency)))
	}
}

// Urgency returns what SetUrgency has set for a job.
func (s *Scheduler) Urgency(job string) int {
	if s == nil {
		return 0
	}
	return int(s.accounts.of(Tag{Class: Maintenance, Owner: job}).urgency.Load())
}

// Usage is the time of one class and owner since the node started.
type Usage struct {
	Class   Class
	Owner   string
	CPU     time.Duration // an estimate for the class Short
	Waited  time.Duration // by all its tasks and connections together
	Urgency int           // of a job, now
}

// Usage lists the classes and owners that have run or are behind, in that order.
func (s *Scheduler) Usage() []Usage {
	s.accounts.mu.Lock()
	defer s.accounts.mu.Unlock()
	s.accounts.settle(s.now())
	var all []Usage
	for key, acc := range *s.accounts.all.Load() {
		for class := range classes {
			times := &acc.classes[class]
			u := Usage{class, key.owner, acc.used[class], time.Duration(times.waited.Load()), 0}
			if class == Maintenance {
				u.Urgency = int(acc.urgency.Load())
			}
			if acc.charged[class] > 0 || u.Waited > 0 || u.Urgency > 0 {
				all = append(all, u)
			}
		}
	}
	slices.SortFunc(all, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(a.Class, b.Class), cmp.Compare(a.Owner, b.Owner))
	})
	return all
}

func (s *Scheduler) register(m *metrics.Registry) {
	counter := func(name, help string, value func(Usage) time.Duration) {
		m.CounterVecFunc(name, help, []string{"class", "owner"}, func(emit metrics.Emit) {
			for _, u := range s.Usage() {
				emit(value(u).Seconds(), u.Class.String(), u.Owner)
			}
		})
	}
	counter("nodedb_scheduler_cpu_seconds_total", "CPU time by class, and by role or job. That of short requests is estimated.",
		func(u Usage) time.Duration { return u.CPU })
	counter("nodedb_scheduler_wait_seconds_total", "Time that work has waited for the scheduler, by class, and by role or job.",
		func(u Usage) time.Duration { return u.Waited })
}
