package txn

import (
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
)

// This file is a model of one transaction, its recovery, a range move and power losses. explore_test.go visits all its
// states. The acceptor, the quorums and the reading of promises are the real code; the order of the steps is written
// again here, after transactor.go, recovery.go, package acceptor and node/maintenance/topology/streaming.go.
//
// The transaction has two participants. The guard has one replica. The data partition has three, of which one may be
// replaced by a joiner. A step delivers one message to one replica. A refusal changes nothing and is left out, and a
// crash of a coordinator is a round that takes no further step.

// The replicas: 0 and 1 stay.
const (
	leaver, joiner, guardReplica = 2, 3, 4
	modelReplicas                = 5
	dataPart, guardPart          = 0, 1
)

// The rings, in the order of a move.
const (
	oldRing = iota
	movingRing
	newRing
)

// voteBallot is the transaction's id, and lastBallot is above those of all rounds.
const voteBallot, lastBallot = 1, 9

// modelReplica is the Paxos state and the data of a partition on one node.
type modelReplica struct {
	promised, accepted, committed uint8
	vote                          bool // the accepted value is the vote, and not some other value
	row, marker                   bool // the vote's mutation and its commit marker
}

// modelCluster is what outlives the rounds.
type modelCluster struct {
	memory, disk  [modelReplicas]modelReplica
	ring          uint8
	toldCommitted bool // the transaction's coordinator takes it for committed
	toldAborted   bool
}

type modelVerb uint8

const (
	modelIdle modelVerb = iota
	modelPrepare
	modelAccept
	modelCommit
)

// modelTask is a message that a round sends to the replicas of a partition, until a quorum has granted it.
type modelTask struct {
	verb         modelVerb
	ballot, acks uint8
	vote         bool
	promises     [joiner + 1]modelReplica
}

type modelRole uint8

const (
	roleNone        modelRole = iota
	roleCoordinator           // votes and commits
	roleOwnRecovery           // the coordinator, after a failed accept
	roleRecovery              // another node
	roleWriter                // a lightweight transaction on the data partition
)

type modelPhase uint8

const (
	phaseBegin modelPhase = iota
	phaseFence
	phaseAccept
	phaseCommitData
	phaseCommitGuard
)

type modelRound struct {
	role    modelRole
	phase   modelPhase
	ballot  uint8
	tasks   [2]modelTask
	have    [2]bool // the partition's open value is the vote
	fenced  [2]bool
	marker  bool // a reply showed one
	commits bool
}

// modelState is one state of the model.
type modelState struct {
	modelCluster
	rounds [3]modelRound // the first is the coordinator's

	// The coordinator's messages may arrive late and more than once.
	votesSent, dropsSent bool
	commitsSent          [2]bool

	copied uint8        // steps that the joiner has taken
	copy   modelReplica // what it has read from the leaver
	losses uint8        // of power, so far
}

// model has the rules. With a mistake they are wrong on purpose.
type model struct {
	mistake string
	owners  [newRing + 1][2]uint8 // by ring and partition, a bit for each replica
	quorum  [newRing + 1][2][1 << modelReplicas]bool
}

func newModel(mistake string) *model {
	m := &model{mistake: mistake}
	var n [modelReplicas]*vnodes.Node
	for i := range n {
		n[i] = &vnodes.Node{ID: vnodes.HostID{byte(i)}, DC: "dc1"}
	}
	before, after, alone := n[:joiner], []*vnodes.Node{n[0], n[1], n[joiner]}, n[guardReplica:]
	moving := vnodes.Replicas{Old: before, New: after}
	if mistake == "a move counts only the old replicas" {
		moving.New = before
	}
	for ring, data := range []vnodes.Replicas{{Old: before, New: before}, moving, {Old: after, New: after}} {
		for part, owners := range []vnodes.Replicas{data, {Old: alone, New: alone}} {
			for _, owner := range owners.All() {
				m.owners[ring][part] |= 1 << owner.ID[0]
			}
			for acks := range 1 << modelReplicas {
				t := new(consistency.Tracker)
				if err := t.StartSerial(consistency.Serial, &owners, vnodes.Replication{Factor: len(owners.Old)}, "dc1"); err != nil {
					panic(err)
				}
				for _, owner := range owners.All() {
					if acks&(1<<owner.ID[0]) != 0 {
						t.Ack(owner.ID)
					}
				}
				m.quorum[ring][part][acks] = t.Met()
			}
		}
	}
	return m
}

func partOf(replica int) int { return replica / guardReplica }

