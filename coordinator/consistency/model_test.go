package consistency

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file is a seeded model of one range through failovers, returns and moves (vnodes/DATACENTERS.md). The quorums,
// the rules for merging and streaming, the steps between statuses and the Paxos acceptor are the real code. The order
// of the steps is written again here, after node/maintenance/topology.
//
// A step delivers one message to one replica. A coordinator may use any ring that ever existed, and a replica refuses
// older rings than its own. Nodes learn of rings at any time or never, so any link may be cut for any time.
//
// After each step the model looks for a quorum, under any ring, of replicas that would still accept that ring and that
// all lack something acknowledged: a write, a promise, or a chosen value. No later read or round may meet such a quorum.

type nodeBits uint16

func bitOf(n *vnodes.Node) nodeBits { return 1 << n.ID[0] }

// modelData is what a replica stores of the range.
type modelData struct {
	register int // the newest write
	acceptor paxos.Acceptor
}

func (d *modelData) adopt(from *modelData) {
	d.register = max(d.register, from.register)
	if d.acceptor.Promised.Less(from.acceptor.Promised) {
		d.acceptor.Promised = from.acceptor.Promised
	}
	if d.accepted() < from.accepted() {
		d.acceptor.Accepted = from.acceptor.Accepted
	}
}

func (d *modelData) accepted() int {
	if d.acceptor.Accepted == nil {
		return 0
	}
	return int(d.acceptor.Accepted.Ballot.Time)
}

type modelNode struct {
	*vnodes.Node
	modelData
	ring    int            // the newest that it has applied
	sources []*vnodes.Node // that it has yet to copy under that ring
	copying bool
	doneAt  int // the ring under which it has copied all
}

type modelRing struct {
	replicas *vnodes.Replicas
	rep      vnodes.Replication
}

type modelVerb uint8

const (
	verbWrite modelVerb = iota
	verbPrepare
	verbAccept
)

// modelRequest is a write, or a phase of a Paxos round.
type modelRequest struct {
	verb         modelVerb
	ring, number int // its timestamp or ballot
	acks         nodeBits
	highest      int // of the promises, the ballot of value
	value        []byte
}

type model struct {
	mistake  string
	random   *rand.Rand
	nodes    []*modelNode
	byDC     bool // NetworkTopologyStrategy
	patience int  // the higher, the fewer merges and moves are interrupted
	state    *metalog.State
	rings    []modelRing
	requests [3]*modelRequest
	numbers  int
	history  []string
	seen     map[string]int

	written, promised, chosen int // the highest that a quorum has acknowledged; of chosen ballots, the lowest
	value                     []byte
}

var modelShapes = [][]int{{3, 3}, {4, 4}, {2, 2}, {3, 2}, {5, 2}, {3, 3, 3}, {2, 2, 2}, {4, 3, 1}, {1, 1, 1}}

func newModel(seed uint64, mistake string, seen map[string]int) *model {
	m := &model{mistake: mistake, random: rand.New(rand.NewPCG(seed, 0)), seen: seen}
	m.byDC, m.state = m.random.IntN(3) > 0, &metalog.State{Epoch: 1, RingEpoch: 1, Catalog: schema.Empty()}
	m.patience = 4 << (2 * m.random.IntN(4))
	var replicas []*vnodes.Node
	for dc, size := range modelShapes[m.random.IntN(len(modelShapes))] {
		for i := range size {
			n := &vnodes.Node{ID: vnodes.HostID{byte(len(m.nodes))}, DC: fmt.Sprint("dc", dc), Tokens: []vnodes.Token{1}}
			m.nodes, m.state.Members = append(m.nodes, &modelNode{Node: n}), append(m.state.Members, metalog.Member{Node: *n})
			if i == 0 || i < 3 && (seed%2 == 0 || m.random.IntN(2) == 0) {
				replicas = append(replicas, n)
			}
		}
	}
	m.publish("begin", replicas, replicas)
	return m
}

func (m *model) newest() int { return len(m.rings) - 1 }

func (m *model) replication(side []*vnodes.Node) vnodes.Replication {
	if !m.byDC {
		return vnodes.Replication{Factor: len(side)}
	}
	rep := vnodes.Replication{Datacenters: map[string]int{}}
	for _, n := range side {
		rep.Datacenters[n.DC]++
	}
	return rep
}

