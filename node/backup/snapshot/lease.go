package snapshot

import (
	"sync"
	"time"
)

// leases finds the snapshots that nobody renews any more, such as those of a backup whose command was killed. As the
// store is compacted, such a snapshot comes to hold a second copy of its tables. Safe for concurrent use.
//
// Renewals are kept only in memory, so they work on a full disk, and don't depend on the wall clock. After a restart, a
// lease has ended unless it is renewed before the first check, which is expiryPeriod after the node begins to serve.
type leases struct {
	mu      sync.Mutex
	renewed map[string]time.Time
}

// Renew makes a snapshot's lease begin again. It does nothing if there is no such snapshot.
func (h *Shelf) Renew(name string) {
	if !IsName(name) {
		return
	}
	if _, err := h.FS.Stat(h.FS.PathJoin(h.Dir, name)); err == nil {
		h.leases.renew(name)
	}
}

func (l *leases) renew(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.renewed == nil {
		l.renewed = map[string]time.Time{}
	}
	l.renewed[name] = time.Now()
}

func (l *leases) forget(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.renewed, name)
}

// ended reports whether a snapshot has a lease, and has gone without a renewal for that long.
func (l *leases) ended(s *Snapshot) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return s.Lease > 0 && time.Since(l.renewed[s.Name]) >= time.Duration(s.Lease)*time.Second
}
