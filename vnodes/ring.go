// Package vnodes owns tokens, the partitioner, the ring and replica placement, as immutable snapshots.
// It imports nothing of nodedb. Start reading at Ring.
package vnodes

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// NodeState says which of its ranges a node answers for. Only append to this list: it is stored in the metadata log.
type NodeState uint8

const (
	// StateNormal owns its tokens for reads and writes.
	StateNormal NodeState = iota
	// StateJoining copies the ranges of its tokens from the nodes that give them up. Until it has them all, these are owners like itself.
	StateJoining
	// StateJoiningRead is StateJoining: a step of its own in older logs, whose nodes moved reads before writes.
	StateJoiningRead
	// StateLeaving has its ranges copied by the nodes that take them. Until they have them all, it is an owner like them.
	StateLeaving
	// StateLeavingRead is StateLeaving, as StateJoiningRead is StateJoining.
	StateLeavingRead
	// StateWaiting is a member without ranges: it waits in line for its turn to join.
	StateWaiting
	// StateRemoving is a node that is gone for good: its ranges go to others as a leaving node's do, and they copy each other, since nobody can ask it.
	StateRemoving
)

var stateNames = [...]string{"normal", "joining", "joining-read", "leaving", "leaving-read", "waiting", "removing"}

// String is the state's name in logs and errors.
func (s NodeState) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return "unknown"
}

// Moving reports whether ranges change owners because of a node in this state.
func (s NodeState) Moving() bool {
	return s != StateNormal && s != StateWaiting
}

// inOld and inNew say on which ring a node's tokens lie: the one its ranges come from, and the one they go to.
func (s NodeState) inOld() bool {
	return s == StateNormal || s == StateLeaving || s == StateLeavingRead || s == StateRemoving
}

func (s NodeState) inNew() bool {
	return s == StateNormal || s == StateJoining || s == StateJoiningRead
}

// Node is a member of the cluster as the metadata log knows it.
type Node struct {
	ID      HostID
	Address string // its name for operators: IP or IP:PORT. Package gossip/address knows where it is reached
	DC      string
	Rack    string
	Weight  int // number of tokens asked for
	State   NodeState
	Tokens  []Token // ascending
	// Next is its place on the new ring while that differs from the one it has; nil: it keeps its place.
	Next *Place
}

// Place is where a node stands on a ring.
type Place struct {
	Rack   string
	Weight int
	Tokens []Token
}

// Then gives a node's place once all that moves has moved.
func (n *Node) Then() Place {
	if n.Next != nil {
		return *n.Next
	}
	return n.Now()
}

// Now gives the place that a node has until then.
func (n *Node) Now() Place { return Place{n.Rack, n.Weight, n.Tokens} }

// OnOldRing reports whether the node owns tokens on the ring that ranges move from.
func (n *Node) OnOldRing() bool { return n.State.inOld() && len(n.Tokens) > 0 }

// OnNewRing reports whether the node owns tokens on the ring that ranges move to.
func (n *Node) OnNewRing() bool { return n.State.inNew() && len(n.Then().Tokens) > 0 }

// Equal reports whether two places are the same.
func (p Place) Equal(o Place) bool {
	return p.Rack == o.Rack && p.Weight == o.Weight && slices.Equal(p.Tokens, o.Tokens)
}

// Replication says how many replicas a keyspace keeps, and where.
type Replication struct {
	// Factor is the number of replicas under SimpleStrategy; 0 when Datacenters is set.
	Factor int
	// Datacenters is the number of replicas in each DC under NetworkTopologyStrategy; nil under SimpleStrategy.
	Datacenters map[string]int
	// Everywhere puts one replica on every node (lookup and system tables).
	Everywhere bool
	// From is where the replicas are that are to move here; nil: nothing moves because of a change of replication.
	From *Replication
	// Spans map the tokens of an ordered table to positions on the ring; nil: each token is its own position.
	Spans Spans
}

// Former gives how the old owners were placed.
func (r Replication) Former() Replication {
	if r.From != nil {
		return *r.From
	}
	return r
}

// Equal reports whether two replications place alike, before a move and after it.
func (r Replication) Equal(o Replication) bool {
	return r.Alike(o) && slices.Equal(r.Spans, o.Spans) && (r.From == nil && o.From == nil || r.Former().Alike(o.Former()))
}

// Alike reports whether two replications lead to the same place.
func (r Replication) Alike(o Replication) bool {
	if r.Factor != o.Factor || r.Everywhere != o.Everywhere || len(r.Datacenters) != len(o.Datacenters) {
		return false
	}
	for dc, n := range r.Datacenters {
		if m, ok := o.Datacenters[dc]; !ok || m != n {
			return false
		}
	}
	return true
}