// publish adds a ring.
func (m *model) publish(what string, from, to []*vnodes.Node) {
	rep := m.replication(to)
	rep.From = new(m.replication(from))
	m.rings = append(m.rings, modelRing{(&vnodes.Replicas{Old: from, New: to}).Under(m.state.Datacenters), rep})
	m.history = append(m.history, fmt.Sprintf("%s: %b to %b, %v", what, bitsOf(from), bitsOf(to), m.state.Datacenters))
	m.seen[what]++
}

func bitsOf(nodes []*vnodes.Node) (bits nodeBits) {
	for _, n := range nodes {
		bits |= bitOf(n)
	}
	return bits
}

// isQuorum asks the real Tracker. A mistake in the arithmetic is made by showing it other statuses or replicas.
func (m *model) isQuorum(ring int, level Level, acks nodeBits) bool {
	r := m.rings[ring].replicas
	ds := r.Datacenters()
	for _, d := range ds {
		switch {
		case m.mistake == "a withdrawal needs only a majority" && d.Status == vnodes.Withdrawing,
			m.mistake == "a return counts only the active replicas" && d.Status == vnodes.Returning:
			d.Status = vnodes.Standby
		case m.mistake == "a return counts only all replicas" && d.Status == vnodes.Returning,
			m.mistake == "a range without active replicas counts as at first" && len(ds.Among(r.Old, vnodes.Active)) == 0:
			d.Status = vnodes.Active
		}
		r = r.Under(r.Datacenters().With(d))
	}
	rep := m.rings[ring].rep
	if ds.SuspendMoves() && !r.Datacenters().SuspendMoves() {
		r, rep = r.Before(), rep.Former()
	}
	var t Tracker
	t.start(level, r, rep, "dc0")
	for _, n := range r.All() {
		if acks&bitOf(n) != 0 {
			t.Ack(n.ID)
		}
	}
	return t.Met()
}

// admits is the fence.
func (m *model) admits(n *modelNode, ring int) bool {
	if n.ring < ring {
		n.ring, n.copying = ring, false
	}
	return n.ring == ring || m.mistake == "replicas accept older rings"
}

// request begins a request, or delivers one to a replica.
func (m *model) request() (fault string) {
	slot := &m.requests[m.random.IntN(len(m.requests))]
	if *slot == nil || m.random.IntN(24) == 0 { // a coordinator may die at any step
		m.numbers++
		ring := m.nodes[m.random.IntN(len(m.nodes))].ring
		*slot = &modelRequest{verb: modelVerb(m.random.IntN(2)), ring: ring, number: m.numbers}
	}
	r := *slot
	all := m.rings[r.ring].replicas.All()
	n := m.nodes[all[m.random.IntN(len(all))].ID[0]]
	if !m.admits(n, r.ring) || !r.deliver(n) {
		return ""
	}
	if r.acks |= bitOf(n.Node); !m.isQuorum(r.ring, Quorum, r.acks) {
		return ""
	}
	switch *slot = nil; r.verb {
	case verbWrite:
		m.written = max(m.written, r.number)
	case verbPrepare:
		m.promised = max(m.promised, r.number)
		if r.value == nil {
			r.value = []byte(fmt.Sprint(r.number))
		}
		*slot = &modelRequest{verb: verbAccept, ring: r.ring, number: r.number, value: r.value}
	case verbAccept:
		if m.value != nil && !slices.Equal(m.value, r.value) {
			return "two values are chosen"
		}
		if m.value == nil || r.number < m.chosen {
			m.chosen, m.value = r.number, r.value
		}
	}
	return ""
}

func (r *modelRequest) deliver(n *modelNode) (granted bool) {
	ballot := paxos.Ballot{Time: uint64(r.number)}
	switch r.verb {
	case verbWrite:
		n.register = max(n.register, r.number)
		return true
	case verbPrepare:
		promise, _ := n.acceptor.Prepare(ballot)
		if promise.OK && n.accepted() > r.highest {
			r.highest, r.value = n.accepted(), n.acceptor.Accepted.Value
		}
		return promise.OK
	}
	granted, _, _ = n.acceptor.Accept(ballot, r.value)
	return granted
}

// copyRule is vnodes.RangeMerge or vnodes.RangeMove.
type copyRule interface {
	IsTarget(*vnodes.Node) bool
	Sources(target *vnodes.Node, ready, lost func(*vnodes.Node) bool) ([]*vnodes.Node, error)
}

