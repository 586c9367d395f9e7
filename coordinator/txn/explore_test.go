package txn

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// scenario says what may happen beside the transaction.
type scenario struct {
	name string
	// The ballots of the coordinator's own recovery, of another node's, and of a write. With 0 there is no such round.
	own, other, writer uint8
	move               bool
	chosen             bool  // it begins with the votes on replica 0, the leaver and the guard
	losses             uint8 // of power, each on any one replica
	large              bool
}

var scenarios = []scenario{
	{name: "two recoveries", own: 2, other: 3},
	{name: "two recoveries, the coordinator's last", own: 3, other: 2},
	{name: "a recovery, then a write", other: 2, writer: 3, large: true},
	{name: "a write, then a recovery", other: 3, writer: 2, large: true},
	{name: "a write and the coordinator's recovery", own: 3, writer: 2},
	{name: "power losses and a recovery", other: 2, losses: 2},
	{name: "power losses and the coordinator's recovery", own: 2, losses: 2},
	{name: "power losses and a write", writer: 2, losses: 2},
	{name: "a move", move: true},
	{name: "a move and a power loss", move: true, losses: 1},
	{name: "a move and the coordinator's recovery", own: 2, move: true, large: true},
	{name: "a move and a write, once the votes are chosen", writer: 2, move: true, chosen: true, large: true},
}

// explorer visits all states of a scenario, depth first.
type explorer struct {
	*model
	scenario
	seed    maphash.Seed
	seen    map[uint64]struct{} // hashes of states
	checked map[modelCluster]struct{}
	fault   string
	path    []modelStep // to the fault, backwards
}

type modelStep struct {
	what string
	at   int // a replica, or -1
}

func explore(mistake string, sc scenario) *explorer {
	e := &explorer{model: newModel(mistake), scenario: sc, seed: maphash.MakeSeed(), seen: map[uint64]struct{}{},
		checked: map[modelCluster]struct{}{}}
	var s modelState
	s.rounds[0] = beginRound(roleCoordinator, voteBallot)
	if sc.other > 0 {
		s.rounds[1] = beginRound(roleRecovery, sc.other)
	}
	if sc.writer > 0 {
		s.rounds[2] = beginRound(roleWriter, sc.writer)
	}
	if sc.chosen {
		s.votesSent = true
		for _, at := range []int{0, leaver, guardReplica} {
			e.deliver(&s, &s.rounds[0], at)
		}
	}
	e.visit(s)
	return e
}

func (e *explorer) visit(s modelState) {
	if s.losses == e.losses {
		s.disk = s.memory // it is never read again
	}
	hash := e.hash(s)
	if _, ok := e.seen[hash]; ok {
		return
	}
	e.seen[hash] = struct{}{}
	if e.fault = e.check(s.modelCluster); e.fault != "" {
		return
	}
	next := s
	follow := func(what string, at int, happened bool) {
		if happened && e.fault == "" && next != s {
			if e.visit(next); e.fault != "" {
				e.path = append(e.path, modelStep{what, at})
			}
		}
		next = s
	}
	for at := range modelReplicas {
		e.stepsAt(&next, at, follow)
	}
	if r := &next.rounds[0]; r.role == roleCoordinator && r.phase == phaseAccept && e.own > 0 {
		*r, next.toldAborted = beginRound(roleOwnRecovery, e.own), e.mistake == "a failed accept is an abort"
		follow("the coordinator gives up its accepts", -1, true)
	}
	if e.move && s.ring == movingRing && s.copied < allCopied {
		e.stream(&next)
		follow("the joiner copies", -1, true)
	} else if e.move && s.ring != newRing {
		e.changeRing(&next)
		follow("the ring changes", -1, true)
	}
}

// hash is equal for states that differ only in the names of replicas that are interchangeable.
func (e *explorer) hash(s modelState) (sum uint64) {
	for at := range joiner {
		if at == leaver && e.move {
			break
		}
		own := struct {
			memory, disk modelReplica
			promises     [len(s.rounds)]modelReplica
			acked        [len(s.rounds)]uint8
		}{memory: s.memory[at], disk: s.disk[at]}
		s.memory[at], s.disk[at] = modelReplica{}, modelReplica{}
		for i := range s.rounds {
			t := &s.rounds[i].tasks[dataPart]
			own.promises[i], own.acked[i] = t.promises[at], t.acks>>at&1
			t.promises[at], t.acks = modelReplica{}, t.acks&^(1<<at)
		}
		sum += maphash.Comparable(e.seed, own)
	}
	return sum + maphash.Comparable(e.seed, s)
}

var roundNames = [...]string{"coordinator", "recovery", "write"}

