package acceptor

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file has the three steps of a Paxos round, as the bodies of a batch: prepare, accept and commit.

// prepare promises each ballot unless a higher one was promised, and reads the partitions.
func (b *batch) prepare() {
	var overlap workers.Overlap
	for i := range b.steps {
		if n := overlap.Next(len(b.steps) - i); n > 0 && b.reads == nil {
			b.a.prefetch(&overlap, b.steps[i:i+n])
		}
		if err := b.promise(&b.steps[i]); err != nil {
			b.end(err)
			return
		}
	}
	if len(b.pairs) > 0 && b.mayForget() {
		b.saved(b.a.Store.PutSystemUnsynced(b.pairs))
		return
	}
	b.save()
}

// prefetch brings what some promises will read into the caches. The promises report any errors.
func (a *Acceptor) prefetch(overlap *workers.Overlap, steps []step) {
	overlap.Go(len(steps), func(k int) int {
		_, _ = a.states.load(steps[k].name)
		page, _ := a.Read(context.Background(), &steps[k].Prepare.Read, nil)
		return len(page)
	})
}

// mayForget reports whether a crash may lose the batch's promises.
func (b *batch) mayForget() bool {
	for i := range b.steps {
		if !b.a.promisesItself(b.view, b.steps[i].Prepare) {
			return false
		}
	}
	return true
}

// promisesItself reports whether this node is both the proposer and the partition's only replica. A crash then ends
// the round, and no other node can have its proposal. The clock must have passed the ballot, or a transaction after the
// crash could get the id of one that has voted on other nodes.
func (a *Acceptor) promisesItself(v *view.View, m *message.PrepareMessage) bool {
	if m.Ballot.Node != a.Self || m.Ballot.Time > uint64(a.Clock.Tentative()) {
		return false
	}
	replicas := replicasOf(v, m.Read.Spec.Storage, m.Read.Spec.Token, m.Read.Spec.Key)
	return len(replicas) == 1 && replicas[0].ID == a.Self
}

// replicasOf returns the old and the new replicas of a partition, or nil if its table is gone.
func replicasOf(v *view.View, id row.StorageID, token vnodes.Token, key []byte) []*vnodes.Node {
	if t, ok := v.Catalog.TableByStorage(id); ok {
		if place, _, ok := v.PlacementOf(t); ok {
			return place.Replicas(token, key).All()
		}
	}
	return nil
}

// promise decides on a prepare.
func (b *batch) promise(st *step) (err error) {
	a, m, s, id := b.a, st.Prepare, &st.state, st.Prepare.Read.Spec.Storage
	if err := a.CheckWrite(b.view, &m.Read.Fence, id, &b.admitted); err != nil {
		return err
	}
	if *s, err = a.loadForVoting(st.name, b.view.Horizons.Of(id)); err != nil {
		return err
	}
	if s.acceptor.Promised.Less(m.Ballot) {
		if floor := a.Outbox.Promised(b.view, st.name, m); floor != 0 {
			s.acceptor.Promised = paxos.Ballot{Time: uint64(floor + 1)}
		}
	}
	promise, changed := s.acceptor.Prepare(m.Ballot)
	if changed {
		b.putPromised(st)
	}
	reply := &message.PrepareReply{OK: promise.OK, Promised: promise.Promised, Committed: s.committed, Stamp: s.stamp,
		Recent: s.commits(m.Lost), Unsettled: s.unsettled, LeastClass: a.leastClass(id)}
	if accepted := s.acceptor.Accepted; accepted != nil {
		reply.Accepted = accepted.Ballot
		if s.open() || m.Whole {
			reply.Value = accepted.Value
		}
	}
	if st.Promise = reply; !promise.OK {
		return nil
	}
	if transactional(b.view, id) {
		ended := !s.committed.Less(m.Ballot) || !a.states.cache.ended(st.name).Less(m.Ballot)
		reply.Stamp = max(reply.Stamp, a.pins.promised(st.name, id, m.Ballot, ended))
	}
	return b.readPromised(st)
}

