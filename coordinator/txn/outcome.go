package coordinator

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A conditional write whose outcome nobody was told may have been accepted by one replica alone. Who asks the others doesn't see it; a later round that meets that
// replica would finish it. So before anybody is told what a partition holds, every round that began earlier has ended, or is made to end.
//
// A round needs a quorum of promises before it proposes. So one that may still come shows at one replica of any quorum: it promised a ballot above the last one that ended there.
// Where none did, the answer stands as it is. Else a mutation without content is decided, after which nothing older can be.

// writeNothing ends a round of which nothing is to be written.
func (p *proposer) writeNothing(ballot paxos.Ballot, list promises) (done bool, err error) {
	_, stamp := list.newest()
	if p.r.reads || !list.agree() || slices.ContainsFunc(list, func(r *message.PrepareReply) bool { return r.Unsettled }) {
		return true, p.decideNothing(ballot, stamp)
	}
	return true, p.commit(ballot, p.nothing(paxos.Ballot{}, stamp), consistency.Any) // it is only said that this round, too, has ended
}

// decideNothing has a mutation without content decided. No earlier proposal can be from then on, and no later one was until then.
func (p *proposer) decideNothing(ballot paxos.Ballot, stamp int64) error {
	p.span.Add("An earlier Paxos round may be incomplete: finishing it")
	value := p.nothing(ballot, stamp)
	if err := p.accept(ballot, value); err != nil {
		return err
	}
	return p.commit(ballot, value, p.r.Serial)
}

func (p *proposer) nothing(origin paxos.Ballot, stamp int64) []byte {
	m := row.Mutation{Storage: p.r.Spec.Storage, Token: p.r.Spec.Token, Key: p.r.Spec.Key}
	return (&message.Proposal{Origin: origin, Stamp: stamp, Mutation: m.Append(nil)}).Append(nil)
}

// endRounds sees to it that what a partition's replicas hold is all that its rounds so far come to.
func (c *Coordinator) endRounds(ctx context.Context, r *ConditionalRequest) error {
	r.Level, r.Decide = consistency.Quorum, func([]byte, int64) (*row.Mutation, error) { return nil, nil }
	return c.Conditional(ctx, r)
}

// readAfterRounds ends the rounds for a read, which any quorum that agrees can answer then.
func (op *readOp) readAfterRounds(done func([]byte, error)) {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(op.ctx), op.until)
	defer cancel()
	if op.c.endRounds(ctx, op.round()) != nil {
		done(nil, &Timeout{Level: op.r.Level, BlockFor: 1})
		return
	}
	r := *op.r
	r.settled = true
	op.c.startRead(op.ctx, &r, op.until, op.attempt+1, done)
}

// round asks for one on the read's partition that looks at no row.
func (op *readOp) round() *ConditionalRequest {
	r := op.r
	return &ConditionalRequest{Serial: r.Level, Level: consistency.Quorum, Table: r.Table, Trace: r.Trace,
		Spec: storage.ReadSpec{Storage: r.Spec.Storage, Token: r.Spec.Token, Key: r.Spec.Key, NoRows: true, Now: r.Spec.Now}}
}

// readInRound reads from a quorum, with its repairs, between a round's promises and its accepts: earlier rounds have ended, and no later one comes between two replicas' answers.
func (op *readOp) readInRound(done func([]byte, error)) {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(op.ctx), op.until)
	defer cancel()
	r := *op.r
	r.settled, r.inRound = true, true
	var page []byte
	var err error
	round := op.round()
	round.reads, round.Decide = true, func([]byte, int64) (*row.Mutation, error) {
		answered := make(chan struct{})
		op.c.startRead(op.ctx, &r, op.until, op.attempt+1, func(got []byte, why error) {
			page, err = got, why
			close(answered)
		})
		<-answered
		return nil, nil
	}
	if op.c.Conditional(ctx, round) != nil {
		page, err = nil, &Timeout{Level: r.Level, BlockFor: 1}
	}
	done(page, err)
}
