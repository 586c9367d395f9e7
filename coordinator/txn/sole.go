package txn

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Where the coordinator is the sole replica of all partitions of a round, its own accept decides the round. The accept
// and the commit are then one step, and one batch: see "A sole replica" in TRANSACTIONS.md.

// errInDoubt says that the batch of a sole replica may or may not be written.
var errInDoubt = errors.New("the outcome of the commit is unknown")

// sole reports whether this node alone decides the partition's round, and meets a commit's level.
func (p *proposer) sole(level consistency.Level) bool {
	all := p.owners.All()
	return len(all) == 1 && all[0].ID == p.c.Self && !p.owners.Moving() &&
		!p.view.Absences.Owed(p.r.Spec.Storage, row.OnlyToken(p.r.Spec.Token)) &&
		p.track(level) == nil && p.call.tracker.Enough(all) && fault.SoleReplica.Take()
}

// decideAlone has the local replica accept and commit all of some proposals, or none. After an error other than
// errInDoubt nothing was written. After errContended the steps have the replica's answers.
func (p *proposer) decideAlone(steps []message.Step) error {
	p.span.Add("Proposing and committing in one step: this node is the only replica")
	done := make(chan error, 1)
	p.c.Local.Decide(p.inline(len(steps)), steps, func(err error) { done <- err })
	select {
	case p.reason = <-done:
	case <-p.ctx.Done():
		return errInDoubt
	}
	if p.reason != nil {
		if !message.WroteNothing(p.reason) {
			return errInDoubt
		}
		if moved := p.newerRing(p.owners.All()[0], p.reason); moved != nil {
			return moved
		}
		return p.failure(0, 1, 1)
	}
	var err error
	for i := range steps {
		if p.note(steps[i].Accepted.Promised); !steps[i].Accepted.OK {
			err = errContended
		}
	}
	if err == nil {
		p.c.stats.Sole.Add(1)
	}
	return err
}

func (p *proposer) stepOf(ballot paxos.Ballot, value []byte) message.Step {
	return message.Step{Propose: &message.ProposalMessage{Fence: p.fence(), Ballot: ballot, Value: value}}
}

// writeAlone is decideAlone for an LWT.
func (p *proposer) writeAlone(ballot paxos.Ballot, value []byte) error {
	err := p.decideAlone([]message.Step{p.stepOf(ballot, value)})
	if errors.Is(err, errInDoubt) {
		return p.timeout(0, 1)
	}
	return err
}

// sole reports whether this node alone decides the transaction.
func (t *transactor) sole() bool {
	return len(t.parts) > 0 && len(t.parts) <= message.MaxParticipants && !t.oversized &&
		!slices.ContainsFunc(t.parts, func(p *participant) bool { return !p.sole(t.r.Level) })
}

// decideAlone decides the participants' values.
func (t *transactor) decideAlone() error {
	voters := t.voters()
	steps := make([]message.Step, len(voters))
	for i, p := range voters {
		steps[i] = p.stepOf(t.ballot, p.value)
	}
	err := voters[0].decideAlone(steps)
	switch {
	case err == nil, errors.Is(err, errInDoubt):
	case errors.Is(err, errContended):
		for i, p := range voters {
			p.lost = p.lost || !steps[i].Accepted.OK
		}
	case message.IsRefusal(voters[0].reason):
		t.oversized = true
		return errAgain
	}
	return err
}