func modelBallot(n uint8) paxos.Ballot { return paxos.Ballot{Time: uint64(n)} }

var modelValues = map[bool][]byte{false: {0}, true: {1}}

// handle is a replica's answer to a message.
func (m *model) handle(c *modelCluster, at int, t *modelTask) (granted bool) {
	r := &c.memory[at]
	acceptor := paxos.Acceptor{Promised: modelBallot(r.promised)}
	switch t.verb {
	case modelPrepare:
		if promise, _ := acceptor.Prepare(modelBallot(t.ballot)); !promise.OK {
			return false
		}
		if r.promised = t.ballot; m.mistake == "a promise is not synced" {
			return true
		}
	case modelAccept:
		if ok, _, _ := acceptor.Accept(modelBallot(t.ballot), nil); !ok {
			return false
		}
		if r.promised, r.accepted, r.vote = t.ballot, t.ballot, t.vote; m.mistake == "an accept is not synced" {
			return true
		}
	default:
		hadMarker := r.marker
		r.row, r.marker = r.row || t.vote, r.marker || t.vote && r.committed != t.ballot
		// With commitlog_sync: periodic, only the commit of a vote is synced.
		if r.committed = max(r.committed, t.ballot); !t.vote || m.mistake == "the commit of a vote is not synced" {
			return true
		}
		if m.mistake == "a marker is not in its commit's batch" {
			c.disk[at] = *r
			c.disk[at].marker = hadMarker
			return true
		}
	}
	c.disk[at] = *r
	return true
}

// deliver takes a round's message to a replica, and the answer back. It reports whether the replica granted it.
func (m *model) deliver(s *modelState, r *modelRound, at int) bool {
	part := partOf(at)
	t := &r.tasks[part]
	if t.verb == modelIdle || (m.owners[s.ring][part]&^t.acks)&(1<<at) == 0 || !m.handle(&s.modelCluster, at, t) {
		return false
	}
	state := s.memory[at]
	if r.role != roleCoordinator && r.role != roleWriter && t.verb != modelCommit && r.phase <= phaseFence {
		r.marker = r.marker || state.marker && (r.phase == phaseBegin || m.mistake != "the fence's replies are not read")
	}
	if t.acks |= 1 << at; t.verb == modelPrepare {
		t.promises[at%guardReplica] = modelReplica{accepted: state.accepted, committed: state.committed, vote: state.vote}
	}
	if !m.quorum[s.ring][part][t.acks] {
		return true
	}
	if done := *t; done.verb == modelPrepare {
		*t, r.have[part] = m.readPromises(&done)
	} else {
		*t = modelTask{}
	}
	for r.role != roleNone && r.tasks[dataPart].verb == modelIdle && r.tasks[guardPart].verb == modelIdle {
		m.advance(s, r)
	}
	return true
}

// readPromises is participant.begin. It returns the catch-up, if any, and whether the vote is open.
func (m *model) readPromises(t *modelTask) (catchUp modelTask, open bool) {
	var list promises
	for at := range modelReplicas {
		if r := t.promises[at%guardReplica]; t.acks&(1<<at) != 0 {
			list = append(list, &message.PrepareReply{Committed: modelBallot(r.committed), Accepted: modelBallot(r.accepted),
				Value: modelValues[r.vote]})
		}
	}
	newest, _ := list.newest()
	for _, r := range list {
		if value := list.value(newest); r.Committed != newest && value != nil && m.mistake != "no catch-up" {
			catchUp = modelTask{verb: modelCommit, ballot: uint8(newest.Time), vote: value[0] == 1}
		}
	}
	last := list.open(newest)
	return catchUp, last != nil && last.Value[0] == 1
}

func beginRound(role modelRole, ballot uint8) modelRound {
	r := modelRound{role: role, ballot: ballot}
	r.tasks[dataPart] = modelTask{verb: modelPrepare, ballot: ballot}
	if role == roleCoordinator { // its prepares make no difference to acceptors that start out empty
		r.phase, r.have, r.commits = phaseAccept, [2]bool{true, true}, true
		r.tasks[dataPart] = modelTask{verb: modelAccept, ballot: ballot, vote: true}
	}
	if role != roleWriter {
		r.tasks[guardPart] = r.tasks[dataPart]
	}
	return r
}

// beginCommit is transactor.commit.
func (m *model) beginCommit(s *modelState) {
	s.rounds[0] = beginRound(roleCoordinator, voteBallot)
	s.rounds[0].tasks = [2]modelTask{}
	m.advance(s, &s.rounds[0])
}

