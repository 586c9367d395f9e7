package vnodes

import (
	"maps"
	"slices"
	"sort"
)

// Replicas are the owners of one token. Old and New differ only while a range moves; then a consistency level has to
// be met on both, counted separately.
type Replicas struct {
	Old []*Node // ring order from the token on
	New []*Node

	all []*Node // Old and New, each once; nil when somebody else made this Replicas

	datacenters *Datacenters // nil while all are active and none is paused
}

// Moving reports whether the range is changing owners.
func (r *Replicas) Moving() bool { return !SameNodes(r.Old, r.New) }

// All gives every owner: Old and New, each once. Callers must not change it.
func (r *Replicas) All() []*Node {
	if r.all != nil {
		return r.all
	}
	return union(r.Old, r.New)
}

// Contains reports whether id is among All().
func (r *Replicas) Contains(id HostID) bool { return Includes(r.Old, id) || Includes(r.New, id) }

// Includes reports whether a list has the node with a host id.
func Includes(nodes []*Node, id HostID) bool {
	for _, n := range nodes {
		if n.ID == id {
			return true
		}
	}
	return false
}

// SameNodes compares as sets; each list holds a node at most once.
func SameNodes(a, b []*Node) bool {
	if len(a) != len(b) {
		return false
	}
	if len(a) == 0 || &a[0] == &b[0] {
		return true
	}
	for _, n := range b {
		if !Includes(a, n.ID) {
			return false
		}
	}
	return true
}

func union(a, b []*Node) []*Node {
	if SameNodes(a, b) {
		return a
	}
	all := slices.Clone(a)
	for _, n := range b {
		if !Includes(a, n.ID) {
			all = append(all, n)
		}
	}
	return all
}

// newReplicas settles what the reader wants to know of one range. Where the owners are the same, Old and New are one
// list.
func newReplicas(from, to []*Node) Replicas {
	if SameNodes(from, to) {
		return Replicas{Old: from, New: from, all: from}
	}
	return Replicas{Old: from, New: to, all: union(from, to)}
}

// Placement is a Ring seen through one replication: for each range between neighbouring tokens, its owners.
//
// Invariant: ends ascends strictly; replicas[i] owns (ends[i-1], ends[i]], replicas[0] also what lies above the last
// end. With no ends there is one replicas, for the whole ring.
type Placement struct {
	rep      Replication
	ends     []Token
	replicas []Replicas
	runs     []int32 // for each range, the last of those after it with the same owners: see RunAfter
	spans    Spans   // of an ordered table, one for each end; with them, ends may repeat

	withoutActive bool // see NeedsStandby
}

