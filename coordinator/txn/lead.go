package txn

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

// A replica refuses the ballots of a logged table that are older than its floor, which follows the clock closely
// (../outbox/rounds.go). A round whose prepares take longer than that to arrive would be refused in every attempt. So
// its next ballot leads the clock by the time that the prepares took.

// ballotChosen is hit before the prepares of each attempt of a transaction.
var ballotChosen = fault.New("txn/ballot-chosen")

// ballotLead is how far the ballots of one request are ahead of the clock. The zero value has no lead.
type ballotLead struct {
	chosenAt time.Time // of the last ballot
	lead     time.Duration
}

// next returns the lead of a new ballot, in microseconds. tooOldAt is when a floor last refused one of the request.
func (l *ballotLead) next(tooOldAt time.Time) uint64 {
	if !l.chosenAt.IsZero() && tooOldAt.After(l.chosenAt) {
		l.lead = max(l.lead+l.lead/2, tooOldAt.Sub(l.chosenAt))
	}
	l.chosenAt = time.Now()
	return uint64(l.lead.Microseconds())
}

// await returns once the clock has reached a ballot that was given a lead. The ballot is the time of the round's change,
// and a read of the table's history must find that change as soon as it is acknowledged.
func (l *ballotLead) await(ctx context.Context, c *Coordinator, ballot paxos.Ballot) error {
	if l.lead == 0 {
		return nil
	}
	ahead := time.Duration(int64(ballot.Time)-c.Clock.Tentative()) * time.Microsecond
	if ahead > 0 && !throttle.Wait(ctx, min(ahead, l.lead+time.Second), nil) {
		return errContended
	}
	return nil
}

// nextBallot is above every ballot that the partition's replicas have told of.
func (p *proposer) nextBallot() paxos.Ballot {
	now := uint64(p.c.Clock.Tentative())
	return paxos.Ballot{Time: max(now+p.ahead.next(p.tooOldAt), p.highest.Time+1), Node: p.c.Self}
}

// nextBallot is above every ballot that the participants' replicas have told of. It is a transaction's id, so no other
// transaction may get it: ballots from the clock are even, and those ahead of it are odd.
func (c *Coordinator) nextBallot(parts []*participant, lead *ballotLead) paxos.Ballot {
	now, unique := c.evenTimestamp()
	var lowest uint64
	var tooOldAt time.Time
	for _, p := range parts {
		if lowest = max(lowest, p.highest.Time+1); p.tooOldAt.After(tooOldAt) {
			tooOldAt = p.tooOldAt
		}
	}
	if lowest = max(lowest, now+lead.next(tooOldAt)); lowest == now && unique {
		return paxos.Ballot{Time: now, Node: c.Self}
	}
	return paxos.Ballot{Time: c.pushed.take(lowest, now), Node: c.Self}
}

// evenTimestamp returns an even timestamp that no other caller gets. A clock that is not trusted only repeats its last
// one. Then the result is the other nodes' time, and is not unique.
func (c *Coordinator) evenTimestamp() (now uint64, unique bool) {
	for c.Clock.Trusted() == nil {
		if now = uint64(c.Clock.Tentative()); now%2 == 0 && c.Clock.Trusted() == nil {
			return now, true
		}
	}
	return uint64(c.Clock.Time()), false
}

// keepClock binds the clock to the timestamps of a round that is about to write. The clock may have lost trust since the
// request was admitted. Its rounds then carry no clock, so no replica would refuse a wrong timestamp.
func (c *Coordinator) keepClock() error {
	if err := c.Clock.Trusted(); err != nil {
		return &coordinator.ClockSkew{Why: err}
	}
	c.Clock.Keep()
	return nil
}

// pushedBallots has the times of this node's transactions that may still be ahead of its clock. A replica's floor, or one
// rival, can push many transactions to the same time.
type pushedBallots struct {
	mu     sync.Mutex
	taken  map[uint64]bool
	passed uint64 // times up to this one are forgotten, and never given out again
}

// take returns the first odd time from lowest on that no other transaction has.
func (b *pushedBallots) take(lowest, now uint64) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.passed = max(b.passed, now); b.taken == nil {
		b.taken = map[uint64]bool{}
	}
	maps.DeleteFunc(b.taken, func(at uint64, _ bool) bool { return at <= b.passed })
	at := max(lowest, b.passed+1) | 1
	for b.taken[at] {
		at += 2
	}
	if b.taken[at] = true; lowest <= b.passed {
		b.passed = at // nothing below it is free
	}
	return at
}
