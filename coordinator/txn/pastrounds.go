package txn

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ForgetRounds ends what a replica keeps of a table's past rounds, where every owner agrees: all have what was
// committed last, and nobody has anything open. Who lacks it is brought it. A round that somebody left open is
// finished, and forgotten another time. It gives how many were forgotten.
//
// Why all owners, not a quorum: one that has an old proposal open would have it finished by the next round, if nobody
// remembered what came after it. So replicas on standby count too, and so do absent former replicas.
func (c *Coordinator) ForgetRounds(ctx context.Context, t *schema.Table, past []message.PastRound) (forgotten int) {
	ctx, cancel := context.WithTimeout(ctx, c.core.Timeouts().Range)
	defer cancel()
	view, admitted := c.Admission.Enter(c.Cluster)
	place, rep, ok := view.PlacementOf(t)
	if !ok {
		admitted.Leave()
		return 0
	}
	ended := map[*vnodes.Replicas][]message.PastRound{}
	for i := range past {
		if view.Absences.Owed(t.Storage, row.OnlyToken(past[i].Token)) {
			continue
		}
		if owners := place.Replicas(past[i].Token, past[i].Key); !past[i].Open && !owners.Moving() && c.allAlive(owners) {
			ended[owners] = append(ended[owners], past[i])
		}
	}
	for owners, rounds := range ended {
		p := &proposer{c: c, ctx: ctx, r: &ConditionalRequest{Table: t, Serial: consistency.Serial, Level: consistency.All}, view: view, owners: owners, rep: rep}
		n, err := p.forget(rounds)
		if forgotten += n; err != nil && ctx.Err() != nil {
			break
		}
	}
	admitted.Leave()
	for i := range past {
		if past[i].Open && ctx.Err() == nil {
			_ = c.finishRound(ctx, t, &past[i]) // it is met again
		}
	}
	return forgotten
}

func (c *Coordinator) allAlive(owners *vnodes.Replicas) bool {
	for _, n := range owners.All() {
		if !c.Cluster.Alive(n.ID) {
			return false
		}
	}
	return true
}

// finishRound plays a round that writes nothing itself.
func (c *Coordinator) finishRound(ctx context.Context, t *schema.Table, r *message.PastRound) error {
	return c.endRounds(ctx, &ConditionalRequest{Serial: consistency.Serial, Table: t,
		Spec: storeapi.ReadSpec{Storage: t.Storage, Token: r.Token, Key: r.Key, RowLimit: 1, Now: c.Clock.Seconds()}})
}

// forget asks all owners, and then has them forget what all of them agree on.
func (p *proposer) forget(rounds []message.PastRound) (forgotten int, err error) {
	m := &message.PastMessage{Fence: p.c.core.ReadFence(p.view, p.r.Table), Storage: p.r.Table.Storage, Rounds: rounds}
	states, err := p.states(m)
	if err != nil {
		return 0, err
	}
	var agreed []message.PastRound
	for i := range rounds {
		switch worst := states[i]; {
		case worst == message.RoundEnded:
		case worst == message.RoundLacks && len(rounds[i].Value) > 0:
			if p.commit(rounds[i].Committed, rounds[i].Value, consistency.AllExisting) != nil {
				continue
			}
		default:
			continue
		}
		agreed = append(agreed, rounds[i])
	}
	if len(agreed) == 0 {
		return 0, nil
	}
	m.Rounds, m.Forget = agreed, true
	if states, err = p.states(m); err != nil {
		return 0, err
	}
	for _, s := range states {
		if s == message.RoundEnded {
			forgotten++
		}
	}
	p.c.stats.Forgotten.Add(int64(forgotten))
	return forgotten, nil
}

// states gives the lowest state of each round that an owner has.
func (p *proposer) states(m *message.PastMessage) ([]message.RoundState, error) {
	to := p.owners.All()
	answers := make(chan pastAnswer, len(to))
	for _, n := range to {
		p.askPast(n, m, answers)
	}
	lowest := make([]message.RoundState, len(m.Rounds))
	for i := range lowest {
		lowest[i] = message.RoundEnded
	}
	for range to {
		select {
		case a := <-answers:
			if a.err == nil && len(a.reply) != len(lowest) {
				a.err = fmt.Errorf("%d responses for %d Paxos rounds: %w", len(a.reply), len(lowest), row.ErrCorrupt)
			}
			if a.err != nil {
				return nil, a.err
			}
			for i, s := range a.reply {
				lowest[i] = min(lowest[i], s)
			}
		case <-p.ctx.Done():
			return nil, p.ctx.Err()
		}
	}
	return lowest, nil
}

// roundAnswer is one replica's answer.
type roundAnswer[T any] struct {
	from  *vnodes.Node
	reply T
	err   error
}

type pastAnswer = roundAnswer[[]message.RoundState]

func (p *proposer) askPast(n *vnodes.Node, m *message.PastMessage, answers chan<- pastAnswer) {
	if n.ID == p.c.Self {
		p.c.Local.PastRounds(m, func(states []message.RoundState, err error) { answers <- pastAnswer{n, states, err} })
		return
	}
	done := func(body []byte, err error) {
		states := make([]message.RoundState, len(body))
		for i := range body {
			states[i] = message.RoundState(body[i])
		}
		answers <- pastAnswer{n, states, err}
	}
	deadline, _ := p.ctx.Deadline()
	m.Encode(func(body []byte) {
		p.c.Transport.Send(&rpc.Call{To: p.c.Cluster.Peer(n), Verb: rpc.VerbPastRounds, Body: body,
			Timeout: time.Until(deadline), Done: done})
	})
}
