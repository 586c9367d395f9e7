package acceptor

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// Lightweight transactions run Paxos rounds, one after the other, for each partition of a table. What a replica promised, accepted and committed lies in its store
// as system entries of the table, synced before an answer leaves, whatever commitlog_sync says:
//
//	name                                       value
//	| token 8, sign flipped | key | 0 |        | version 1 | ballot promised 24 | ballot committed 24 | timestamp of its cells 8 | recent origins, 24 each |
//	| token 8, sign flipped | key | 1 |        | version 1 | ballot accepted 24 | message.Proposal's bytes |
//
// Invariant: the mutation of the committed ballot is in the store: both are written as one.
const roundVersion = 1

// round is what a replica knows of a partition's rounds.
type round struct {
	acceptor  paxos.Acceptor
	committed paxos.Ballot
	stamp     int64
	recent    []paxos.Ballot // the origins of those committed last, newest and highest first, zero where there was none before; the store has the first RecentCommits
	unsettled bool           // message.PrepareReply's
}

// open reports whether something was accepted that may be decided and isn't committed here.
func (s *round) open() bool {
	return s.acceptor.Accepted != nil && s.committed.Less(s.acceptor.Accepted.Ballot)
}

// roundName names the entries of a partition, but for their last byte.
func roundName(id row.StorageID, token int64, key []byte) string {
	name := binary.BigEndian.AppendUint64(make([]byte, 0, 9+len(key)), uint64(token)^(1<<63))
	return storage.TableEntry(id, string(append(name, key...)))
}

const (
	promisedEntry = "\x00"
	acceptedEntry = "\x01"
)

// loadRound gives what is known of a partition's rounds, for the caller to change.
func (a *Acceptor) loadRound(name string) (*round, error) {
	if s, ok := a.known.state(name); ok {
		return &s, nil
	}
	if !a.mayBeStored(name) {
		return &round{recent: []paxos.Ballot{{}}}, nil
	}
	promised, err := a.Store.GetSystem(name + promisedEntry)
	if err != nil {
		return nil, err
	}
	var accepted []byte
	if promised != nil {
		if accepted, err = a.Store.GetSystem(name + acceptedEntry); err != nil {
			return nil, err
		}
	}
	s, err := decodeRound(promised, accepted)
	if err == nil && len(s.recent) < message.RecentCommits {
		s.recent = append(s.recent, paxos.Ballot{})
	}
	return s, err
}

// decodeRound reads the two entries; nil: there is none.
func decodeRound(promised, accepted []byte) (s *round, err error) {
	s = &round{}
	if promised != nil {
		if s.acceptor.Promised, promised, err = roundBallot(promised); err == nil {
			s.committed, promised, err = paxos.DecodeBallot(promised)
		}
		if err != nil || len(promised) < 8 {
			return nil, fmt.Errorf("the Paxos state of a partition: %w (%v)", row.ErrCorrupt, err)
		}
		s.stamp, promised = int64(binary.BigEndian.Uint64(promised)), promised[8:]
	}
	for len(promised) > 0 {
		var b paxos.Ballot
		if b, promised, err = paxos.DecodeBallot(promised); err != nil {
			return nil, err
		}
		s.recent = append(s.recent, b)
	}
	if accepted != nil {
		s.acceptor.Accepted = &paxos.Accepted{}
		s.acceptor.Accepted.Ballot, s.acceptor.Accepted.Value, err = roundBallot(accepted)
	}
	return s, err
}

func roundBallot(raw []byte) (b paxos.Ballot, rest []byte, err error) {
	if len(raw) == 0 || raw[0] != roundVersion {
		return b, nil, fmt.Errorf("the Paxos state of a partition has an unknown version: %w", row.ErrCorrupt)
	}
	return paxos.DecodeBallot(raw[1:])
}

// promised is the entry that changes with every round.
func (s *round) promised(name string) storage.Pair {
	raw := s.committed.Append(s.acceptor.Promised.Append([]byte{roundVersion}))
	raw = binary.BigEndian.AppendUint64(raw, uint64(s.stamp))
	for _, b := range s.recent[:min(len(s.recent), message.RecentCommits)] {
		if b != (paxos.Ballot{}) {
			raw = b.Append(raw)
		}
	}
	return storage.Pair{Key: name + promisedEntry, Value: raw}
}

// accepted is the entry of what was accepted last.
func (s *round) accepted(name string) storage.Pair {
	raw := s.acceptor.Accepted.Ballot.Append([]byte{roundVersion})
	return storage.Pair{Key: name + acceptedEntry, Value: append(raw, s.acceptor.Accepted.Value...)}
}

// maxRecent bounds the committed proposals of a partition that are remembered as long as its state is in memory: more than may come between while one waits for its turn.
const maxRecent = 256

// commits is what is told of committed proposals to who asks what became of one, or of none (zero).
func (s *round) commits(lost paxos.Ballot) []paxos.Ballot {
	if lost != (paxos.Ballot{}) {
		for i, b := range s.recent {
			if b == lost {
				return s.recent[i : i+1]
			}
			if b.Less(lost) {
				return nil
			}
		}
	}
	return s.recent[:min(len(s.recent), message.RecentCommits)]
}