// readPromised adds what the partition holds to a promise. Once the pages exceed a transaction's limit, the others are nil.
func (b *batch) readPromised(st *step) (err error) {
	m, reply := st.Prepare, st.Promise
	if reply.Page, err = b.read(&m.Read); err != nil {
		return err
	}
	if m.Asks != (paxos.Ballot{}) {
		reply.Epoch = b.view.Epoch
	}
	if reply.Marker, err = b.a.marker(st.name, m.Asks); err != nil {
		return err
	}
	size := len(reply.Page)
	for i := range m.More {
		var page []byte
		if size <= message.MaxTransactionBytes {
			if page, err = b.read(&message.ReadMessage{Fence: m.Read.Fence, Spec: m.More[i]}); err != nil {
				return err
			}
		}
		reply.More, size = append(reply.More, page), size+len(page)
	}
	return nil
}

// read returns a page in memory of its own. A small page is built in the batch's spare room, and copied once.
func (b *batch) read(m *message.ReadMessage) ([]byte, error) {
	room := b.values[len(b.values):]
	page, err := b.a.Read(b.ctx, m, room)
	if len(page) <= cap(room) {
		page = bytes.Clone(page)
	}
	return page, err
}

// accept takes each proposal unless a higher ballot was promised.
func (b *batch) accept() {
	for i := range b.steps {
		if err := b.consider(&b.steps[i]); err != nil {
			b.end(err)
			return
		}
	}
	b.save()
}

// consider decides on a proposal.
func (b *batch) consider(st *step) (err error) {
	a, m, s, id := b.a, st.Propose, &st.state, st.mutation.Storage
	if err := a.CheckWrite(b.view, &m.Fence, id, &b.admitted); err != nil {
		return err
	}
	if err := b.checkRoom(st); err != nil {
		return err
	}
	if missedClose(b.view, &m.Fence, &st.mutation) {
		return b.view.MissedPurge()
	}
	if *s, err = a.loadForVoting(st.name, b.view.Horizons.Of(id)); err != nil {
		return err
	}
	before := s.acceptor.Promised
	ok, promised, changed := s.acceptor.Accept(m.Ballot, bytes.Clone(m.Value))
	st.Accepted = message.AcceptReply{OK: ok, Promised: promised}
	if st.Accepted.Marker, err = a.marker(st.name, m.Asks); err != nil || !changed {
		return err
	}
	if !b.watch(st) {
		st.Accepted = message.AcceptReply{Promised: before}
		return nil
	}
	a.Outbox.Accepted(b.view, st.name, m, &st.mutation, st.proposal.Vote)
	st.changed = true
	b.put(st.name+acceptedEntry, s.appendAccepted(b.values))
	if promised != before {
		b.putPromised(st)
	}
	return nil
}

// watch shows a proposal to the pins and the open votes. It returns false if either refuses the proposal.
func (b *batch) watch(st *step) bool {
	a, m, v := b.a, st.Propose, st.proposal.Vote
	var pace time.Duration
	if transactional(b.view, st.mutation.Storage) {
		a.pins.mu.Lock()
		defer a.pins.mu.Unlock()
		pace = a.pins.sincePromise(st.name, m.Ballot)
		if !a.pins.accepts(st.name, m.Ballot, &st.proposal, &st.mutation) {
			return false
		}
	}
	if v == nil {
		a.open.watchIfLone(b.view, st.name, st.mutation.Storage, &st.state, pace)
		return true
	}
	return a.open.watch(st.name, v, st.proposal.Stamp, len(m.Value), pace, v.ID == m.Ballot)
}

