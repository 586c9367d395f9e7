package hints

import "github.com/nodedb/nodedb/vnodes"

// Backlog marks the hints that were pending at one moment. Under a steady stream of new hints the store is never empty,
// and yet each Backlog ends.
type Backlog struct {
	store *Store
	ends  map[vnodes.HostID]position
}

// Backlog marks the hints that are durable and pending now.
func (s *Store) Backlog() *Backlog {
	b := &Backlog{store: s, ends: map[vnodes.HostID]position{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, p := range s.mu.peers {
		for _, seg := range p.segments {
			if p.pending > 0 && seg.records > 0 {
				b.ends[id] = position{seg.seq, seg.size}
			}
		}
	}
	return b
}

// Waiting returns the peers for which a marked hint is still pending, in no order. Not safe for concurrent use.
func (b *Backlog) Waiting() (peers []vnodes.HostID) {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	for id, end := range b.ends {
		if p := b.store.mu.peers[id]; p != nil && p.pending > 0 && p.acked.before(end) {
			peers = append(peers, id)
		} else {
			delete(b.ends, id)
		}
	}
	return peers
}