// turns let what is asked of one partition's rounds run one after the other, each on a reader.
type turns struct {
	mu      sync.Mutex
	waiting map[string][]turn // by name; there while one runs
}

type turn struct {
	run    func(end func()) // calls end when the next may run
	refuse func(error)
	reads  *storage.ReadSpec // nil: no rows
}

// maxTurns bounds what waits for one partition.
const maxTurns = 1024

// take runs a turn once those before it have ended.
func (a *Acceptor) take(name string, t turn) {
	a.turns.mu.Lock()
	list, busy := a.turns.waiting[name]
	if len(list) >= maxTurns {
		a.turns.mu.Unlock()
		t.refuse(&rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many lightweight transactions are waiting " +
			"for one partition"})
		return
	}
	if a.turns.waiting == nil {
		a.turns.waiting = map[string][]turn{}
	}
	if busy {
		a.turns.waiting[name] = append(list, t)
	} else {
		a.turns.waiting[name] = nil
	}
	a.turns.mu.Unlock()
	if !busy {
		a.begin(name, t)
	}
}

func (a *Acceptor) begin(name string, t turn) {
	end := func() { a.next(name) }
	if err := a.Enqueue(t.reads, func() { t.run(end) }); err != nil {
		t.refuse(err)
		end()
	}
}

// next begins the next turn, if one waits.
func (a *Acceptor) next(name string) {
	a.turns.mu.Lock()
	list := a.turns.waiting[name]
	if len(list) == 0 {
		delete(a.turns.waiting, name)
		a.turns.mu.Unlock()
		return
	}
	a.turns.waiting[name] = list[1:]
	a.turns.mu.Unlock()
	a.begin(name, list[0])
}

// Prepare promises a ballot and gives what the partition holds from then on, or refuses.
func (a *Acceptor) Prepare(m *message.PrepareMessage, done func(*message.PrepareReply, error)) {
	spec := &m.Read.Spec
	name := roundName(spec.Storage, int64(spec.Token), spec.Key)
	a.take(name, turn{reads: spec, refuse: func(err error) { done(nil, err) }, run: func(end func()) {
		reply, err := a.prepare(name, m)
		end()
		done(reply, err)
	}})
}

