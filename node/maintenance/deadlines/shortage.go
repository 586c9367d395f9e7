package deadlines

import (
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/host/doctor"
)

const (
	// waitingShare is the part of the time that work must have waited for something, for that to be its bottleneck.
	waitingShare = 0.25
	// longQueueing is the mean wait of short requests from which the machine is too small.
	longQueueing = 5 * time.Millisecond
)

// sample has a node's counters at one moment.
type sample struct {
	at       time.Time
	jobs     map[string]jobSample
	requests int64         // see sched.Scheduler.Requests
	queued   time.Duration // by those requests
}

type jobSample struct {
	urgency           int
	waited, throttled time.Duration // for the scheduler, and for its throttle
}

// shortageOf says what the node lacked during some samples. A job that is behind, but waits neither for the scheduler
// nor for a throttle, is not listed: it waits for another node, and a larger machine would not help.
func shortageOf(samples []sample) (s doctor.Shortage) {
	first, last := samples[0], samples[len(samples)-1]
	much := time.Duration(waitingShare * float64(last.at.Sub(first.at)))
	for _, name := range slices.Sorted(maps.Keys(last.jobs)) {
		before, now := first.jobs[name], last.jobs[name]
		waited, throttled := now.waited-before.waited, now.throttled-before.throttled
		wasCalm := slices.ContainsFunc(samples, func(s sample) bool { return s.jobs[name].urgency < highUrgency })
		switch {
		case wasCalm || max(waited, throttled) <= much:
		case throttled > waited:
			s.Throttled = append(s.Throttled, name)
		default:
			s.Starved = append(s.Starved, name)
		}
	}
	queued := last.queued - first.queued
	if each := queued / time.Duration(max(last.requests-first.requests, 1)); queued > much && each >= longQueueing {
		s.Queueing = each
	}
	return s
}
