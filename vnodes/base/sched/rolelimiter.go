package sched

import "sync"

// Fits reports whether an owner that holds some units of a limited resource may take one more. A lone owner gets the
// limit. Beyond the limit, an owner may hold as many units as are left until twice the limit, so no owner can shut
// another out.
func Fits(held, total, limit int) bool { return total < limit || held < 2*limit-total }

// RoleLimiter counts by role what a server refuses beyond a limit, such as connections. The zero value is empty, and
// is safe for concurrent use.
type RoleLimiter struct {
	mu    sync.Mutex
	held  map[string]int
	total int
}

// Take takes a place for a role if Fits allows it.
func (l *RoleLimiter) Take(role string, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !Fits(l.held[role], l.total, limit) {
		return false
	}
	if l.held == nil {
		l.held = map[string]int{}
	}
	l.held[role]++
	l.total++
	return true
}

// Leave returns a place.
func (l *RoleLimiter) Leave(role string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	if l.held[role]--; l.held[role] == 0 {
		delete(l.held, role)
	}
}