// stepsAt takes each step that can happen at a replica. follow puts s back.
func (e *explorer) stepsAt(s *modelState, at int, follow func(what string, at int, happened bool)) {
	part := partOf(at)
	if e.owners[s.ring][part]&(1<<at) == 0 {
		return
	}
	for i := range s.rounds {
		r := &s.rounds[i]
		if r.tasks[part].verb == modelIdle {
			continue
		}
		s.votesSent = s.votesSent || r.role == roleCoordinator && r.phase == phaseAccept
		follow(roundNames[i], at, e.deliver(s, r, at))
	}
	// While the coordinator waits for a message, it gets the answer. It may give up before, so that loses no state.
	own := &s.rounds[0]
	awaited := func(verb modelVerb) bool { return own.role == roleCoordinator && own.tasks[part].verb == verb }
	if s.votesSent && !awaited(modelAccept) {
		follow("late vote", at, e.handle(&s.modelCluster, at, &modelTask{verb: modelAccept, ballot: voteBallot, vote: true}))
	}
	if s.commitsSent[part] && !awaited(modelCommit) {
		follow("late commit", at, e.handle(&s.modelCluster, at, &modelTask{verb: modelCommit, ballot: voteBallot, vote: true}))
	}
	if s.dropsSent && (at == 0 || at == guardReplica) { // on all replicas of a partition, which leaves recovery the least
		for i := range s.memory {
			if partOf(i) == part {
				s.memory[i].marker = false
				s.disk[i] = s.memory[i]
			}
		}
		follow("markers dropped", at, true)
	}
	if s.losses < e.losses && (s.memory[at] != s.disk[at] || at == joiner && s.copied < allCopied && s.copied > 0) {
		s.memory[at], s.losses = s.disk[at], s.losses+1
		if at == joiner && s.copied < allCopied {
			s.copied, s.copy = 0, modelReplica{}
		}
		follow("power loss", at, true)
	}
}

// check returns what is wrong with a state if all its rounds stop there, and a last recovery runs on any quorum.
func (e *explorer) check(c modelCluster) string {
	c.disk = c.memory
	if _, ok := e.checked[c]; ok {
		return ""
	}
	e.checked[c] = struct{}{}
	for quorum, met := range e.quorum[c.ring][dataPart] {
		if !met || uint8(quorum)&^e.owners[c.ring][dataPart] != 0 {
			continue
		}
		if c.memory[guardReplica].row && !hasRow(&c, quorum) {
			return fmt.Sprintf("the guard is committed, and the quorum %04b lacks the data", quorum)
		}
		s := modelState{modelCluster: c}
		last := beginRound(roleRecovery, lastBallot)
		for progress := true; progress; {
			progress = e.deliver(&s, &last, guardReplica)
			for at := range guardReplica {
				progress = quorum&(1<<at) != 0 && e.deliver(&s, &last, at) || progress
			}
		}
		whole := s.memory[guardReplica].row
		switch {
		case last.role != roleNone:
			return fmt.Sprintf("a recovery on the quorum %04b is blocked", quorum)
		case whole && !hasRow(&s.modelCluster, quorum), !whole && hasRow(&s.modelCluster, 1<<guardReplica-1):
			return fmt.Sprintf("a recovery on the quorum %04b leaves half of the transaction", quorum)
		case whole && c.toldAborted, !whole && c.toldCommitted:
			return fmt.Sprintf("a recovery on the quorum %04b contradicts the coordinator", quorum)
		}
	}
	return ""
}

func hasRow(c *modelCluster, replicas int) bool {
	for at := range c.memory {
		if replicas&(1<<at) != 0 && c.memory[at].row {
			return true
		}
	}
	return false
}

func (e *explorer) String() string {
	var steps []string
	for _, step := range slices.Backward(e.path) {
		if step.at >= 0 {
			step.what += fmt.Sprint(" at ", step.at)
		}
		steps = append(steps, step.what)
	}
	return fmt.Sprintf("%s, after: %s", e.fault, strings.Join(steps, ", "))
}

func TestModel(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, sc := range scenarios {
		if sc.large && !testscale.AtLeast(testscale.Campaign) {
			continue
		}
		t.Run(sc.name, func(t *testing.T) {
			e := explore("", sc)
			if t.Logf("%d states", len(e.seen)); e.fault != "" {
				t.Error(e)
			}
		})
	}
}

func TestModelCatchesMistakes(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, c := range []struct{ mistake, scenario string }{
		{"a failed accept is an abort", "two recoveries"},
		{"recovery does not fence", "a write, then a recovery"},
		{"an abort commits the vote's ballot", "two recoveries"},
		{"any recovery drops the markers", "two recoveries, the coordinator's last"},
		{"markers are dropped before the last commit", "two recoveries"},
		{"a guard is committed with the others", "two recoveries"},
		{"no catch-up", "a write, then a recovery"},
		{"a write finishes a vote", "a write, then a recovery"},
		{"the fence's replies are not read", "a write, then a recovery"},
		{"a promise is not synced", "power losses and a recovery"},
		{"an accept is not synced", "power losses and a recovery"},
		{"the commit of a vote is not synced", "power losses and a write"},
		{"a marker is not in its commit's batch", "power losses and a write"},
		{"a move counts only the old replicas", "a move"},
		{"markers are not adopted", "a move and a write, once the votes are chosen"},
		{"open votes are not adopted", "a move"},
		{"markers are read before the ballots", "a move and a write, once the votes are chosen"},
		{"rows are copied before the Paxos state is read", "a move and a write, once the votes are chosen"},
	} {
		t.Run(c.mistake, func(t *testing.T) {
			sc := scenarios[slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == c.scenario })]
			if sc.large && sc.move && !testscale.AtLeast(testscale.Campaign) {
				t.Skip("runs in campaigns")
			}
			e := explore(c.mistake, sc)
			if e.fault == "" {
				t.Fatalf("no fault in %d states", len(e.seen))
			}
			t.Log(e)
		})
	}
}
