// Package workers runs queued jobs on a bounded set of goroutines that wake each other. The caller owns the queue and
// its mutex, so admission and the order of jobs are the caller's choice. Start reading at Set.
// Overlap runs the reads of one request side by side.
package workers

import "sync"

// Set starts, parks and wakes the workers of one queue.
//
// Waking a worker for each job of a burst would cost more than a cheap job does. So the caller wakes one worker when it
// queues jobs. That worker takes a job and, if more are queued, wakes the next worker before it runs its own. When jobs
// are cheap, the first worker has emptied the queue before the second runs. When jobs block, each worker is followed by
// another until all are running.
//
// Invariants:
//  1. At most one worker has been woken by Wake and has not yet looked at the queue.
//  2. While jobs are queued, a worker is running or has been woken, provided that the caller calls Wake whenever it
//     adds or takes a job and leaves the queue non-empty.
//  3. There are at most limit workers, and at most idleLimit of them are parked.
type Set struct {
	limit, idleLimit int
	work             func(*Worker)
	running          sync.WaitGroup

	mu     *sync.Mutex // the caller's; guards the queue and the fields below
	idle   []*Worker   // last in, first out, because a recently used stack is warm
	count  int
	waking bool
	closed bool
}

// Worker identifies one goroutine of a Set.
type Worker struct{ wake chan struct{} }

// New returns a set that has no workers yet. Each worker calls work once, without mu held. The function work must take
// and run jobs, call Park when the queue is empty, and return when Park returns false.
func New(mu *sync.Mutex, limit, idleLimit int, work func(*Worker)) *Set {
	return &Set{mu: mu, limit: limit, idleLimit: idleLimit, work: work}
}

// Wake wakes or starts a worker, unless one is already on its way to the queue. REQUIRES: mu is held.
func (s *Set) Wake() {
	if s.waking {
		return
	}
	if n := len(s.idle); n > 0 {
		w := s.idle[n-1]
		s.idle = s.idle[:n-1]
		s.waking = true
		w.wake <- struct{}{} // has capacity 1 and is empty, since w was parked
		return
	}
	if s.count < s.limit {
		s.count++
		s.waking = true
		s.running.Go(s.start)
	}
}

func (s *Set) start() {
	s.mu.Lock()
	s.waking = false
	s.mu.Unlock()
	s.work(&Worker{wake: make(chan struct{}, 1)})
}

// Park releases mu until w is woken, and returns true. It returns false at once if w must end, because the set is
// closed or has enough idle workers. REQUIRES: mu is held, and the queue is empty.
func (s *Set) Park(w *Worker) bool {
	if s.closed || len(s.idle) >= s.idleLimit {
		s.count--
		return false
	}
	s.idle = append(s.idle, w)
	s.mu.Unlock()
	<-w.wake
	s.mu.Lock()
	s.waking = false
	return true
}

// Closed reports whether Close has been called. REQUIRES: mu is held.
func (s *Set) Closed() bool { return s.closed }

// Close waits until the workers have emptied the queue and ended. REQUIRES: mu is not held.
func (s *Set) Close() {
	s.mu.Lock()
	s.closed = true
	for _, w := range s.idle {
		w.wake <- struct{}{}
	}
	s.idle = nil
	s.mu.Unlock()
	s.running.Wait()
}
