package hints

import (
	"maps"
	"slices"
)

// forgetRemoved has the writer delete the files of the removed peers whose hints are all delivered. A later hint for
// such a peer is safe: it begins a new peer, whose job the writer takes after the deletion. It also forgets how many
// hints the removed peers have lost.
func (s *Store) forgetRemoved() {
	if s.o.Removed == nil {
		return
	}
	s.mu.Lock()
	ids := slices.AppendSeq(slices.Collect(maps.Keys(s.mu.peers)), maps.Keys(s.mu.lost))
	s.mu.Unlock()
	for _, id := range ids {
		if !s.o.Removed(id) {
			continue
		}
		s.mu.Lock()
		delete(s.mu.lost, id)
		// bytes includes the hints that are queued or being written.
		if p := s.mu.peers[id]; p != nil && p.bytes == 0 && len(p.segments) == 0 && !p.replaying {
			p.forgotten = true
			delete(s.mu.peers, id)
			s.markDirty(p)
		}
		s.mu.Unlock()
	}
}
