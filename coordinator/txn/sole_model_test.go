package txn

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/gossip/paxos"
)

// This file is a model of sole.go and ../acceptor/decide.go. Two transactions each read two partitions of a sole
// replica, and add their own bit to both. Beside them run a plain reader, power losses and a move of the range. A chosen
// vote from a time with more replicas may be open at the start. model_test.go has the rounds of later rings.

// oldVoteBit is what that vote writes.
const oldVoteBit = 1 << 2

type solePartition struct {
	promised, bits uint8
	openVote       bool
}

type soleRound struct {
	prepared, read [2]uint8 // by partition: 1 once it has promised, and its bits
	syncing, ended bool
}

type soleState struct {
	memory, disk [2]solePartition
	rounds       [2]soleRound
	told         uint8 // the bits that were acknowledged or read
	ring         uint8
	streamed     [2]solePartition
}

// writing reports whether a batch is visible and not yet acknowledged. It holds the turns.
func (s *soleState) writing() bool { return s.rounds[0].syncing || s.rounds[1].syncing }

type soleModel struct {
	mistake string
	seen    map[soleState]bool
	fault   string
}

func exploreSole(mistake string) *soleModel {
	m := &soleModel{mistake: mistake, seen: map[soleState]bool{}}
	m.visit(soleState{})
	halfCommitted := [2]solePartition{{bits: oldVoteBit}, {openVote: true}}
	m.visit(soleState{memory: halfCommitted, disk: halfCommitted, told: oldVoteBit})
	return m
}

func (p solePartition) recovered() solePartition {
	if p.openVote {
		p.openVote, p.bits = false, p.bits|oldVoteBit
	}
	return p
}

func (m *soleModel) visit(s soleState) {
	if m.seen[s] || m.fault != "" {
		return
	}
	m.seen[s] = true
	lasting := s.disk
	if s.ring == newRing {
		lasting = s.streamed
	}
	if a, b := lasting[0].recovered().bits, lasting[1].recovered().bits; a != b || s.told&^a != 0 {
		m.fault = fmt.Sprintf("clients know %03b, and the partitions have %03b and %03b", s.told, a, b)
	}
	for i := range s.rounds {
		m.prepare(s, i, 0)
		m.prepare(s, i, 1)
		m.decide(s, i)
		m.acknowledge(s, i)
	}
	synced, lost, read, moved := s, s, s, s
	if synced.disk[0] = s.memory[0]; m.mistake == "each partition has its own batch" {
		m.visit(synced)
	}
	synced.disk = s.memory
	m.visit(synced)
	lost.memory = s.disk
	for i, r := range s.rounds {
		lost.rounds[i] = soleRound{ended: r != soleRound{}} // the coordinator is the same process
	}
	m.visit(lost)
	if read.told |= s.memory[0].bits; !s.writing() || m.mistake == "a read does not wait for the sync" {
		m.visit(read)
	}
	if moved.ring++; s.ring == oldRing {
		m.visit(moved)
	} else if s.ring == movingRing && (!s.writing() || m.mistake == "streaming does not wait for the batch") {
		moved.streamed = s.disk
		m.visit(moved)
	}
}

func (m *soleModel) prepare(s soleState, i, part int) {
	r, p, ballot := &s.rounds[i], &s.memory[part], uint8(i+1)
	acceptor := paxos.Acceptor{Promised: modelBallot(p.promised)}
	if promise, _ := acceptor.Prepare(modelBallot(ballot)); !promise.OK || r.ended || s.writing() || s.ring != oldRing {
		return
	}
	if p.openVote && m.mistake != "an open vote is not recovered" {
		*p = p.recovered()
		s.disk = s.memory
	}
	p.promised, r.prepared[part], r.read[part] = ballot, 1, p.bits
	m.visit(s)
}

func (m *soleModel) decide(s soleState, i int) {
	r := &s.rounds[i]
	if r.prepared != [2]uint8{1, 1} || s.writing() || s.ring != oldRing && m.mistake != "the ring is not checked" {
		return
	}
	for part := range s.memory {
		p := &s.memory[part]
		acceptor := paxos.Acceptor{Promised: modelBallot(p.promised)}
		ok, _, _ := acceptor.Accept(modelBallot(uint8(i+1)), nil)
		if !ok && (part == 0 || m.mistake != "only one ballot is checked") {
			return
		}
		p.bits, p.openVote = r.read[part]|1<<i, false
	}
	*r = soleRound{syncing: true, ended: true}
	m.visit(s)
}

func (m *soleModel) acknowledge(s soleState, i int) {
	if s.rounds[i].syncing && (s.disk == s.memory || m.mistake == "the batch is not synced") {
		s.rounds[i].syncing, s.told = false, s.told|1<<i
		m.visit(s)
	}
}

func TestSoleModel(t *testing.T) {
	m := exploreSole("")
	if t.Logf("%d states", len(m.seen)); m.fault != "" {
		t.Error(m.fault)
	}
	for _, mistake := range []string{
		"each partition has its own batch", "the batch is not synced", "a read does not wait for the sync",
		"only one ballot is checked", "an open vote is not recovered", "the ring is not checked",
		"streaming does not wait for the batch",
	} {
		if exploreSole(mistake).fault == "" {
			t.Errorf("no fault if %s", mistake)
		}
	}
}
