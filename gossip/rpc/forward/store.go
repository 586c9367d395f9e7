package forward

import (
	"slices"
	"sync"
	"time"
)

const (
	// keepFor is how long a holder keeps a payload, at least; it keeps none for more than twice as long.
	keepFor = 5 * time.Second
	// maxKeptBytes bounds a holder's payloads. Each counts entryBytes more than its size.
	maxKeptBytes = 32 << 20
	entryBytes   = 128
	// maxWaiting bounds the requests that wait on a holder for their payloads.
	maxWaiting = 16 << 10
)

// store has the payloads that this node holds, and the requests that arrived before theirs.
type store struct {
	mu       sync.Mutex
	payloads map[digest][]byte
	order    []digest // oldest first
	bytes    int
	expiring int // how many of order were here at the last sweep
	sweeping bool
	waiters  map[digest][]*waiter
	waiting  int
}

type waiter struct {
	done  func(payload []byte)
	timer *time.Timer
}

// put keeps a copy of a payload, and passes it to the requests that wait for it.
func (s *store) put(d digest, payload []byte) {
	payload = append([]byte{}, payload...)
	s.mu.Lock()
	if s.payloads == nil {
		s.payloads = map[digest][]byte{}
	}
	if s.payloads[d] == nil {
		s.payloads[d], s.order, s.bytes = payload, append(s.order, d), s.bytes+len(payload)+entryBytes
	}
	for s.bytes > maxKeptBytes {
		s.evict()
	}
	if !s.sweeping {
		s.scheduleSweep()
	}
	waiters := s.waiters[d]
	delete(s.waiters, d)
	s.waiting -= len(waiters)
	s.mu.Unlock()
	for _, w := range waiters {
		w.timer.Stop()
		w.done(payload)
	}
}

// evict drops the oldest payload. REQUIRES: mu.
func (s *store) evict() {
	s.bytes -= len(s.payloads[s.order[0]]) + entryBytes
	delete(s.payloads, s.order[0])
	s.order, s.expiring = s.order[1:], max(s.expiring-1, 0)
}

// scheduleSweep has the present payloads dropped after keepFor. REQUIRES: mu.
func (s *store) scheduleSweep() {
	s.expiring, s.sweeping = len(s.order), true
	time.AfterFunc(keepFor, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for s.expiring > 0 {
			s.evict()
		}
		if s.sweeping = false; len(s.order) > 0 {
			s.scheduleSweep()
		}
	})
}

// get calls done once: with a payload, or with nil if it doesn't arrive within wait.
func (s *store) get(d digest, wait time.Duration, done func(payload []byte)) {
	s.mu.Lock()
	if payload := s.payloads[d]; payload != nil || wait <= 0 || s.waiting >= maxWaiting {
		s.mu.Unlock()
		done(payload)
		return
	}
	defer s.mu.Unlock()
	if s.waiters == nil {
		s.waiters = map[digest][]*waiter{}
	}
	w := &waiter{done: done}
	s.waiters[d], s.waiting = append(s.waiters[d], w), s.waiting+1
	w.timer = time.AfterFunc(wait, func() {
		if s.remove(d, w) {
			done(nil)
		}
	})
}

// remove reports whether a waiter was still waiting.
func (s *store) remove(d digest, w *waiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiters[d], w)
	if i < 0 {
		return false
	}
	s.waiting--
	if s.waiters[d] = slices.Delete(s.waiters[d], i, i+1); len(s.waiters[d]) == 0 {
		delete(s.waiters, d)
	}
	return true
}
