package pressure

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// MaxWait is how long a request waits for the trip before its own, which may be slow or lost.
	MaxWait = 5 * time.Millisecond

	// inFlightSlots is far above the usual number of requests in flight, so that few partitions share a slot.
	inFlightSlots = 4096
)

// MaxGroup is how many requests one trip serves at most.
var MaxGroup = sizes.Vary("pressure.MaxGroup", 256, 2)

// InFlight counts the requests in flight by a hash of their partition. Partitions that share a slot look busier than they
// are, which only sends their requests through a queue of their own. The zero value is ready.
type InFlight struct{ slots [inFlightSlots]atomic.Int32 }

// Of returns the counter of a partition.
func (c *InFlight) Of(table row.StorageID, key []byte) *atomic.Int32 {
	return &c.slots[(xxhash.Sum64(key)+uint64(table))%inFlightSlots]
}

// Grouper gathers requests with equal keys into groups, each of which makes one trip to the replicas.
//
// Invariants:
//  1. A group is complete before its trip begins. No request gets the result of a trip that began before it arrived.
//  2. A group departs when the queue's latest trip ends, when it is full, or when it has waited for MaxWait.
//  3. A queue exists only while its latest trip is under way.
type Grouper[K comparable, R any] struct {
	// Depart begins a group's trip. It must not block, and calls ended once, from any goroutine.
	Depart func(group []R, ended func())

	mu     sync.Mutex
	queues map[K]*queue[R]
}

type queue[R any] struct {
	latest  uint64 // number of the trip that began last
	waiting []R
	timer   *time.Timer // runs while requests wait
}

// Join adds a request to the next group of its queue.
func (s *Grouper[K, R]) Join(key K, request R) {
	s.mu.Lock()
	l := s.queues[key]
	idle := l == nil
	if idle {
		if s.queues == nil {
			s.queues = map[K]*queue[R]{}
		}
		l = new(queue[R])
		s.queues[key] = l
	}
	l.waiting = append(l.waiting, request)
	if idle || len(l.waiting) == MaxGroup {
		s.depart(key, l)
		return
	}
	if l.timer == nil {
		trip := l.latest
		l.timer = time.AfterFunc(MaxWait, func() { s.follow(key, l, trip) })
	}
	s.mu.Unlock()
}

// follow starts the group behind a trip, unless that group has departed already.
func (s *Grouper[K, R]) follow(key K, l *queue[R], trip uint64) {
	s.mu.Lock()
	if l.latest == trip && len(l.waiting) > 0 {
		s.depart(key, l)
		return
	}
	if l.latest == trip {
		delete(s.queues, key)
	}
	s.mu.Unlock()
}

// depart starts the waiting group. REQUIRES: s.mu; it is unlocked.
func (s *Grouper[K, R]) depart(key K, l *queue[R]) {
	if l.timer != nil {
		l.timer.Stop()
	}
	group, trip := l.waiting, l.latest+1
	*l = queue[R]{latest: trip}
	s.mu.Unlock()
	s.Depart(group, func() { s.follow(key, l, trip) })
}
