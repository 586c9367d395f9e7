package txn

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A conditional write whose outcome nobody was told may have been accepted by one replica alone. Who asks the others
// doesn't see it; a later round that meets that replica would finish it. So before anybody is told what a partition
// holds, every round that began earlier has ended, or is made to end.
//
// A round needs a quorum of promises before it proposes. So one that may still come shows at one replica of any quorum:
// it promised a ballot above the last one that ended there. Where none did, the answer stands as it is. Else a mutation
// without content is decided, after which nothing older can be.

// writeNothing ends a round of which nothing is to be written.
func (p *proposer) writeNothing(ballot paxos.Ballot, list promises) (done bool, err error) {
	_, stamp := list.newest()
	if p.r.reads || !list.agree() || slices.ContainsFunc(list, func(r *message.PrepareReply) bool { return r.Unsettled }) {
		return true, p.decideNothing(ballot, stamp)
	}
	return true, p.commit(ballot, p.nothing(paxos.Ballot{}, stamp), consistency.Any) // it is only said that this round, too, has ended
}

// decideNothing has a mutation without content decided. No earlier proposal can be from then on, and no later one was
// until then.
func (p *proposer) decideNothing(ballot paxos.Ballot, stamp int64) error {
	p.span.Add("An earlier Paxos round may be incomplete: finishing it")
	value := p.nothing(ballot, stamp)
	if p.c.Local.DecidesWrites() && p.sole(p.r.Serial) {
		return p.writeAlone(ballot, value)
	}
	if err := p.accept(ballot, value); err != nil {
		return err
	}
	return p.commit(ballot, value, p.r.Serial)
}

func (p *proposer) nothing(origin paxos.Ballot, stamp int64) []byte {
	m := row.Mutation{Storage: p.r.Spec.Storage, Token: p.r.Spec.Token, Key: p.r.Spec.Key}
	return message.EncodeProposal(origin, stamp, &m, nil)
}

// endRounds sees to it that what a partition's replicas hold is all that its rounds so far come to.
func (c *Coordinator) endRounds(ctx context.Context, r *ConditionalRequest) error {
	r.Level, r.Decide = consistency.Quorum, func([]byte, int64) (*row.Mutation, error) { return nil, nil }
	r.endsRounds = true
	return c.Conditional(ctx, r)
}

// EndRounds has an empty value decided on a partition. Every Paxos round that began earlier has then ended, on all
// replicas that are reachable.
func (c *Coordinator) EndRounds(ctx context.Context, t *schema.Table, token vnodes.Token, key []byte) error {
	return c.endRounds(ctx, &ConditionalRequest{Serial: consistency.Serial, Table: t, reads: true,
		Spec: storeapi.ReadSpec{Storage: t.Storage, Token: token, Key: key, NoRows: true, Now: c.Clock.Seconds()}})
}

// BeforeRead ends the rounds on the partition of a SERIAL read. It implements coordinator.SerialReader.
func (c *Coordinator) BeforeRead(ctx context.Context, r *coordinator.ReadRequest) error {
	return c.endRounds(ctx, roundOf(r))
}

// InRound calls read between the promises and the accepts of a round. It implements coordinator.SerialReader.
func (c *Coordinator) InRound(ctx context.Context, r *coordinator.ReadRequest, read func()) error {
	round := roundOf(r)
	round.reads, round.Decide = true, func([]byte, int64) (*row.Mutation, error) {
		read()
		return nil, nil
	}
	return c.Conditional(ctx, round)
}

// roundOf returns a request for a round on a read's partition, which looks at no row.
func roundOf(r *coordinator.ReadRequest) *ConditionalRequest {
	return &ConditionalRequest{Serial: r.Level, Level: consistency.Quorum, Table: r.Table, Trace: r.Trace,
		Spec: storeapi.ReadSpec{Storage: r.Spec.Storage, Token: r.Spec.Token, Key: r.Spec.Key, NoRows: true, Now: r.Spec.Now}}
}
