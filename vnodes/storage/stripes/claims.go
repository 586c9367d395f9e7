package stripes

import "sync"

// Claims orders a write that turns a new row into a Set with the other writes of the same key, and with no others.
// It covers the tables with table.setsRows. While a write holds its stripes and Store.Order, both shared, it does this:
//
//  1. It enters all its keys, and waits for those that are claimed.
//  2. It finds out which keys hold nothing.
//  3. It claims those keys. A claim fails if any other operand of the key has been inside at any time since step 1.
//  4. It becomes visible, with a Set for each claimed key, and leaves.
//
// Any other write of a claimed key was thus visible before step 2, or comes later in the log than the Set. A write never
// waits for a claim while it has one, so there is no deadlock. Keys with the same hash count as one key.
type Claims [Count]claimShard

type claimShard struct {
	mu   sync.Mutex
	left sync.Cond // A claimed key was left.
	keys map[uint64]enteredKey
}

type enteredKey struct {
	operands           int32
	contended, claimed bool
}

func (c *Claims) Enter(hash uint64) {
	s := &c[hash%Count]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys, s.left.L = map[uint64]enteredKey{}, &s.mu
	}
	for s.keys[hash].claimed {
		s.left.Wait()
	}
	others := s.keys[hash].operands
	s.keys[hash] = enteredKey{operands: others + 1, contended: others > 0}
}

func (c *Claims) Claim(hash uint64) bool {
	s := &c[hash%Count]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys[hash].contended {
		return false
	}
	s.keys[hash] = enteredKey{operands: 1, claimed: true}
	return true
}

func (c *Claims) Leave(hash uint64) {
	s := &c[hash%Count]
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[hash]
	if k.operands--; k.operands > 0 {
		s.keys[hash] = k
		return
	}
	delete(s.keys, hash)
	if k.claimed {
		s.left.Broadcast()
	}
}
