package txn

import (
	"math/rand/v2"
	"testing"
)

// A ballot is a transaction's id, however far ahead of the clock it and those before it are.
func TestPushedBallotsDiffer(t *testing.T) {
	var pushed pushedBallots
	random, given, clock := rand.New(rand.NewPCG(1, 2)), map[uint64]bool{}, uint64(1000)
	for range 2000 {
		clock += random.Uint64N(4)
		now := clock - random.Uint64N(20) // Callers read the clock in any order.
		lowest := now + 1 + random.Uint64N(10) + random.Uint64N(2)*5_000_000
		at := pushed.take(lowest, now)
		if given[at] || at < lowest || at%2 == 0 {
			t.Fatalf("the time from %d on is %d; given before: %v", lowest, at, given[at])
		}
		given[at] = true
	}
	if pushed.take(clock+10_000_000, clock+9_000_000); len(pushed.taken) != 1 {
		t.Errorf("%d times are kept after the clock has passed all but one", len(pushed.taken))
	}
}