// advance starts a round's next step, once the last one has succeeded on all partitions.
func (m *model) advance(s *modelState, r *modelRound) {
	switch r.phase {
	case phaseBegin:
		if r.role == roleWriter && r.have[dataPart] && m.mistake != "a write finishes a vote" {
			*r = modelRound{} // it would recover the transaction, as other rounds of the model do
			return
		}
		r.commits = r.marker || r.have[dataPart] && (r.have[guardPart] || r.role == roleWriter)
		for part, have := range r.have {
			r.fenced[part] = !have && !r.commits && m.mistake != "recovery does not fence"
			if r.role == roleWriter {
				r.fenced[part] = !have && part == dataPart
			}
			if r.fenced[part] {
				r.tasks[part] = modelTask{verb: modelAccept, ballot: r.ballot}
			}
		}
	case phaseFence:
		r.commits, r.marker = r.commits || r.marker, false
		for part, have := range r.have {
			if have {
				vote := r.commits || m.mistake == "an abort commits the vote's ballot"
				r.tasks[part] = modelTask{verb: modelAccept, ballot: r.ballot, vote: vote}
			}
		}
	case phaseAccept:
		s.toldCommitted = s.toldCommitted || r.role == roleCoordinator
		m.sendCommit(s, r, dataPart)
		if m.mistake == "a guard is committed with the others" {
			m.sendCommit(s, r, guardPart)
		}
	case phaseCommitData:
		if m.mistake == "markers are dropped before the last commit" && r.role == roleCoordinator {
			s.dropsSent = true
		}
		m.sendCommit(s, r, guardPart)
	default:
		m.endRound(s, r)
		return
	}
	r.phase++
}

func (m *model) sendCommit(s *modelState, r *modelRound, part int) {
	if r.have[part] || r.fenced[part] {
		r.tasks[part] = modelTask{verb: modelCommit, ballot: r.ballot, vote: r.commits && r.have[part]}
	}
	s.commitsSent[part] = s.commitsSent[part] || r.role == roleCoordinator
}

func (m *model) endRound(s *modelState, r *modelRound) {
	role, commits := r.role, r.commits
	*r = modelRound{}
	switch {
	case role == roleCoordinator, role == roleRecovery && commits && m.mistake == "any recovery drops the markers":
		s.dropsSent = true
	case role == roleOwnRecovery && commits:
		m.beginCommit(s)
	case role == roleOwnRecovery:
		s.toldAborted = true
	}
}

// changeRing makes all replicas refuse the messages of the old ring. Only the coordinator's commit is sent again.
func (m *model) changeRing(s *modelState) {
	s.ring++
	s.copy = modelReplica{}
	voted := s.votesSent
	s.votesSent, s.commitsSent = false, [2]bool{}
	for i := range s.rounds {
		switch r := &s.rounds[i]; {
		case r.role == roleCoordinator && r.phase > phaseAccept:
			m.beginCommit(s)
		case r.role == roleCoordinator && voted:
			r.tasks = [2]modelTask{} // it can only recover
		case r.role != roleCoordinator && *r != beginRound(r.role, r.ballot):
			*r = modelRound{}
		}
	}
}

// The steps of the joiner. It reads the entries of the Paxos state in the order of their names, maybe in several pages.
const (
	readBallots = iota
	readMarker
	readAccepted // and copy the rows: doing that later could only bring more
	adoptState
	allCopied
)

// stream takes the joiner's next step.
func (m *model) stream(s *modelState) {
	from, own, step := s.memory[leaver], &s.memory[joiner], s.copied
	if s.copied++; m.mistake == "markers are read before the ballots" && step <= readMarker {
		step = readMarker - step
	} else if m.mistake == "rows are copied before the Paxos state is read" && step <= readAccepted {
		step = (step + readAccepted) % (readAccepted + 1)
	}
	switch step {
	case readBallots:
		s.copy.promised, s.copy.committed = from.promised, from.committed
	case readMarker:
		s.copy.marker = from.marker && m.mistake != "markers are not adopted"
	case readAccepted:
		if s.copy.row = from.row; m.mistake != "open votes are not adopted" {
			s.copy.accepted, s.copy.vote = from.accepted, from.vote
		}
	case adoptState:
		own.row, own.marker = own.row || s.copy.row, own.marker || s.copy.marker
		own.promised, own.committed = max(own.promised, s.copy.promised), max(own.committed, s.copy.committed)
		if own.accepted < s.copy.accepted {
			own.accepted, own.vote = s.copy.accepted, s.copy.vote
		}
		s.copy, s.disk[joiner] = modelReplica{}, *own
	}
}
