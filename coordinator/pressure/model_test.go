package pressure

import (
	"fmt"
	"math/bits"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// This file models requests that travel in groups (../hot/DESIGN.md), and tries every order of events.
//
// Three replicas hold one register. Each request arrives, waits in a queue, and departs with all that wait there. A group
// may depart at any moment, which covers the end of the previous trip, MaxWait, MaxGroup, and a partition that turns hot
// or cold. A trip reaches one replica at a time, and may stop forever, as if its coordinator had died.

const (
	modelReplicas = 3
	modelRequests = 4

	one, quorum, every = 1, 2, 3 // consistency levels, as numbers of replicas
)

// modelRequest is a client's request. A write's value and timestamp are its position in the scenario, from 1.
type modelRequest struct {
	write       bool
	node, level int
}

// flaw is a deliberate mistake in the protocol.
type flaw string

const (
	sound             flaw = ""
	readJoinsRunning  flaw = "a read joins a trip that is under way"
	oneJoinsRunning   flaw = "only a read at ONE joins a trip that is under way"
	pageIsKept        flaw = "a read is answered from the last trip's page"
	levelsShare       flaw = "requests of different levels share a trip"
	writeJoinsRunning flaw = "a write is acknowledged with a trip that is under way"
)

type phase uint8

const (
	absent phase = iota
	waiting
	riding
	answered
)

// modelTrip is kept at the position of its group's first request.
type modelTrip struct {
	begun, ended bool
	reached      uint8 // replicas, as bits
	value        int8  // that it writes, or the newest that it has read
}

type modelState struct {
	replicas [modelReplicas]int8
	phase    [modelRequests]phase
	rides    [modelRequests]int8 // the trip of each request
	floor    [modelRequests]int8 // the oldest value that a read may return
	trips    [modelRequests]modelTrip
	promised [every + 1]int8 // by level: the floor of a read that arrives now
}

type model struct {
	requests  []modelRequest
	flaw      flaw
	seen      map[modelState]bool
	violation string
}

func (m *model) sameQueue(i, j int) bool {
	a, b := m.requests[i], m.requests[j]
	return a.write == b.write && a.node == b.node && (a.level == b.level || m.flaw == levelsShare)
}

func (m *model) explore(s modelState) {
	if m.seen[s] || m.violation != "" {
		return
	}
	m.seen[s] = true
	for i := range m.requests {
		switch s.phase[i] {
		case absent:
			m.arrive(s, i)
		case waiting:
			m.depart(s, i)
		}
		if s.trips[i].begun {
			m.travel(s, i)
		}
	}
}

func (m *model) arrive(s modelState, i int) {
	r := m.requests[i]
	if s.phase[i] = waiting; !r.write {
		s.floor[i] = s.promised[r.level]
	}
	m.explore(s)
	joins := m.flaw == writeJoinsRunning && r.write ||
		!r.write && (m.flaw == readJoinsRunning || m.flaw == oneJoinsRunning && r.level == one)
	for j, trip := range s.trips[:len(m.requests)] {
		next := s
		next.phase[i], next.rides[i] = riding, int8(j)
		switch {
		case !trip.begun || !m.sameQueue(i, j):
		case !trip.ended && joins:
			m.explore(next)
		case trip.ended && !r.write && m.flaw == pageIsKept:
			m.end(next, j)
		}
	}
}

func (m *model) depart(s modelState, first int) {
	trip := modelTrip{begun: true}
	for i, r := range m.requests {
		if s.phase[i] != waiting || !m.sameQueue(i, first) {
			continue
		}
		if s.phase[i], s.rides[i] = riding, int8(first); r.write {
			trip.value = int8(i + 1) // the merge keeps the newest
		}
	}
	s.trips[first] = trip
	m.explore(s)
}

// travel takes each next step of a trip. A read that found differing replicas repairs them before it ends.
func (m *model) travel(s modelState, t int) {
	r, trip := m.requests[t], s.trips[t]
	met := bits.OnesCount8(trip.reached) >= r.level
	repaired := true
	for at, held := range s.replicas {
		next, reached := s, trip.reached&(1<<at) != 0
		next.trips[t].reached |= 1 << at
		switch {
		case r.write && !reached:
			next.replicas[at] = max(held, trip.value)
		case !r.write && !reached && !met:
			next.trips[t].value = max(held, trip.value)
		case !r.write && reached && met && held < trip.value:
			next.replicas[at], repaired = trip.value, false
		default:
			continue
		}
		m.explore(next)
	}
	if met && repaired && !trip.ended {
		m.end(s, t)
	}
}

// end answers a trip's requests, and checks what their levels promise.
func (m *model) end(s modelState, t int) {
	s.trips[t].ended = true
	for i, r := range m.requests {
		if s.phase[i] != riding || int(s.rides[i]) != t {
			continue
		}
		value := s.trips[t].value
		if r.write {
			value = int8(i + 1)
		} else if value < s.floor[i] {
			m.violation = fmt.Sprintf("read %d returns %d, although %d was promised when it arrived", i, value, s.floor[i])
		}
		for level := modelReplicas + 1 - r.level; level <= every; level++ { // the levels that overlap with this one
			s.promised[level] = max(s.promised[level], value)
		}
		s.phase[i], s.rides[i], s.floor[i] = answered, 0, 0
	}
	m.explore(s)
}

func modelScenarios() [][]modelRequest {
	write := func(node, level int) modelRequest { return modelRequest{true, node, level} }
	read := func(node, level int) modelRequest { return modelRequest{false, node, level} }
	return [][]modelRequest{
		{write(0, quorum), read(1, quorum), read(1, quorum), read(2, quorum)},
		{write(0, every), read(1, one), read(1, one)},
		{write(0, quorum), read(1, one), read(1, quorum)},
		{write(0, quorum), write(0, quorum), read(1, quorum)},
		{write(0, one), write(0, every), read(1, one)},
	}
}

func checkModel(f flaw) (states int, violation string) {
	for _, requests := range modelScenarios() {
		m := &model{requests: requests, flaw: f, seen: map[modelState]bool{}}
		m.explore(modelState{})
		if states += len(m.seen); m.violation != "" {
			return states, fmt.Sprintf("%v: %s", requests, m.violation)
		}
	}
	return states, ""
}

func TestModelKeepsEveryLevel(t *testing.T) {
	states, violation := checkModel(sound)
	if t.Logf("%d states", states); violation != "" {
		t.Error(violation)
	}
}

func TestModelCatchesFlaws(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, f := range []flaw{readJoinsRunning, oneJoinsRunning, pageIsKept, levelsShare, writeJoinsRunning} {
		_, violation := checkModel(f)
		if t.Logf("%s: %s", f, violation); violation == "" {
			t.Errorf("the model misses that %s", f)
		}
	}
}
