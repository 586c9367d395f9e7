package acceptor

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Decide is Run for the accepts and the commits of a round whose partitions have no other replica. If all proposals are
// acceptable, it commits them in one batch, and stores no proposal. Otherwise it changes nothing. Proposals without an
// origin are checked likewise, and end their rounds in memory.
//
// REQUIRES: the proposals have the same origin, and no vote. DecidesWrites is true, or the origin is zero.
func (a *Acceptor) Decide(here context.Context, steps []message.Step, done func(error)) {
	a.start(here, (*batch).decide, steps, done)
}

// DecidesWrites reports whether the store hides a batch from reads until it is synced. With commitlog_sync: periodic it
// doesn't, so a synced accept has to precede the commit.
func (a *Acceptor) DecidesWrites() bool { return a.SyncedWrites }

func (b *batch) decide() {
	acceptable := true
	for i := range b.steps {
		st := &b.steps[i]
		if err := b.checkDecision(st); err != nil {
			b.end(err)
			return
		}
		acceptable = acceptable && st.Accepted.OK
	}
	switch {
	case !acceptable:
		b.end(nil)
	case b.steps[0].proposal.Origin == paxos.Ballot{}:
		var err error
		for i := 0; i < len(b.steps) && err == nil; i++ {
			err = b.a.noteEnded(b.steps[i].Propose)
		}
		b.end(err)
	case b.watchDecision():
		b.commit()
	default:
		b.end(nil)
	}
}

// checkDecision answers a proposal as an accept would.
func (b *batch) checkDecision(st *step) error {
	a, m, id := b.a, st.Propose, st.mutation.Storage
	if err := a.CheckWrite(b.view, &m.Fence, id, &b.admitted); err != nil {
		return err
	}
	if missedClose(b.view, &m.Fence, &st.mutation) {
		return b.view.MissedPurge()
	}
	s, err := a.loadForVoting(st.name, b.view.Horizons.Of(id))
	if err != nil {
		return err
	}
	st.Accepted = message.AcceptReply{OK: !m.Ballot.Less(s.acceptor.Promised), Promised: s.acceptor.Promised}
	return nil
}

// decision is a batch of Decide that is being written. Snapshots and AwaitOpenWrites wait for it as for an open vote.
// It needs no recovery.
type decision struct {
	id     paxos.Ballot
	stamp  int64
	tables []row.StorageID // that it writes
}

// watchDecision shows the batch to the pins, and counts it as open until it ends. It returns false if a pin refuses it.
func (b *batch) watchDecision() bool {
	a, first := b.a, &b.steps[0].proposal
	d := &decision{id: first.Origin, stamp: first.Stamp}
	a.pins.mu.Lock()
	defer a.pins.mu.Unlock()
	for i := range b.steps {
		st := &b.steps[i]
		id := st.mutation.Storage
		if transactional(b.view, id) && !a.pins.accepts(st.name, st.Propose.Ballot, &st.proposal, &st.mutation) {
			st.Accepted.OK = false
			return false
		}
		if t, ok := b.view.Catalog.TableByStorage(id); ok && (RecoversWrites(t) || len(b.steps) > 1) &&
			message.WritesSomething(&st.mutation) && !slices.Contains(d.tables, id) {
			d.tables = append(d.tables, id)
		}
	}
	a.open.mu.Lock()
	defer a.open.mu.Unlock()
	a.open.deciding[d] = struct{}{}
	done := b.done
	b.done = func(err error) {
		a.open.mu.Lock()
		delete(a.open.deciding, d)
		a.open.mu.Unlock()
		done(err)
	}
	return true
}
