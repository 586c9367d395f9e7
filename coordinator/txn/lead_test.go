package txn

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/clock"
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

// A clock that is not trusted stands still, at an even or an odd timestamp.
func TestBallotsOfADistrustedClockDiffer(t *testing.T) {
	for before := range 4 {
		hlc := clock.New(clock.Options{Wall: func() time.Time { return time.Unix(1000, 0) }, Mono: func() time.Duration { return 0 }})
		t.Cleanup(hlc.Close)
		c := &Coordinator{Options: &coordinator.Options{Clock: hlc}}
		given := map[uint64]bool{c.nextBallot(nil, &ballotLead{}).Time: true}
		for range before {
			hlc.Now()
		}
		hlc.Distrust(errors.New("too far from the others"))
		for range 100 {
			at := c.nextBallot(nil, &ballotLead{}).Time
			if given[at] {
				t.Fatalf("the time %d is given twice", at)
			}
			given[at] = true
		}
		if kept := len(c.pushed.taken); kept > 1 {
			t.Errorf("%d times are kept while the clock stands", kept)
		}
	}
}