// noteEnded takes the commit which says that a round has ended without a proposal.
func (a *Acceptor) noteEnded(m *message.ProposalMessage) error {
	_, mutation, err := message.DecodeProposal(m.Value)
	if err != nil {
		return message.Malformed(err)
	}
	name := roundName(mutation.Storage, int64(mutation.Token), mutation.Key)
	a.states.cache.noteEnded(name, m.Ballot)
	a.Outbox.Ended(name, &mutation, m.Ballot)
	a.pins.ended(name, m.Ballot)
	return nil
}

// commit writes the mutations of decided proposals, with their ballots and markers.
func (b *batch) commit() {
	for i := range b.steps {
		if err := b.addCommit(&b.steps[i]); err != nil {
			b.end(err)
			return
		}
	}
	if len(b.rows) == 0 && len(b.pairs) == 0 {
		b.endCommit(nil)
		return
	}
	b.rows = b.a.TrimCommit(b.view, b.rows)
	b.pairs = outbox.AppendEntries(b.pairs, b.view, b.rows)
	b.writeCommits()
}

func (b *batch) addCommit(st *step) (err error) {
	m, s, p := st.Propose, &st.state, &st.proposal
	if err := b.a.CheckOwner(b.view, &m.Fence, st.mutation.Storage); err != nil {
		return err
	}
	if *s, err = b.a.states.load(st.name); err != nil {
		return err
	}
	st.owed = st.owesCommit()
	writes := message.WritesSomething(&st.mutation)
	if writes {
		b.rows = append(b.rows, st.mutation)
	}
	if p.Vote != nil && s.committed != m.Ballot { // a commit that comes again must not bring back a dropped marker
		b.put(markerName(st.name, p.Vote.ID), p.Vote.Append(b.values))
	}
	if !s.committed.Less(m.Ballot) { // a later commit has overtaken this one, whose rows may still be missing
		return nil
	}
	s.committed, s.stamp = m.Ballot, p.Stamp
	if writes && !slices.Contains(s.recent, p.Origin) {
		s.recent = slices.Concat([]paxos.Ballot{p.Origin}, s.recent[:min(len(s.recent), maxRecent-1)])
	}
	b.putPromised(st)
	return nil
}

// committed follows the write of the commits.
func (b *batch) committed(err error) {
	a := b.a
	a.Outbox.Wrote(b.pairs)
	for i := range b.steps {
		st := &b.steps[i]
		if err == nil {
			a.pins.committed(b.view, st.name, st.Propose.Ballot, &st.proposal, &st.mutation)
		}
		if !st.changed {
			continue
		}
		if a.states.wrote(st.name, &st.state, err); err != nil {
			continue
		}
		if a.Outbox.Committed(st.name, st.state.committed); !st.state.open() {
			a.open.forget(st.name)
		}
	}
	b.endCommit(err)
}

// endCommit ends the batch once the commits of votes are synced. With commitlog_sync: periodic, a power loss could
// otherwise undo a commit after the markers of the other participants are gone.
func (b *batch) endCommit(err error) {
	if err != nil || b.a.SyncedWrites || !slices.ContainsFunc(b.steps, func(s step) bool { return s.proposal.Vote != nil }) {
		b.end(err)
		return
	}
	go func() { b.end(b.a.Store.Sync()) }() // the store's callbacks must not wait for it
}

// settled reports whether every round that this acceptor knows of is committed here, or can have no effect.
func (a *Acceptor) settled(name string, s *round) bool {
	return !s.open() && (!s.committed.Less(s.acceptor.Promised) || !a.states.cache.ended(name).Less(s.acceptor.Promised))
}

// CheckSettled refuses a serial read of a partition on which an earlier round may still take effect.
func (a *Acceptor) CheckSettled(spec *storeapi.ReadSpec) error {
	name := roundName(spec.Storage, int64(spec.Token), spec.Key)
	s, err := a.states.load(name)
	if err != nil {
		return message.AsRemote(err)
	}
	if !a.settled(name, &s) {
		return &rpc.RemoteError{Code: rpc.CodeUnfinished, Message: "a lightweight transaction on the partition is " +
			"still in progress"}
	}
	return nil
}
