package sched

import (
	"cmp"
	"time"
)

// The weights under saturation. A role's weight is its shares times that of the class.
const (
	clientsWeight = 8 // of all clients together; maintenance has 1, plus its urgency
	shortWeight   = 4 // Bulk has 1

	// DefaultShares are those of a role without a service level.
	DefaultShares = 1000
)

const (
	// firstSlice is how long a request runs before it counts as bulk work.
	firstSlice = 500 * time.Microsecond
	// pollEvery is how often some core looks for requests while long work has all cores. A slice is that times the cores.
	pollEvery = 100 * time.Microsecond
	// maxHurriedSlice bounds that slice on a large machine.
	maxHurriedSlice = time.Millisecond
	// quietSlice is the slice of a node that has served no short request for memory.
	quietSlice = 8 * time.Millisecond
	// maxSlice bounds a slice that makes up for a long wait, and the charge for a slice that has overrun.
	maxSlice = 20 * time.Millisecond
	// creditSlices is how many slices a flow may make up for after a moment without work.
	creditSlices = 8
	// maxUnpolled is how many slices in a row may follow each other without a look for requests.
	maxUnpolled = 8
	// memory is how long a node expects more of the requests and clients that it has seen.
	memory = time.Second
	// quotaUse is the part of a CPU quota up to which long work runs beside requests, and quotaBurst its tolerance.
	quotaUse   = 0.85
	quotaBurst = 2 * time.Millisecond
)

// Level is what a role's service level says about scheduling.
type Level struct {
	Shares int  // 0: DefaultShares
	Batch  bool // its short requests weigh as little as its bulk work
}

// pathOf places work in the queue's tree: clients or maintenance, then the owner and class, the host, and the connection.
func pathOf(tag Tag, level Level) path {
	group := hash(tag.Owner)<<3 | uint64(tag.Class)
	if tag.Class == Maintenance {
		weight := 1 + float64(tag.Urgency)
		return path{{1, weight}, {group, weight}, {0, 1}, {tag.Client, 1}}
	}
	if tag.Urgency > 0 { // others may wait for its locks, so it must not queue behind its own role
		group, level = group|4, Level{}
	}
	weight := float64(level.Shares)
	if level.Shares <= 0 {
		weight = DefaultShares
	}
	if tag.Class == Short && !level.Batch {
		weight *= shortWeight
	}
	return path{{0, clientsWeight}, {group, weight}, {tag.Client >> portBits, 1}, {tag.Client, 1}}
}

// guaranteed is the CPU time that queued work gets for each second that unqueued work keeps all cores busy.
func guaranteed(tag Tag) float64 {
	switch tag.Class {
	case Short:
		return 0.5
	case Bulk:
		return 1.0 / shortWeight
	}
	return (1 + float64(tag.Urgency)) / clientsWeight
}

// waiter is a task that waits for a slice, or a burst of short requests.
type waiter struct {
	tag   Tag
	path  path
	cost  time.Duration // the requests' estimate; or the slice, once it is granted
	gone  bool          // it has stopped waiting
	ready chan struct{}
}

// policy decides who runs next, and for how long. It is pure: times and measurements are passed in.
type policy struct {
	cores int
	quota float64   // in cores; 0: none that is below cores
	queue fairQueue // of *waiter

	hurriedUntil   time.Duration // short requests are being served
	contendedUntil time.Duration // several clients are active
	swept          time.Duration

	excess   time.Duration // recent time of slices, beyond what leaves most of a core free
	excessAt time.Duration

	polled  time.Duration // when the last round was
	granted time.Duration // its slice
	// owed is how much of its guaranteed time the queue has not got, for each core. It is negative on a node with spare
	// capacity, so that a single stall makes no slice longer.
	owed      time.Duration
	guarantee float64 // of the first waiter in the last round

	overQuota          time.Duration
	quotaAt, quotaUsed time.Duration
}

func (p *policy) hurried(now time.Duration) bool { return now < p.hurriedUntil }

func (p *policy) slice(now time.Duration) time.Duration {
	if p.hurried(now) {
		return min(pollEvery*time.Duration(p.cores), maxHurriedSlice)
	}
	return quietSlice
}

// lullSlice is the slice of maintenance between rare requests: a quarter of the time since the last one. The shortest
// slices cost a quarter of a job's rate, which a trickle of requests must not.
func (p *policy) lullSlice(now time.Duration) time.Duration {
	lastRequest := p.hurriedUntil - memory
	return min((now-lastRequest)/4, maxHurriedSlice)
}

