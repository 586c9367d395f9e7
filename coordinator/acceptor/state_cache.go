package acceptor

import (
	"sync"

	"github.com/nodedb/nodedb/gossip/paxos"
)

// known is what this replica has in memory of partitions' rounds, by name, so that the steps of a round don't look for each other on disk.
//
// Invariant: a state is what the store has, synced. Only who has the partition's turn writes it; nobody changes what it points to.
type known struct {
	mu  sync.RWMutex
	all map[string]knownRound

	stored stored
}

type knownRound struct {
	state round
	here  bool // state is; else it is on disk
	// ended is the newest ballot that ended with nothing to write. It is in no store: where it is forgotten, who comes next decides that nothing comes of it (txn/outcome.go).
	ended paxos.Ballot
}

// maxKnown bounds the partitions, maxKnownBytes the name and the proposal of one. What goes is found on disk.
const (
	maxKnown      = 1 << 13
	maxKnownBytes = 4 << 10
)

func (k *known) state(name string) (s round, ok bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	e := k.all[name]
	return e.state, e.here
}

func (k *known) ended(name string) paxos.Ballot {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.all[name].ended
}

// wrote takes a state that was written; after an error nobody knows what the store has.
func (k *known) wrote(name string, s *round, err error) {
	k.stored.add(name)
	here := err == nil && (s.acceptor.Accepted == nil || len(s.acceptor.Accepted.Value) <= maxKnownBytes)
	k.change(name, func(e *knownRound) {
		if e.here = here; here {
			e.state = *s
		} else {
			e.state = round{}
		}
	})
}

func (k *known) forget(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.all, name)
}

func (k *known) noteEnded(name string, b paxos.Ballot) {
	k.change(name, func(e *knownRound) {
		if e.ended.Less(b) {
			e.ended = b
		}
	})
}

func (k *known) change(name string, change func(*knownRound)) {
	if len(name) > maxKnownBytes {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	e, ok := k.all[name]
	if !ok && len(k.all) >= maxKnown {
		for other := range k.all {
			delete(k.all, other)
			break
		}
	}
	if k.all == nil {
		k.all = map[string]knownRound{}
	}
	change(&e)
	k.all[name] = e
}
