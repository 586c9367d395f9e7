package acceptor

import (
	"sync"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// stateCache has the Paxos state of recently used partitions, so that the steps of a round need not read it from disk.
//
// Invariant: a cached state equals the stored one. Only the holder of the partition's turn replaces it, and the memory
// that it points to is immutable.
type stateCache struct {
	mu  sync.RWMutex
	all map[string]cachedRound
}

type cachedRound struct {
	state round
	valid bool // otherwise the state is only on disk
	// ended is the newest ballot that ended without a proposal. It is never stored: if it is lost, the next proposer
	// decides that the round had no effect (../txn/outcome.go).
	ended paxos.Ballot
}

// maxCached bounds the cached partitions.
const maxCached = 1 << 13

// maxCachedBytes bounds the name and the proposal of a cached partition.
var maxCachedBytes = sizes.Vary("acceptor.maxCachedBytes", 4<<10, 128)

func (c *stateCache) state(name string) (s round, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	e := c.all[name]
	return e.state, e.valid
}

func (c *stateCache) ended(name string) paxos.Ballot {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.all[name].ended
}

// wrote caches a state that was written. After an error the stored state is unknown, so the cached one is dropped.
func (c *stateCache) wrote(name string, s *round, err error) {
	valid := err == nil && (s.acceptor.Accepted == nil || len(s.acceptor.Accepted.Value) <= maxCachedBytes)
	c.change(name, func(e cachedRound) cachedRound {
		if e.valid = valid; valid {
			e.state = *s
		} else {
			e.state = round{}
		}
		return e
	})
}

func (c *stateCache) forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.all, name)
}

func (c *stateCache) noteEnded(name string, b paxos.Ballot) {
	c.change(name, func(e cachedRound) cachedRound {
		if e.ended.Less(b) {
			e.ended = b
		}
		return e
	})
}

func (c *stateCache) change(name string, change func(cachedRound) cachedRound) {
	if len(name) > maxCachedBytes {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.all[name]
	if !ok && len(c.all) >= maxCached {
		for other := range c.all {
			delete(c.all, other)
			break
		}
	}
	if c.all == nil {
		c.all = map[string]cachedRound{}
	}
	c.all[name] = change(e)
}