// worked notes a slice that has ended.
func (p *policy) worked(now, used time.Duration) {
	drained := time.Duration(float64(min(now-p.excessAt, memory)) * (float64(p.cores) - 0.75))
	p.excess, p.excessAt = min(max(p.excess+used-drained, 0), 4*p.slice(now)), now
	p.repay(used)
}

// repay notes time that queued work has used.
func (p *policy) repay(used time.Duration) {
	perCore := float64(used) / cmp.Or(p.quota, float64(p.cores))
	if p.queue.len() > 0 { // the dispatcher has waited for this work, and round has counted that as a delay
		perCore *= 1 + p.guarantee
	}
	p.owed = max(p.owed-time.Duration(perCore), -maxSlice)
}

// owedAt returns what is owed at a time. While no task wants a core, the debt shrinks as fast as it grows otherwise.
func (p *policy) owedAt(now time.Duration) time.Duration {
	if p.queue.len() > 0 {
		return p.owed
	}
	idle := max(now-p.polled-p.granted, 0)
	return max(p.owed-time.Duration(float64(idle)*p.guarantee), -maxSlice)
}

// behind reports whether the queue has got less than its guaranteed part.
func (p *policy) behind(now time.Duration) bool { return p.owedAt(now) > 0 }

// first returns the waiter whose turn is next. REQUIRES: the queue is not empty.
func (p *policy) first() *waiter { return p.queue.first().(*waiter) }

// unqueuedSlice returns a slice that a task may have at once, or 0 if the task has to queue. It needs no queue while a
// core is free for whatever comes, or until the next look for requests is due.
func (p *policy) unqueuedSlice(now time.Duration, requestsCame bool) time.Duration {
	if p.queue.len() > 0 || requestsCame {
		return 0
	}
	slice := p.slice(now)
	coreFree := p.cores > 1 && p.excess <= slice
	// The garbage collector may have that core, so requests are still looked for now and then.
	if coreFree && (!p.hurried(now) || p.quota == 0 && now-p.polled < maxUnpolled*slice) {
		return slice
	}
	return max(p.polled+slice-now, 0)
}

// firstSliceAtOnce reports whether a new task on a quiet node may skip the queue. Most tasks end within their first
// slice. Now and then one queues all the same: if tasks compete, the queue then stands, and none skips it.
func (p *policy) firstSliceAtOnce(now time.Duration) bool {
	return p.queue.len() == 0 && !p.hurried(now) && now-p.polled < maxUnpolled*quietSlice
}

func (p *policy) push(now time.Duration, w *waiter) {
	p.owed = p.owedAt(now)
	if now-p.swept >= memory {
		p.swept = now
		p.queue.root.sweep()
	}
	p.queue.push(&w.path, w, creditSlices*p.slice(now))
}

// round removes the waiters that run now, and appends them to chosen. waited is how long it took to find a free core.
//
// A round normally grants one slice. While the queue is behind, it grants what is owed. REQUIRES: the queue is not empty.
func (p *policy) round(now, waited time.Duration, chosen []*waiter) []*waiter {
	p.guarantee = guaranteed(p.first().tag)
	p.owed = min(p.owed+time.Duration(float64(waited)*p.guarantee), maxSlice)
	slice := max(p.slice(now), p.owed)
	if p.first().tag.Class == Maintenance {
		slice = max(slice, p.lullSlice(now))
	}
	budget := max(slice, p.owed*time.Duration(p.cores))
	var spent time.Duration
	for p.queue.len() > 0 {
		w := p.first()
		if w.gone {
			w.cost = 0
		} else if w.tag.Class != Short {
			w.cost = slice
		}
		if spent > 0 && spent+w.cost > budget {
			break
		}
		p.queue.pop()
		p.queue.charge(&w.path, w.cost)
		if w.tag.Class == Short { // a task reports its time when its slice ends
			p.repay(w.cost)
		}
		spent += w.cost
		chosen = append(chosen, w)
	}
	p.polled, p.granted = now, min(spent, slice)
	return chosen
}

// quotaPause returns how long tasks should pause, given the CPU time of the process. A process that uses up its quota is
// stopped for the rest of the period, with all its requests.
func (p *policy) quotaPause(now, used time.Duration) time.Duration {
	rate := p.quota * quotaUse
	allowed := time.Duration(float64(now-p.quotaAt) * rate)
	p.overQuota = min(max(p.overQuota+used-p.quotaUsed-allowed, 0), 2*quotaBurst)
	p.quotaAt, p.quotaUsed = now, used
	if !p.hurried(now) || p.overQuota < quotaBurst {
		return 0
	}
	return time.Duration(float64(p.overQuota) / rate)
}