func (a *Acceptor) prepare(name string, m *message.PrepareMessage) (*message.PrepareReply, error) {
	view, admitted := a.Admission.Enter(a.Cluster)
	defer admitted.Leave()
	reply, s, err := a.promise(view, name, m)
	if s != nil {
		err = message.AsRemote(a.keep(name, s, s.promised(name)))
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
func (a *Acceptor) promise(view *view.View, name string, m *message.PrepareMessage) (*message.PrepareReply, *round, error) {
	if err := a.CheckWrite(view, &m.Read.Fence, m.Read.Spec.Storage, nil); err != nil {
		return nil, nil, err
	}
	s, err := a.votes(name, view.Horizons.Of(m.Read.Spec.Storage))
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
		ended := !s.committed.Less(m.Ballot) || !a.known.ended(name).Less(m.Ballot)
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
	a.take(name, turn{refuse: func(err error) { done(nil, err) }, run: func(end func()) {
		reply, err := a.accept(name, m, &p, &mutation)
		end()
		done(reply, err)
	}})
}

func (a *Acceptor) accept(name string, m *message.ProposalMessage, p *message.Proposal, mutation *row.Mutation) (*message.AcceptReply, error) {
	view, admitted := a.Admission.Enter(a.Cluster)
	defer func() { admitted.Leave() }()
	reply, s, pairs, err := a.consider(view, &admitted, name, m, p, mutation)
	if s != nil {
		err = message.AsRemote(a.keep(name, s, pairs...))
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
	if s, err = a.votes(name, view.Horizons.Of(id)); err != nil {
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
		a.known.noteEnded(name, m.Ballot)
		a.Outbox.Ended(name, &mutation, m.Ballot)
		a.pins.ended(name, m.Ballot)
		done(nil)
		return
	}
	a.take(name, turn{refuse: done, run: func(end func()) {
		view, admitted := a.Admission.Enter(a.Cluster)
		answer := a.durably(p.Vote, func(err error) {
			admitted.Leave()
			end()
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
	s, err := a.loadRound(name)
	if err != nil {
		return w, err
	}
	if message.WritesSomething(mutation) {
		w.rows = a.TrimCommit(view, []row.Mutation{*mutation})
	}
	w.pairs = outbox.AppendEntries(markerOf(name, s, m.Ballot, p.Vote), view, w.rows)
	if !s.committed.Less(m.Ballot) { // a later round ended here first; what this one wrote may be missing, for messages overtake each other
		return w, nil
	}
	s.committed, s.stamp = m.Ballot, p.Stamp
	if len(w.rows) > 0 && !slices.Contains(s.recent, p.Origin) {
		s.recent = append([]paxos.Ballot{p.Origin}, s.recent[:min(len(s.recent), maxRecent-1)]...)
	}
	w.pairs, w.changed = append(w.pairs, s.promised(name)), s
	return w, nil
}

// committed follows the write of a commit that changed a partition's state to s; nil: it didn't.
func (a *Acceptor) committed(name string, s *round, err error) {
	if s == nil {
		return
	}
	if a.known.wrote(name, s, err); err != nil {
		return
	}
	if a.Outbox.Committed(name, s.committed); !s.open() {
		a.open.forget(name)
	}
}

// keep writes a partition's state, synced. REQUIRES: its turn.
func (a *Acceptor) keep(name string, s *round, pairs ...storage.Pair) error {
	err := a.Store.PutSystem(pairs...)
	a.known.wrote(name, s, err)
	return err
}

// settled reports whether nothing can come of the rounds that this replica knows of but what is committed here.
func (a *Acceptor) settled(name string, s *round) bool {
	return !s.open() && (!s.committed.Less(s.acceptor.Promised) || !a.known.ended(name).Less(s.acceptor.Promised))
}

// CheckSettled refuses a serial read of a partition where something may come of an earlier round.
func (a *Acceptor) CheckSettled(spec *storage.ReadSpec) error {
	name := roundName(spec.Storage, int64(spec.Token), spec.Key)
	s, err := a.loadRound(name)
	if err != nil {
		return message.AsRemote(err)
	}
	if !a.settled(name, s) {
		return &rpc.RemoteError{Code: rpc.CodeUnfinished, Message: "a lightweight transaction on the partition is " +
			"still in progress"}
	}
	return nil
}

func (a *Acceptor) handlePrepare(in *rpc.Inbound) {
	m, err := message.DecodePrepare(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	a.Admit(in.From, in.Deadline, &m.Read.Fence, func(err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		a.Prepare(m, func(reply *message.PrepareReply, err error) {
			if err != nil {
				in.Reply(nil, err)
				return
			}
			message.EncodePrepareReply(reply, func(body []byte) { in.Reply(body, nil) })
		})
	})
}

func (a *Acceptor) handleAccept(in *rpc.Inbound) {
	a.handleProposal(in, func(m *message.ProposalMessage) {
		a.Accept(m, func(reply *message.AcceptReply, err error) {
			if err != nil {
				in.Reply(nil, err)
				return
			}
			message.EncodeAcceptReply(reply, func(body []byte) { in.Reply(body, nil) })
		})
	})
}

func (a *Acceptor) handleCommit(in *rpc.Inbound) {
	a.handleProposal(in, func(m *message.ProposalMessage) { a.Commit(m, func(err error) { in.Reply(nil, err) }) })
}

func (a *Acceptor) handleProposal(in *rpc.Inbound, run func(*message.ProposalMessage)) {
	m, err := message.DecodeProposalMessage(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	a.Admit(in.From, in.Deadline, &m.Fence, func(err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		run(m)
	})
}

// placeOf reads the token and key in the name of an entry of a partition's rounds.
func placeOf(name string) (vnodes.Token, []byte) {
	suffix := len(acceptedEntry)
	if isMarker(name) {
		suffix = markerSuffix
	}
	return tokenOf(name), []byte(name[8:max(8, len(name)-suffix)])
}

// tokenOf reads the token with which the name of a partition's rounds begins.
func tokenOf(name string) vnodes.Token {
	return vnodes.Token(binary.BigEndian.Uint64([]byte(name)) ^ 1<<63)
}

// partitionOf is the inverse of roundName.
func partitionOf(name string) (id row.StorageID, token vnodes.Token, key string) {
	rest := name[len(storage.TableEntries):]
	id = row.StorageID(rest[0])<<24 | row.StorageID(rest[1])<<16 | row.StorageID(rest[2])<<8 | row.StorageID(rest[3])
	return id, tokenOf(rest[4:]), rest[12:]
}

// PartitionOf implements outbox.PaxosState.
func (*Acceptor) PartitionOf(name string) (row.StorageID, vnodes.Token, string) {
	return partitionOf(name)
}

// Committed returns the highest ballot that is committed on a partition.
func (a *Acceptor) Committed(name string) (paxos.Ballot, error) {
	s, err := a.loadRound(name)
	if err != nil {
		return paxos.Ballot{}, err
	}
	return s.committed, nil
}

// ScanPromises calls f with the stored ballots of each partition in a token range.
func (a *Acceptor) ScanPromises(id row.StorageID, tokens vnodes.Range,
	f func(name string, promised, committed paxos.Ballot)) error {
	end := storage.TableEntry(id+1, "")
	if tokens.End != vnodes.MaxToken {
		end = tokenName(id, tokens.End+1)
	}
	return a.Store.ScanSystemRange(tokenName(id, tokens.Start+1), end, func(name string, value []byte) bool {
		if partition, ok := strings.CutSuffix(name, promisedEntry); ok {
			if s, err := decodeRound(value, nil); err == nil {
				f(partition, s.acceptor.Promised, s.committed)
			}
		}
		return true
	})
}
