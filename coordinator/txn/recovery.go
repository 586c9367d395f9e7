package txn

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
)

// fate is what recovery found a transaction to be.
type fate uint8

const (
	undecided fate = iota // or decided so long ago that nobody can tell how
	committed
	// aborted is true only for the transaction's coordinator. Others may find a transaction aborted that is committed
	// everywhere and whose markers are gone. What they do about it then has no effect.
	aborted
)

// recovery ends a transaction whose votes are open. It prepares all participants under a new ballot.
//
//   - If all show the vote, or one shows a marker, it has the votes accepted and commits them.
//   - Otherwise it fences those without the vote: it has their open value, or an empty one, accepted. The vote can't be
//     chosen there afterwards. If it was chosen before, its marker was on a quorum before the fence, and a reply shows it.
//   - Without a marker it aborts: it decides an empty value over each vote. It never commits the ballot of such a vote,
//     not even without content, because catchUp would then apply the vote's mutation.
//
// A participant whose table is gone counts as one that shows the vote. Replicas learn of the drop before they answer
// such a recovery, and tell every later one, so two recoveries never decide over different sets of participants.
type recovery struct {
	c     *Coordinator
	ctx   context.Context
	vote  *message.Vote
	span  *trace.Span
	parts []*participant
	lead  ballotLead
}

// Recover commits or aborts a transaction of which the local replica has an open vote.
func (c *Coordinator) Recover(ctx context.Context, v *message.Vote, weight int) error {
	// A heavy transaction gets more time, or its recovery might never end. It has more steps than the transaction had.
	ring := c.Cluster.View().Ring
	timeout := c.core.Timeouts().Write*time.Duration(1+2*weight) + timeoutTrips*c.Links.Farthest(ring, ring.Nodes())
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := c.recoverUntil(ctx, v, nil)
	return err
}

// recoverUntil runs rounds of recovery until one succeeds, fails for good, or ctx ends.
func (c *Coordinator) recoverUntil(ctx context.Context, v *message.Vote, span *trace.Span) (fate, error) {
	r := &recovery{c: c, ctx: ctx, vote: v, span: span}
	for lost := 0; ; {
		result, err := r.roundInTurn(lost)
		if err == nil {
			return result, nil
		}
		if errors.As(err, new(*coordinator.Timeout)) { // a connection was lost, and there may be time left
			err = errContended
		}
		if err := c.pause(ctx, err, &lost, r.parts); err != nil {
			return undecided, err
		}
	}
}

const (
	// After a slow round was lost, a recovery pauses for up to yieldFactor times its duration, and at most maxYield.
	yieldFactor = 8
	maxYield    = 8 * time.Second
)

// roundInTurn runs a round after some lost ones. Every replica of every participant may be recovering the transaction,
// and pause is too short for one of them to finish if rounds are slow. So the loser of a slow round pauses for longer,
// and a node runs the rounds of large transactions, and those pauses, one at a time.
func (r *recovery) roundInTurn(lost int) (fate, error) {
	if r.vote.Large() {
		leave, _, err := r.c.recoveries.Enter(r.ctx, "", 0)
		if err != nil {
			return undecided, err
		}
		defer leave()
	}
	begun := time.Now()
	result, err := r.round()
	took := time.Since(begun) - roundTrips*farthest(r.parts) // pause allows for the distance
	if errors.Is(err, errContended) && took > maxRest && (lost > 0 || r.vote.Large()) {
		most := min(yieldFactor*took, maxYield)
		(&proposer{ctx: r.ctx}).sleep(time.Duration(r.c.Random(int(most.Milliseconds()))) * time.Millisecond)
	}
	return result, err
}

func (r *recovery) round() (fate, error) {
	if err := r.awaitSchema(); err != nil {
		return undecided, err
	}
	view, admitted := r.c.Admission.Enter(r.c.Cluster)
	defer admitted.Leave()
	if r.enter(view); len(r.parts) == 0 {
		return undecided, nil
	}
	r.span.Addf("Recovering a transaction on %d partition(s)", len(r.parts))
	ballot := r.c.nextBallot(r.parts, &r.lead)
	if err := beginRounds(r.parts, ballot); err != nil {
		return undecided, err
	}
	have, lack, err := r.sort()
	if err != nil {
		return undecided, err
	}
	commit := len(lack) == 0 && !lacksPrimary(r.vote, view) || r.marker() == message.MarkerPresent
	if commit {
		lack = nil
	} else {
		if err := together(lack, func(p *participant) { p.fenceOff(ballot) }); err != nil {
			return undecided, err
		}
		commit = r.marker() == message.MarkerPresent
	}
	if err := r.decide(ballot, commit, have, lack); err != nil {
		return undecided, err
	}
	return r.report(commit), nil
}

