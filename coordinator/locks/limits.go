package locks

import (
	"errors"
	"fmt"
)

// Limits of advisory locks. A lock that a session has taken twice counts twice. Row locks are charged to the memory of
// their transaction instead, and the schema bounds the locks of tables.
const (
	MaxSessionAdvisory = 16384
	MaxNodeAdvisory    = 4 * MaxSessionAdvisory // of all sessions of one node
)

// ErrTooMany says that a request exceeds MaxSessionAdvisory or MaxNodeAdvisory.
var ErrTooMany = errors.New("too many advisory locks")

func (r *Request) isAdvisory() bool { return r.Locks[0].name[0] == kindAdvisory }

// checkLimits may let each concurrent session exceed the node's limit by one request.
func (o *Owner) checkLimits(r *Request) error {
	if !r.isAdvisory() {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.advisory+len(r.Locks) > MaxSessionAdvisory:
		return fmt.Errorf("%w: a session may hold at most %d", ErrTooMany, MaxSessionAdvisory)
	case int(o.s.advisory.Load())+len(r.Locks) > MaxNodeAdvisory:
		return fmt.Errorf("%w: the sessions of a node may hold at most %d together", ErrTooMany, MaxNodeAdvisory)
	}
	return nil
}

// countAdvisory counts a grant that begins or ends. REQUIRES: o.mu is held.
func (o *Owner) countAdvisory(g *grant, delta int) {
	if g.advisory {
		o.advisory += delta
		o.s.advisory.Add(int64(delta))
	}
}

// AdvisoryLocks returns how many advisory locks count towards MaxNodeAdvisory.
func (s *Service) AdvisoryLocks() int64 { return s.advisory.Load() }