// Ring is an immutable snapshot of who owns which tokens at an epoch of the metadata log.
//
// While a node joins or leaves there are two rings in one: the old, where its ranges come from (normal and leaving
// nodes), and the new, where they go to (normal and joining nodes). A Placement answers for both at once: a consistency
// level, of a read as of a write, is met on each of them (DESIGN.md).
//
// Placements are computed on first use and kept with the Ring. The cache is copied on write, so that a lookup is one
// atomic load; a cluster has a handful of different replications, which is why a linear search does.
type Ring struct {
	epoch    uint64
	nodes    []*Node // by host id
	byID     map[HostID]*Node
	old, new *points // the same when nobody moves

	datacenters Datacenters

	placements atomic.Pointer[[]*Placement]
	building   sync.Mutex // held by the one who adds to placements
}

// points is the sorted list of the tokens of some nodes, and who holds each.
//
// Invariant: tokens ascend; equal ones (which the metadata log refuses) are ordered by host id.
type points struct {
	tokens []Token
	owner  []int32 // index into Ring.nodes
	place  func(*Node) Place
}

// NewRing builds the snapshot. epoch is the number of the metadata entry that last changed the topology. It copies
// nodes, not their token lists. Datacenters that are not listed are active.
func NewRing(epoch uint64, nodes []Node, datacenters ...Datacenter) *Ring {
	r := &Ring{epoch: epoch, byID: make(map[HostID]*Node, len(nodes)), datacenters: datacenters}
	copied := slices.Clone(nodes)
	slices.SortFunc(copied, func(a, b Node) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	moving := false
	for i := range copied {
		n := &copied[i]
		r.nodes = append(r.nodes, n)
		r.byID[n.ID] = n
		moving = moving || n.State.Moving() || n.Next != nil
	}
	r.old = newPoints(r.nodes, NodeState.inOld, (*Node).Now)
	r.new = r.old
	if moving {
		r.new = newPoints(r.nodes, NodeState.inNew, (*Node).Then)
	}
	r.placements.Store(&[]*Placement{})
	return r
}

func newPoints(nodes []*Node, in func(NodeState) bool, place func(*Node) Place) *points {
	type point struct {
		token Token
		owner int32
	}
	var all []point
	for i, n := range nodes {
		if !in(n.State) {
			continue
		}
		for _, t := range place(n).Tokens {
			all = append(all, point{t, int32(i)})
		}
	}
	slices.SortFunc(all, func(a, b point) int {
		return cmp.Or(cmp.Compare(a.token, b.token), cmp.Compare(a.owner, b.owner))
	})
	p := &points{tokens: make([]Token, len(all)), owner: make([]int32, len(all)), place: place}
	for i, pt := range all {
		p.tokens[i], p.owner[i] = pt.token, pt.owner
	}
	return p
}

// Epoch is the number of the metadata entry that last changed the topology.
func (r *Ring) Epoch() uint64 { return r.epoch }

// Nodes gives all members, by host id. Callers must not change it.
func (r *Ring) Nodes() []*Node { return r.nodes }

// Node finds a member.
func (r *Ring) Node(id HostID) (*Node, bool) {
	n, ok := r.byID[id]
	return n, ok
}

// Place computes (or returns the cached) placement for a replication. O(tokens) the first time; later calls do not
// allocate or lock. The placement of an ordered table is not cached, and takes O(spans).
func (r *Ring) Place(rep Replication) *Placement {
	if rep.Spans != nil {
		return r.placeSpans(rep)
	}
	if p := r.cached(rep); p != nil {
		return p
	}
	r.building.Lock()
	defer r.building.Unlock()
	if p := r.cached(rep); p != nil {
		return p
	}
	p := newPlacement(r, rep).follow(r)
	old := *r.placements.Load()
	grown := append(old[:len(old):len(old)], p)
	r.placements.Store(&grown)
	return p
}

func (r *Ring) cached(rep Replication) *Placement {
	for _, p := range *r.placements.Load() {
		if p.rep.Equal(rep) {
			return p
		}
	}
	return nil
}

// ParseAddress reads IP or IP:PORT, as in Node.Address. The port is 0 if there is none. For anything else the result
// has no valid IP address.
func ParseAddress(text string) netip.AddrPort {
	if ip, err := netip.ParseAddr(text); err == nil {
		return netip.AddrPortFrom(ip, 0)
	}
	at, _ := netip.ParseAddrPort(text) // zero after an error
	return at
}

// CompareAddresses orders members' addresses by their numbers, and then by their ports.
func CompareAddresses(a, b string) int {
	return cmp.Or(ParseAddress(a).Compare(ParseAddress(b)), cmp.Compare(a, b))
}
