package sched

import "sync"

// Fits reports whether an owner that holds some units of a limited resource may take one more. A lone owner gets the
// limit. Beyond the limit, an owner may hold as many units as are left until twice the limit, so no owner can shut
// another out.
func Fits(held, total, limit int) bool { return total < limit || held < 2*limit-total }

// Places counts by role what a server refuses beyond a limit, such as connections. The zero value is empty, and is safe
// for concurrent use.
type Places struct {
	mu    sync.Mutex
	held  map[string]int
	total int
}

// Take takes a place for a role if Fits allows it.
func (p *Places) Take(role string, limit int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !Fits(p.held[role], p.total, limit) {
		return false
	}
	if p.held == nil {
		p.held = map[string]int{}
	}
	p.held[role]++
	p.total++
	return true
}

// Leave returns a place.
func (p *Places) Leave(role string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total--
	if p.held[role]--; p.held[role] == 0 {
		delete(p.held, role)
	}
}