func (m *model) rule(ring int) copyRule {
	r := m.rings[ring]
	switch {
	case r.replicas.Datacenters().Merging():
		return vnodes.RangeMerge{Replicas: r.replicas}
	case m.mistake == "a move streams as if all were active":
		return vnodes.RangeMove{Replicas: r.replicas.Under(nil), Replication: r.rep}
	}
	return vnodes.RangeMove{Replicas: r.replicas, Replication: r.rep}
}

// copy takes a step of a node's merging or streaming, under the ring that it knows.
func (m *model) copy(n *modelNode) {
	if rule := m.rule(n.ring); !n.copying && rule.IsTarget(n.Node) {
		reachable := nodeBits(m.random.Uint32()|m.random.Uint32()) | bitOf(n.Node)
		ready := func(s *vnodes.Node) bool {
			return reachable&bitOf(s) != 0 && (m.mistake == "sources need not know the ring" || m.admits(m.nodes[s.ID[0]], n.ring))
		}
		sources, err := rule.Sources(n.Node, ready, func(*vnodes.Node) bool { return false })
		n.sources, n.copying = sources, err == nil
	}
	if !n.copying {
		return
	}
	if len(n.sources) == 0 {
		n.doneAt = n.ring
		return
	}
	from := m.nodes[n.sources[0].ID[0]].modelData
	if m.mistake == "Paxos state is not merged" && m.rings[n.ring].replicas.Datacenters().Merging() {
		from.acceptor = paxos.Acceptor{}
	}
	n.adopt(&from)
	n.sources = n.sources[1:]
}

// copied reports whether the newest ring may settle.
func (m *model) copied() bool {
	rule := m.rule(m.newest())
	move, moves := rule.(vnodes.RangeMove)
	move.Replicas = m.rings[m.newest()].replicas
	return !slices.ContainsFunc(m.nodes, func(n *modelNode) bool {
		required := !moves || move.Requires(n.Node)
		if m.mistake == "a move never waits for a replica on standby" && moves {
			required = m.state.Datacenters.Get(n.DC).Status.Awaited()
		}
		return rule.IsTarget(n.Node) && required && n.doneAt != m.newest()
	})
}

// changeStatus proposes some step of some datacenter. The metadata log refuses most of them.
func (m *model) changeStatus() {
	r := m.rings[m.newest()].replicas
	to := vnodes.Datacenter{Name: m.nodes[m.random.IntN(len(m.nodes))].DC, Status: vnodes.Status(m.random.IntN(4))}
	from := m.state.Datacenters.Get(to.Name)
	to.Paused = from.Status == vnodes.Active && to.Status == vnodes.Active && !from.Paused && r.Moving()
	step := fmt.Sprint(from.Status, " to ", to.Status)
	endsMerge := step == "withdrawing to standby" || step == "returning to active"
	if endsMerge && !m.copied() && m.mistake != "no merge from "+step {
		return
	}
	busy := m.state.Datacenters.Merging() || r.Moving() && !m.state.Datacenters.AnyPaused()
	if !endsMerge && busy && m.random.IntN(m.patience) > 0 {
		return
	}
	m.numbers++
	entry := &metalog.Entry{Kind: metalog.EntryDatacenter, ID: [16]byte{byte(m.numbers), byte(m.numbers >> 8)}}
	entry.Datacenter, entry.Ring = to, m.state.RingEpoch
	next, _, err := metalog.Apply(m.state, entry)
	if err != nil {
		return
	}
	active := len(next.Datacenters.Among(r.Old, vnodes.Active))
	lossy := step == "active to withdrawing" && active > 0 && active < next.Datacenters.Overlap(r.Old)
	if lossy && m.mistake != "too few survivors are accepted" {
		return
	}
	m.state = next
	m.publish(step, r.Old, r.New)
}

// changeReplicas begins, cancels or settles a move.
func (m *model) changeReplicas() {
	r := m.rings[m.newest()].replicas
	suspended := m.state.Datacenters.SuspendMoves() && m.mistake != "a suspended move settles"
	switch {
	case r.Moving() && !suspended && m.copied():
		m.cleanUp(r)
		m.publish("settle", r.New, r.New)
		if m.state.Datacenters != nil {
			m.seen["settle on standby"]++
		}
	case m.random.IntN(3) > 0 || r.Moving() && m.random.IntN(m.patience) > 0:
	case r.Moving():
		m.publish("cancel", r.Old, r.Old)
	default:
		wanted := bitsOf(r.Old)
		for range 1 + m.random.IntN(3) {
			wanted ^= 1 << m.random.IntN(len(m.nodes))
		}
		var to []*vnodes.Node
		for _, n := range m.nodes {
			if wanted&bitOf(n.Node) != 0 {
				to = append(to, n.Node)
			}
		}
		if len(to) > 0 {
			m.publish("move", r.Old, to)
		}
	}
}

