package acceptor

import (
	"math/bits"
	"testing"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// This file visits every state of a model of unsynced promises: up to two rounds on three replicas, power losses, the
// inquiry after them, and a move from replica 2 to replica 3. Round r has ballot r+1, and would propose that number.
//
// Two properties must hold. At most one value is chosen. And each quorum has a trace of each accepted proposal, on
// which SERIAL reads and barriers rely.

const (
	leaver, joiner = 2, 3
	// The stages of the move. The ring changes with moving and with moved.
	unmoved, moving, copied, adopted, moved = 0, 1, 2, 3, 4
	oldReplicas, newReplicas                = 0b0111, 0b1011
)

type modelReplica struct {
	promised, synced          uint8 // the promise in memory, and on disk
	accepted, value           uint8
	ceiling, floor, forgotten uint8
	answered                  uint8 // a bit for each member; in memory
}

type modelRound struct {
	promises, accepts uint8 // a bit for each replica
	highest, value    uint8 // of the proposals that its promises have shown
	over              bool
}

type modelState struct {
	replicas              [4]modelReplica
	rounds                [2]modelRound
	copy                  modelReplica // what the joiner has read
	stage, losses, chosen uint8        // chosen has a bit for each value
}

type model struct {
	rounds          int
	ceiling, losses uint8
	move            bool
	mistake         string

	seen  map[modelState]struct{}
	fault string
}

func (s *modelState) members() uint8 {
	switch s.stage {
	case unmoved:
		return oldReplicas
	case moved:
		return newReplicas
	}
	return oldReplicas | newReplicas
}

func (s *modelState) isQuorum(set uint8) bool {
	return (s.stage == moved || bits.OnesCount8(set&oldReplicas) >= 2) &&
		(s.stage == unmoved || bits.OnesCount8(set&newReplicas) >= 2)
}

func (s *modelState) check() string {
	if bits.OnesCount8(s.chosen) > 1 {
		return "two values are chosen"
	}
	for _, holder := range s.replicas {
		var unaware uint8
		for i, r := range s.replicas {
			if max(r.promised, r.forgotten) < holder.accepted {
				unaware |= 1 << i
			}
		}
		if s.isQuorum(unaware) {
			return "a quorum has no trace of a proposal"
		}
	}
	return ""
}

func (m *model) explore() {
	var s modelState
	for i := range s.replicas {
		s.replicas[i].ceiling = m.ceiling
	}
	m.seen = map[modelState]struct{}{}
	m.visit(s)
}

func (m *model) visit(s modelState) {
	for i := 0; i < len(s.replicas) && s.losses == m.losses; i++ {
		s.replicas[i].synced, s.replicas[i].ceiling = 0, 0 // they are never read again
	}
	if _, again := m.seen[s]; again || m.fault != "" {
		return
	}
	m.seen[s], m.fault = struct{}{}, s.check()
	for at := range s.replicas {
		if s.members()&(1<<at) == 0 {
			continue
		}
		for round := range m.rounds {
			m.deliver(s, round, at)
		}
		for member := range s.replicas {
			m.inquire(s, at, member)
		}
		m.losePower(s, at)
		m.removeCeiling(s, at)
	}
	if m.move && s.stage < moved {
		m.advanceMove(s)
	}
}

// deliver takes a round's prepare to a replica, or its accept once a quorum has promised.
func (m *model) deliver(s modelState, number, at int) {
	round, r, ballot := &s.rounds[number], &s.replicas[at], uint8(number+1)
	if round.over || ballot <= r.floor {
		return
	}
	acceptor := paxos.Acceptor{Promised: paxos.Ballot{Time: uint64(r.promised)}}
	if s.isQuorum(round.promises) {
		if ok, _, _ := acceptor.Accept(paxos.Ballot{Time: uint64(ballot)}, nil); !ok {
			return
		}
		r.promised, r.synced, r.accepted, r.value = ballot, ballot, ballot, round.value
		if round.accepts |= 1 << at; s.isQuorum(round.accepts) {
			s.chosen |= 1 << round.value
		}
	} else if _, ok := acceptor.Prepare(paxos.Ballot{Time: uint64(ballot)}); ok {
		if r.promised = ballot; ballot > r.ceiling && m.mistake != "a promise above the ceiling is not synced" {
			r.synced = ballot
		}
		if round.promises |= 1 << at; r.accepted > round.highest {
			round.highest, round.value = r.accepted, r.value
		} else if round.highest == 0 {
			round.value = ballot
		}
	}
	m.visit(s)
}

func (m *model) removeCeiling(s modelState, at int) {
	if r := &s.replicas[at]; r.ceiling != 0 && r.promised != r.synced {
		if r.ceiling = 0; m.mistake != "a ceiling is removed before its promises are synced" {
			r.synced = r.promised
		}
		m.visit(s)
	}
}

func (r *modelReplica) forget(upTo uint8) {
	b := bounds{Floor: uint64(r.floor), Forgotten: uint64(r.forgotten)}.forget(uint64(upTo))
	r.floor, r.forgotten = uint8(b.Floor), uint8(b.Forgotten)
}

func (m *model) losePower(s modelState, at int) {
	if s.losses++; s.losses > m.losses {
		return
	}
	r := &s.replicas[at]
	r.forget(r.ceiling)
	r.promised, r.ceiling, r.answered = r.synced, 0, 0
	switch m.mistake {
	case "the ceiling does not become the floor":
		r.floor = 0
	case "the ceiling becomes only the floor":
		r.forgotten = 0
	}
	if at == joiner && s.stage == copied {
		s.stage, s.copy = moving, modelReplica{}
	}
	m.visit(s)
}

// inquire has a replica ask a member for its open proposal.
func (m *model) inquire(s modelState, at, member int) {
	r, other := &s.replicas[at], &s.replicas[member]
	if r.forgotten == 0 || member == at || s.members()&^r.answered&(1<<member) == 0 {
		return
	}
	if m.mistake != "a member that is asked keeps its floor" {
		other.floor = max(other.floor, r.forgotten)
	}
	if other.accepted <= r.forgotten && r.promised < other.accepted {
		r.promised, r.synced = other.accepted, other.accepted
	}
	r.answered |= 1<<member | 1<<at
	if s.members()&^r.answered == 0 || m.mistake == "a quorum's answers suffice" && s.isQuorum(r.answered) {
		r.forgotten, r.answered = 0, 0
	}
	m.visit(s)
}

func (m *model) advanceMove(s modelState) {
	own := &s.replicas[joiner]
	switch s.stage++; s.stage {
	case copied:
		from := s.replicas[leaver]
		s.copy = modelReplica{promised: from.promised, accepted: from.accepted, value: from.value}
		if m.mistake != "a joiner inherits nothing" {
			own.forget(from.forgotten)
		}
	case adopted:
		if own.promised = max(own.promised, s.copy.promised); own.accepted < s.copy.accepted {
			own.accepted, own.value = s.copy.accepted, s.copy.value
		}
		own.synced, s.copy = own.promised, modelReplica{}
	default: // replicas refuse the messages of the old ring
		for i, round := range s.rounds {
			s.rounds[i] = modelRound{over: round != modelRound{}}
		}
		for i := 0; i < len(s.replicas) && m.mistake != "answers count under a later ring"; i++ {
			s.replicas[i].answered = 0
		}
		if s.stage == moved {
			s.replicas[leaver] = modelReplica{}
		}
	}
	m.visit(s)
}

func TestModelOfCeilings(t *testing.T) {
	models := []model{
		{rounds: 2, ceiling: 1, losses: 2},
		{rounds: 2, ceiling: 2, losses: 1},
		{rounds: 1, ceiling: 1, losses: 1, move: true},
	}
	if testscale.AtLeast(testscale.Campaign) {
		models = append(models, model{rounds: 2, ceiling: 2, losses: 3}, model{rounds: 1, ceiling: 1, losses: 2, move: true},
			model{rounds: 2, ceiling: 2, losses: 1, move: true})
	}
	for i, m := range models {
		if m.explore(); m.fault != "" {
			t.Errorf("model %d: %s", i, m.fault)
		}
		t.Logf("model %d: %d states", i, len(m.seen))
	}
}

func TestModelOfCeilingsCatchesMistakes(t *testing.T) {
	for _, m := range []model{
		{rounds: 2, ceiling: 2, mistake: "the ceiling does not become the floor"},
		{rounds: 2, ceiling: 1, mistake: "a promise above the ceiling is not synced"},
		{rounds: 1, ceiling: 1, mistake: "a ceiling is removed before its promises are synced"},
		{rounds: 1, ceiling: 1, mistake: "the ceiling becomes only the floor"},
		{rounds: 1, ceiling: 1, mistake: "a member that is asked keeps its floor"},
		{rounds: 1, ceiling: 1, mistake: "a quorum's answers suffice"},
		{rounds: 1, ceiling: 1, move: true, mistake: "a joiner inherits nothing"},
		{rounds: 1, ceiling: 1, move: true, mistake: "answers count under a later ring"},
	} {
		m.losses = 1
		if m.explore(); m.fault == "" {
			t.Errorf("%s: no fault in %d states", m.mistake, len(m.seen))
		}
	}
}
