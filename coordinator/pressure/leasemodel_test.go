package pressure

import (
	"fmt"
	"math/bits"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// This file models copies under leases (../hot/DESIGN.md, "Copies under leases"), and tries every order of events.
//
// Three replicas hold one register, and one write goes to each of them at any time, or never. A holder fetches at QUORUM,
// one fetch after the other. Messages arrive in any order, or never. Time is modelled by its one assumption: a lease runs
// out on a replica only after the terms of the fetches that it was granted to have run out on the holder.
//
// In every state a valid copy has to be what an ordinary read would return now: a quorum of the replicas holds its value.
// A read from the copy is then a trip that takes no time, and model_test.go covers what follows from that.

const (
	applyBeforeRevoking flaw = "a write is applied while its revocation is on the way"
	grantDuringWrite    flaw = "a lease is granted while a write is in progress"
	grantWhileWaiting   flaw = "a lease is renewed while a write waits for its revocation"
	keepRevokedFetch    flaw = "a fetch is kept although a revocation has overtaken its answers"
	termFromAnswer      flaw = "the holder counts the term from the answers"
	restartForgets      flaw = "a restarted replica does not outwait its leases"
	silenceEndsLease    flaw = "a revocation that fails ends the lease"
	keepDiffering       flaw = "a copy is kept although the replicas differ"
	leaseOnOne          flaw = "one replica's lease makes a copy for QUORUM"
)

const modelFetches = 2

// The steps of the write on one replica.
const (
	writeAbsent = iota
	writeWaits
	writePermitted // it found no lease, and is not visible yet
	writeApplied
)

// The steps of a revocation.
const (
	revocationNone = iota
	revocationSent
	revocationAcknowledged
)

type leasingReplica struct {
	write, revocation uint8
	leases            uint8 // the fetches that its lease was granted to, as bits
	starting          bool  // after a restart, until the forgotten lease has run out
}

func (r leasingReplica) value() int8 { return int8(r.write / writeApplied) }

type modelFetch struct {
	begun, ended, revoked, expired bool
	granted                        uint8 // replicas, as bits
	values                         uint8 // that they answered, as bits
}

type leaseState struct {
	replicas  [modelReplicas]leasingReplica
	fetches   [modelFetches]modelFetch
	copyOf    int8 // 1 + the fetch that the copy is from; 0: there is none
	value     int8
	restarted bool
}

type leaseModel struct {
	flaw      flaw
	seen      map[leaseState]bool
	copies    int // states with a valid copy
	violation string
}

func (m *leaseModel) explore(s leaseState) {
	for f, fetch := range s.fetches { // forget what no longer matters, so that there are fewer states
		if fetch.ended {
			s.fetches[f].values = 0
		}
	}
	if m.seen[s] || m.violation != "" {
		return
	}
	m.seen[s] = true
	m.check(s)
	for at := range s.replicas {
		m.write(s, at)
		m.endLease(s, at)
	}
	for f := range s.fetches {
		m.fetch(s, f)
	}
}

func (m *leaseModel) check(s leaseState) {
	if s.copyOf == 0 || s.fetches[s.copyOf-1].expired {
		return
	}
	m.copies++
	agree := 0
	for _, r := range s.replicas {
		if r.value() == s.value {
			agree++
		}
	}
	if agree < quorum {
		m.violation = fmt.Sprintf("no quorum has the copy's value: %+v", s)
	}
}

// write takes the next step of the write on a replica, and of its revocation.
func (m *leaseModel) write(s leaseState, at int) {
	next, r := s, s.replicas[at]
	to := &next.replicas[at]
	switch {
	case r.starting || r.write == writeApplied:
	case r.write == writePermitted:
		to.write = writeApplied
	case r.leases == 0 || m.flaw == applyBeforeRevoking && r.revocation == revocationSent:
		to.write = writePermitted
	case r.write == writeAbsent:
		to.write, to.revocation = writeWaits, revocationSent
	}
	m.explore(next)

	next = s
	switch r.revocation {
	case revocationSent:
		to.revocation, next.copyOf = revocationAcknowledged, 0
		for f, fetch := range s.fetches {
			next.fetches[f].revoked = fetch.begun && !fetch.ended
		}
	case revocationAcknowledged:
		to.revocation, to.leases = revocationNone, 0
	}
	m.explore(next)
}

// endLease has a replica's lease run out, or the replica restart.
func (m *leaseModel) endLease(s leaseState, at int) {
	r, runOut := s.replicas[at], true
	for f, fetch := range s.fetches {
		runOut = runOut && (r.leases&(1<<f) == 0 || fetch.expired)
	}
	if runOut || m.flaw == silenceEndsLease && r.revocation == revocationSent || m.flaw == restartForgets && r.starting {
		next := s
		next.replicas[at].leases, next.replicas[at].starting = 0, false
		if r.revocation == revocationAcknowledged { // a late answer ends no later lease
			next.replicas[at].revocation = revocationNone
		}
		m.explore(next)
	}
	if !s.restarted && at == 0 && r.write != writeApplied && !s.fetches[1].begun { // to keep the model small
		s.restarted, s.replicas[at] = true, leasingReplica{leases: r.leases, starting: true}
		m.explore(s)
	}
}

// fetch takes each next step of a fetch. Its requests may still arrive after it has ended.
func (m *leaseModel) fetch(s leaseState, f int) {
	fetch, next := s.fetches[f], s
	if !fetch.begun {
		next.fetches[f].begun = f == 0 || s.fetches[f-1].ended
		m.explore(next)
		return
	}
	next.fetches[f].expired = f == 0 || s.fetches[f-1].expired
	m.explore(next)

	needed := quorum
	if m.flaw == leaseOnOne {
		needed = one
	}
	for at, r := range s.replicas {
		refuses := r.starting || r.write == writeWaits && m.flaw != grantWhileWaiting ||
			r.write == writePermitted && m.flaw != grantDuringWrite
		unasked := f == 0 && at >= quorum // the replicas are alike, so the first fetch may as well ask the first two
		if refuses || unasked || fetch.granted&(1<<at) != 0 || bits.OnesCount8(fetch.granted) == needed {
			continue
		}
		next = s
		next.replicas[at].leases |= 1 << f
		next.fetches[f].granted |= 1 << at
		next.fetches[f].values |= 1 << r.value()
		m.explore(next)
	}
	if fetch.ended {
		return
	}
	next = s
	next.fetches[f].ended, next.fetches[f].revoked = true, false
	m.explore(next) // it failed
	equal := bits.OnesCount8(fetch.values) == 1 || m.flaw == keepDiffering
	if bits.OnesCount8(fetch.granted) == needed && equal && (!fetch.revoked || m.flaw == keepRevokedFetch) {
		next.copyOf, next.value = int8(f+1), int8(fetch.values>>1)
		next.fetches[f].expired = fetch.expired && m.flaw != termFromAnswer
		m.explore(next)
	}
}

func checkLeases(f flaw) *leaseModel {
	m := &leaseModel{flaw: f, seen: map[leaseState]bool{}}
	m.explore(leaseState{})
	return m
}

func TestLeaseModelKeepsCopiesCurrent(t *testing.T) {
	m := checkLeases(sound)
	if t.Logf("%d states, %d with a valid copy", len(m.seen), m.copies); m.violation != "" || m.copies == 0 {
		t.Error(m.violation)
	}
}

func TestLeaseModelCatchesFlaws(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, f := range []flaw{applyBeforeRevoking, grantDuringWrite, grantWhileWaiting, keepRevokedFetch, termFromAnswer,
		restartForgets, silenceEndsLease, keepDiffering, leaseOnOne} {
		if checkLeases(f).violation == "" {
			t.Errorf("the model misses that %s", f)
		}
	}
}
