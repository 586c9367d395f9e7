package acceptor

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file has the three steps of a Paxos round: Prepare, Accept and Commit.

// Prepare promises a ballot unless a higher one was promised, and then reads the partition.
func (a *Acceptor) Prepare(m *message.PrepareMessage, done func(*message.PrepareReply, error)) {
	spec := &m.Read.Spec
	name := roundName(spec.Storage, int64(spec.Token), spec.Key)
	a.turns.take(name, turn{reads: spec, refuse: func(err error) { done(nil, err) }, run: func() {
		reply, err := a.prepare(name, m)
		a.turns.end(name)
		done(reply, err)
	}})
}

func (a *Acceptor) prepare(name string, m *message.PrepareMessage) (*message.PrepareReply, error) {
	view, admitted := a.Admission.Enter(a.Cluster)
	defer func() { admitted.Leave() }()
	reply, s, err := a.promise(view, &admitted, name, m)
	if s != nil {
		err = message.AsRemote(a.states.save(name, s, s.promised(name)))
	}
	if err == nil {
		err = a.readPromised(view, name, m, reply)
	}
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// promise decides on a prepare. The state that it returns, if any, must be stored before the reply leaves.
func (a *Acceptor) promise(
	view *view.View, admitted *view.Admitted, name string, m *message.PrepareMessage,
) (*message.PrepareReply, *round, error) {
	if err := a.CheckWrite(view, &m.Read.Fence, m.Read.Spec.Storage, admitted); err != nil {
		return nil, nil, err
	}
	s, err := a.loadForVoting(name, view.Horizons.Of(m.Read.Spec.Storage))
	if err != nil {
		return nil, nil, err
	}
	if s.acceptor.Promised.Less(m.Ballot) {
		if floor := a.Outbox.Promised(view, name, m); floor != 0 {
			s.acceptor.Promised = paxos.Ballot{Time: uint64(floor + 1)}
		}
	}
	promise, changed := s.acceptor.Prepare(m.Ballot)
	reply := &message.PrepareReply{OK: promise.OK, Promised: promise.Promised, Committed: s.committed, Stamp: s.stamp, Recent: s.commits(m.Lost), Unsettled: s.unsettled}
	if accepted := s.acceptor.Accepted; accepted != nil {
		reply.Accepted = accepted.Ballot
		if s.open() || m.Whole {
			reply.Value = accepted.Value
		}
	}
	if id := m.Read.Spec.Storage; promise.OK && transactional(view, id) {
		ended := !s.committed.Less(m.Ballot) || !a.states.cache.ended(name).Less(m.Ballot)
		reply.Stamp = max(reply.Stamp, a.pins.promised(name, id, m.Ballot, ended))
	}
	if !changed {
		s = nil
	}
	return reply, s, nil
}

// readPromised adds what the partition holds to a reply that promises.
func (a *Acceptor) readPromised(view *view.View, name string, m *message.PrepareMessage, reply *message.PrepareReply) error {
	if !reply.OK {
		return nil
	}
	read, err := a.Read(context.Background(), &m.Read, nil)
	if err != nil {
		return err
	}
	reply.Page = read.Page
	if m.Asks != (paxos.Ballot{}) {
		reply.Epoch = view.Epoch
	}
	if reply.Marker, err = a.marker(name, m.Asks); err != nil {
		return err
	}
	return a.readMore(m, reply)
}

// readMore adds the pages of a transaction's further reads. Once they exceed its limit, the others are nil.
func (a *Acceptor) readMore(m *message.PrepareMessage, reply *message.PrepareReply) error {
	size := len(reply.Page)
	for _, spec := range m.More {
		if size > message.MaxTransactionBytes {
			reply.More = append(reply.More, nil)
			continue
		}
		read, err := a.Read(context.Background(), &message.ReadMessage{Fence: m.Read.Fence, Spec: spec}, nil)
		if err != nil {
			return err
		}
		reply.More, size = append(reply.More, read.Page), size+len(read.Page)
	}
	return nil
}

// Accept takes a proposal unless a higher ballot was promised.
func (a *Acceptor) Accept(m *message.ProposalMessage, done func(*message.AcceptReply, error)) {
	p, mutation, err := message.DecodeProposal(m.Value)
	if err != nil {
		done(nil, message.Malformed(err))
		return
	}
	name := roundName(mutation.Storage, int64(mutation.Token), mutation.Key)
	a.turns.take(name, turn{refuse: func(err error) { done(nil, err) }, run: func() {
		reply, err := a.accept(name, m, &p, &mutation)
		a.turns.end(name)
		done(reply, err)
	}})
}

func (a *Acceptor) accept(name string, m *message.ProposalMessage, p *message.Proposal, mutation *row.Mutation) (*message.AcceptReply, error) {
	view, admitted := a.Admission.Enter(a.Cluster)
	defer func() { admitted.Leave() }()
	reply, s, pairs, err := a.consider(view, &admitted, name, m, p, mutation)
	if s != nil {
		err = message.AsRemote(a.states.save(name, s, pairs...))
	}
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// consider decides on a proposal. The state that it returns, if any, must be stored as pairs before the reply leaves.
func (a *Acceptor) consider(view *view.View, admitted *view.Admitted, name string, m *message.ProposalMessage,
	p *message.Proposal, mutation *row.Mutation) (reply *message.AcceptReply, s *round, pairs []storage.Pair, err error) {
	id, v := mutation.Storage, p.Vote
	if err := a.CheckWrite(view, &m.Fence, id, admitted); err != nil {
		return nil, nil, nil, err
	}
	if missedClose(view, &m.Fence, mutation) {
		return nil, nil, nil, view.MissedPurge()
	}
	if s, err = a.loadForVoting(name, view.Horizons.Of(id)); err != nil {
		return nil, nil, nil, err
	}
	before := s.acceptor.Promised
	ok, promised, changed := s.acceptor.Accept(m.Ballot, bytes.Clone(m.Value))
	reply = &message.AcceptReply{OK: ok, Promised: promised}
	if reply.Marker, err = a.marker(name, m.Asks); err != nil || !changed {
		return reply, nil, nil, err
	}
	if transactional(view, id) {
		a.pins.mu.Lock()
		defer a.pins.mu.Unlock()
		if !a.pins.accepts(name, m.Ballot, p, mutation) {
			return &message.AcceptReply{Promised: before}, nil, nil, nil
		}
	}
	if v == nil {
		a.open.watchIfLone(view, name, id, s)
	} else if !a.open.watch(name, v, p.Stamp, len(m.Value), v.ID == m.Ballot) {
		return &message.AcceptReply{Promised: before}, nil, nil, nil
	}
	if pairs = []storage.Pair{s.accepted(name)}; promised != before {
		pairs = append(pairs, s.promised(name))
	}
	return reply, s, pairs, nil
}

// Commit writes a decided proposal's mutation, unless as new a ballot is committed here.
func (a *Acceptor) Commit(m *message.ProposalMessage, done func(error)) {
	p, mutation, err := message.DecodeProposal(m.Value)
	if err != nil {
		done(message.Malformed(err))
		return
	}
	name := roundName(mutation.Storage, int64(mutation.Token), mutation.Key)
	if p.Origin == (paxos.Ballot{}) {
		a.states.cache.noteEnded(name, m.Ballot)
		a.Outbox.Ended(name, &mutation, m.Ballot)
		a.pins.ended(name, m.Ballot)
		done(nil)
		return
	}
	a.turns.take(name, turn{refuse: done, run: func() {
		view, admitted := a.Admission.Enter(a.Cluster)
		answer := a.durably(p.Vote, func(err error) {
			admitted.Leave()
			a.turns.end(name)
			done(message.AsRemote(err))
		})
		w, err := a.commitOf(view, name, m, &p, &mutation)
		if err != nil || len(w.rows) == 0 && len(w.pairs) == 0 {
			answer(err)
			return
		}
		a.Store.ApplyWith(w.rows, w.pairs, func(err error) {
			a.Outbox.Wrote(w.pairs)
			if err == nil {
				a.pins.committed(view, name, m.Ballot, &p, &mutation)
			}
			a.committed(name, w.changed, err)
			answer(err)
		})
	}})
}

// commitWrite is what a commit has to write as one batch.
type commitWrite struct {
	rows    []row.Mutation
	pairs   []storage.Pair
	changed *round // the partition's new state, if it has one
}

func (a *Acceptor) commitOf(view *view.View, name string, m *message.ProposalMessage, p *message.Proposal,
	mutation *row.Mutation) (w commitWrite, _ error) {
	if err := a.CheckOwner(view, &m.Fence, mutation.Storage); err != nil {
		return w, err
	}
	s, err := a.states.load(name)
	if err != nil {
		return w, err
	}
	if message.WritesSomething(mutation) {
		w.rows = a.TrimCommit(view, []row.Mutation{*mutation})
	}
	w.pairs = outbox.AppendEntries(markerOf(name, s, m.Ballot, p.Vote), view, w.rows)
	if !s.committed.Less(m.Ballot) { // a later commit has overtaken this one, whose rows may still be missing
		return w, nil
	}
	s.committed, s.stamp = m.Ballot, p.Stamp
	if len(w.rows) > 0 && !slices.Contains(s.recent, p.Origin) {
		s.recent = append([]paxos.Ballot{p.Origin}, s.recent[:min(len(s.recent), maxRecent-1)]...)
	}
	w.pairs, w.changed = append(w.pairs, s.promised(name)), s
	return w, nil
}

// committed follows the write of a commit. s is the partition's new state, or nil if that has not changed.
func (a *Acceptor) committed(name string, s *round, err error) {
	if s == nil {
		return
	}
	if a.states.wrote(name, s, err); err != nil {
		return
	}
	if a.Outbox.Committed(name, s.committed); !s.open() {
		a.open.forget(name)
	}
}

// settled reports whether every round that this acceptor knows of is committed here, or can have no effect.
func (a *Acceptor) settled(name string, s *round) bool {
	return !s.open() && (!s.committed.Less(s.acceptor.Promised) || !a.states.cache.ended(name).Less(s.acceptor.Promised))
}

// CheckSettled refuses a serial read of a partition on which an earlier round may still take effect.
func (a *Acceptor) CheckSettled(spec *storage.ReadSpec) error {
	name := roundName(spec.Storage, int64(spec.Token), spec.Key)
	s, err := a.states.load(name)
	if err != nil {
		return message.AsRemote(err)
	}
	if !a.settled(name, s) {
		return &rpc.RemoteError{Code: rpc.CodeUnfinished, Message: "a lightweight transaction on the partition is " +
			"still in progress"}
	}
	return nil
}

func (a *Acceptor) handlePrepare(in *rpc.Inbound, m *message.PrepareMessage) {
	a.Prepare(m, func(reply *message.PrepareReply, err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		message.EncodePrepareReply(reply, func(body []byte) { in.Reply(body, nil) })
	})
}

func (a *Acceptor) handleAccept(in *rpc.Inbound, m *message.ProposalMessage) {
	a.Accept(m, func(reply *message.AcceptReply, err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		message.EncodeAcceptReply(reply, func(body []byte) { in.Reply(body, nil) })
	})
}

func (a *Acceptor) handleCommit(in *rpc.Inbound, m *message.ProposalMessage) {
	a.Commit(m, func(err error) { in.Reply(nil, err) })
}