// awaitSchema waits until this node knows the tables that the vote's coordinator knew.
func (r *recovery) awaitSchema() error {
	view := r.c.Cluster.View()
	if view.Epoch >= r.vote.Epoch {
		return nil
	}
	from, ok := view.Ring.Node(r.vote.ID.Node)
	if !ok {
		from = view.Ring.Nodes()[0] // the metadata log turns to others if this one is behind too
	}
	return &ringMoved{from, r.vote.Epoch}
}

// enter starts a round on the participants whose tables exist.
func (r *recovery) enter(view *view.View) {
	if r.parts == nil {
		base := &proposer{ctx: r.ctx, span: r.span, asks: r.vote.ID}
		for _, at := range r.vote.Participants {
			if t, ok := view.Catalog.TableByStorage(at.Storage); ok {
				r.parts = append(r.parts, r.c.newParticipant(base, Partition{t, at.Token, at.Key}, [16]byte{}))
			}
		}
	}
	r.parts = slices.DeleteFunc(r.parts, func(p *participant) bool { return p.enter(view) != nil })
	if len(r.parts) < len(r.vote.Participants) {
		for _, p := range r.parts {
			p.needs = view.Epoch
		}
	}
}

// sort separates the participants whose open value is the transaction's vote from the others.
func (r *recovery) sort() (have, lack []*participant, err error) {
	for _, p := range r.parts {
		var was message.Proposal
		if p.open != nil {
			if was, _, err = message.DecodeProposal(p.open); err != nil {
				return nil, nil, err
			}
		}
		if was.Vote != nil && was.Origin == r.vote.ID {
			p.stamp = max(p.stamp, was.Stamp) // it may be committed after all
			have = append(have, p)
			continue
		}
		if p.value = p.open; was.Vote != nil {
			p.value = nil // another transaction's vote is not ours to commit
		}
		lack = append(lack, p)
	}
	return have, lack, nil
}

func (r *recovery) marker() (state message.MarkerState) {
	for _, p := range r.parts {
		state = max(state, p.marker)
	}
	return state
}

// fenceOff starts a call that has something other than the transaction's vote chosen.
func (p *participant) fenceOff(ballot paxos.Ballot) {
	if p.open != nil {
		p.startAccept(ballot, p.open)
		return
	}
	p.value = p.nothing(ballot, p.stamp)
	p.startAccept(ballot, p.value)
}

// decide has the votes, or empty values in their place, accepted. It then commits them, and the fences.
func (r *recovery) decide(ballot paxos.Ballot, commit bool, have, fenced []*participant) error {
	err := together(have, func(p *participant) {
		if p.value = p.open; !commit {
			p.value = p.nothing(ballot, p.stamp)
		}
		p.startAccept(ballot, p.value)
	})
	if err != nil {
		return err
	}
	return guardsLast(slices.Concat(have, fenced), func(p *participant) {
		if p.value != nil {
			p.startCommit(ballot, p.value, consistency.Serial)
		}
	})
}

func (r *recovery) report(commit bool) fate {
	if r.vote.Lone {
		return undecided
	}
	if commit {
		r.c.stats.RecoveredCommits.Add(1)
		r.span.Add("Recovery committed the transaction")
		return committed
	}
	r.c.stats.RecoveredAborts.Add(1)
	r.span.Add("Recovery aborted the transaction")
	if r.marker() == message.MarkerExpired {
		return undecided
	}
	return aborted
}

// votePatience is how long a round waits for a live coordinator to commit its vote, before it recovers the transaction.
// Each unit of the transaction's weight adds patiencePerWeight, and the distance adds a round.
const (
	votePatience      = 10 * time.Millisecond
	patiencePerWeight = 100 * time.Millisecond
)

// meetVote is what a round does about an open vote. With nil, the vote has ended and the next round can follow.
func (p *proposer) meetVote(v *message.Vote, weight int) error {
	if p.met.id != v.ID {
		p.met.id, p.met.at = v.ID, time.Now()
	}
	patience := votePatience + time.Duration(weight)*patiencePerWeight + roundTrips*p.distance
	if waited := time.Since(p.met.at); waited < patience && p.c.Cluster.Alive(v.ID.Node) {
		p.span.Add("Another transaction has an open vote on the partition: waiting for it")
		p.sleep(min(max(waited, patience/10), patience-waited))
		return errContended
	}
	_, err := p.c.recoverUntil(p.ctx, v, p.span)
	if errors.Is(err, context.DeadlineExceeded) {
		return p.timeout(0, 0)
	}
	return err
}