// cleanUp deletes the data of the departing replicas that learn of the next ring at once.
func (m *model) cleanUp(r *vnodes.Replicas) {
	for _, n := range m.nodes {
		if bitsOf(r.Old)&^bitsOf(r.New)&bitOf(n.Node) != 0 && m.random.IntN(2) == 0 {
			n.modelData, n.ring, n.copying = modelData{}, len(m.rings), false
		}
	}
}

// check looks for a quorum that lacks something acknowledged.
func (m *model) check() (fault string) {
	oldest := slices.MinFunc(m.nodes, func(a, b *modelNode) int { return a.ring - b.ring }).ring
	for ring := oldest; ring < len(m.rings); ring++ {
		var lack [3]nodeBits
		for _, n := range m.nodes {
			if n.ring > ring && m.mistake != "replicas accept older rings" {
				continue
			}
			for i, lacks := range [...]bool{n.register < m.written, int(n.acceptor.Promised.Time) < m.promised, n.accepted() < m.chosen} {
				if lacks {
					lack[i] |= bitOf(n.Node)
				}
			}
		}
		for i, what := range [...]string{"a write", "a promise", "a chosen value"} {
			for _, level := range [...]Level{Quorum, EachQuorum} {
				if lack[i] != 0 && m.isQuorum(ring, level, lack[i]) {
					return fmt.Sprintf("%s of replicas %b under ring %d misses %s", level, lack[i], ring, what)
				}
			}
		}
	}
	return ""
}

// run takes steps, and returns the first fault with the rings that led to it.
func (m *model) run(steps int) (fault string) {
	requests := 2 + m.random.IntN(12) // few requests leave old writes on few replicas for long
	for range steps {
		acknowledged := [...]int{m.written, m.promised, m.chosen, len(m.rings)}
		switch n, choice := m.nodes[m.random.IntN(len(m.nodes))], m.random.IntN(20+requests); {
		case choice < 10:
			m.copy(n)
		case choice < 14:
			m.admits(n, m.newest())
		case choice < 18:
			m.changeStatus()
		case choice < 20:
			m.changeReplicas()
		default:
			fault = m.request()
		}
		if fault == "" && acknowledged != [...]int{m.written, m.promised, m.chosen, len(m.rings)} {
			fault = m.check() // other steps only add data, or fence replicas off
		}
		if fault != "" {
			return fmt.Sprintf("%s\nby datacenter: %t\n%s", fault, m.byDC, strings.Join(m.history, "\n"))
		}
	}
	return ""
}

const (
	modelSteps = 1000
	mostSeeds  = 5000 // in which a mistake has to show
)

func TestFailoverKeepsEveryQuorum(t *testing.T) {
	testscale.RequireCIOrRace(t)
	seen := map[string]int{}
	for seed := range uint64(testscale.Count(500, 3000, 100_000)) {
		if fault := newModel(seed, "", seen).run(modelSteps); fault != "" {
			t.Fatalf("seed %d: %s", seed, fault)
		}
	}
	for _, step := range []string{
		"active to withdrawing", "withdrawing to standby", "standby to returning",
		"returning to standby", "returning to active", "active to active", "settle on standby", "cancel",
	} {
		if seen[step] < 20 {
			t.Errorf("%q happened %d times", step, seen[step])
		}
	}
	t.Log(seen)
}

func TestFailoverModelCatchesMistakes(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, mistake := range []string{
		"no merge from withdrawing to standby", "no merge from returning to active", "Paxos state is not merged",
		"a withdrawal needs only a majority", "too few survivors are accepted",
		"a return counts only the active replicas", "a return counts only all replicas",
		"a range without active replicas counts as at first", "replicas accept older rings",
		"sources need not know the ring", "a suspended move settles", "a move streams as if all were active",
		"a move never waits for a replica on standby",
	} {
		seed := uint64(0)
		for seed < mostSeeds && newModel(seed, mistake, map[string]int{}).run(modelSteps) == "" {
			seed++
		}
		if t.Logf("%s: seed %d", mistake, seed); seed == mostSeeds {
			t.Errorf("the model finds no fault if %s", mistake)
		}
	}
}