// Replicas gives the owners of a partition, whose key matters only in an ordered table. The result is shared: callers
// must not change it. O(log tokens), no allocation.
func (p *Placement) Replicas(t Token, key []byte) *Replicas {
	if p.spans != nil {
		return &p.replicas[p.spans.Find(t, key)]
	}
	lo, hi := 0, len(p.ends)
	for lo < hi { // the first end >= t
		mid := int(uint(lo+hi) >> 1)
		if p.ends[mid] < t {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == len(p.ends) {
		lo = 0
	}
	return &p.replicas[lo]
}

// RunAfter gives the owners of what follows a boundary, and the boundary up to which they stay the same, in whatever order. The result is shared: callers
// must not change it. O(log tokens), no allocation: a scan asks for each of its pages, and where few nodes hold everything its run is the whole ring.
func (p *Placement) RunAfter(after Boundary) (*Replicas, Boundary) {
	i := sort.Search(len(p.ends), func(i int) bool { return after.Less(p.upper(i)) })
	if i == len(p.ends) {
		return &p.replicas[0], LastBoundary
	}
	return &p.replicas[i], p.upper(int(p.runs[i]))
}

// Run is RunAfter for callers that divide their work by whole tokens. A token of an ordered table whose partitions have
// different replicas is a run by itself, and its replicas are nil.
func (p *Placement) Run(after Token) (*Replicas, Token) {
	replicas, end := p.RunAfter(Boundary{Token: after})
	switch {
	case end.Key == "":
		return replicas, end.Token
	case end.Token == after+1:
		return nil, end.Token
	}
	return replicas, end.Token - 1
}

// joinRuns fills runs.
func (p *Placement) joinRuns() {
	p.runs = make([]int32, len(p.ends))
	next, last := &p.replicas[0], len(p.ends) // what lies above the last end
	for i := len(p.ends) - 1; i >= 0; i-- {
		if here := &p.replicas[i]; !here.sameAs(next) {
			next, last = here, i
		}
		p.runs[i] = int32(last)
	}
}

// sameAs reports whether two ranges have the same owners for every purpose.
func (r *Replicas) sameAs(other *Replicas) bool {
	return SameNodes(r.Old, other.Old) && SameNodes(r.New, other.New)
}

// RangeReplicas is one range of a placement and its owners.
type RangeReplicas struct {
	Range    Range
	Replicas *Replicas
}

// Ranges gives all ranges, ascending by start; the wrapping one is split at MinToken, so none wraps, and together they
// cover the ring once. (MinToken itself lies in none: no partition has it.)
func (p *Placement) Ranges() []RangeReplicas {
	all := make([]RangeReplicas, 0, len(p.ends)+1)
	start := FirstBoundary
	for i, end := range p.ends {
		if end == MinToken {
			continue
		}
		all = append(all, RangeReplicas{RangeBetween(start, p.upper(i)), &p.replicas[i]})
		start = p.upper(i)
	}
	if start != LastBoundary {
		all = append(all, RangeReplicas{RangeBetween(start, LastBoundary), &p.replicas[0]})
	}
	return all
}

// Owned gives the ranges for which id is an owner, neighbouring ones joined. None wraps.
func (p *Placement) Owned(id HostID) []Range {
	var owned []Range
	for _, rr := range p.Ranges() {
		if rr.Replicas.Contains(id) {
			owned = AppendRange(owned, rr.Range)
		}
	}
	return owned
}

// newPlacement lays the old and the new ring over each other: a range ends wherever one of them has a token.
func newPlacement(r *Ring, rep Replication) *Placement {
	p := &Placement{rep: rep}
	p.rep.Datacenters = maps.Clone(rep.Datacenters) // the caller may change its own
	if rep.From != nil {
		from := *rep.From
		from.Datacenters = maps.Clone(from.Datacenters)
		p.rep.From = &from
	}
	if rep.Everywhere {
		// One list for the whole ring: a list a range would be O(nodes * tokens).
		p.replicas = []Replicas{newReplicas(r.holders(NodeState.inOld, (*Node).Now), r.holders(NodeState.inNew, (*Node).Then))}
		return p
	}
	from := r.walk(r.old, rep.Former())
	to := from
	if r.new != r.old || rep.From != nil {
		to = r.walk(r.new, rep)
	}
	p.ends = mergeEnds(from.ends, to.ends)
	p.replicas = make([]Replicas, max(1, len(p.ends)))
	i, j := 0, 0
	for k, end := range p.ends {
		i, j = from.advance(i, end), to.advance(j, end)
		p.replicas[k] = newReplicas(from.at(i), to.at(j))
	}
	p.joinRuns()
	return p
}

// Everywhere is the replication with as many copies in each datacenter as it has nodes that hold data. So a node that comes or goes is a change of replication as well,
// and levels and moves count as they do for one.
func (r *Ring) Everywhere() Replication {
	on := func(nodes []*Node) Replication {
		rep := Replication{Everywhere: true, Datacenters: map[string]int{}}
		for _, n := range nodes {
			rep.Datacenters[n.DC]++
		}
		return rep
	}
	rep := on(r.holders(NodeState.inNew, (*Node).Then))
	rep.From = new(on(r.holders(NodeState.inOld, (*Node).Now)))
	return rep
}

// holders gives the nodes that have a share of the ring in the given sense, by host id.
func (r *Ring) holders(in func(NodeState) bool, place func(*Node) Place) []*Node {
	var list []*Node
	for _, n := range r.nodes {
		if in(n.State) && len(place(n).Tokens) > 0 {
			list = append(list, n)
		}
	}
	return list
}

// mergeEnds merges two ascending lists; equal tokens once.
func mergeEnds(a, b []Token) []Token {
	if len(b) == 0 || len(a) > 0 && &a[0] == &b[0] {
		return a
	}
	all := make([]Token, 0, len(a)+len(b))
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0] < b[0]:
			all, a = append(all, a[0]), a[1:]
		case len(a) == 0 || b[0] < a[0]:
			all, b = append(all, b[0]), b[1:]
		default:
			all, a, b = append(all, a[0]), a[1:], b[1:]
		}
	}
	return all
}
