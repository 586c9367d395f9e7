package spans

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file decides which keys of one table move where. It is pure: it has no clock, I/O or goroutine.

const (
	// uneven is the multiple of its fair share from which a node gives load away.
	uneven = 1.15
	// leastGain is the fraction of the cost that a move must save. It keeps noise from moving spans back and forth.
	leastGain = 0.01
	// maxMoves bounds the moves of one plan, maxCuts the places at which a span is cut on trial, maxSources the spans
	// that are tried, and maxTargets the positions.
	maxMoves   = 8
	maxCuts    = 32
	maxSources = 8
	maxTargets = 256
	// overgrown is the multiple of span_size from which a span of a table in transition is split.
	overgrown = 4
)

// The two measures of load.
const (
	inBytes = iota
	inRequests
)

// weight is an amount of load, by measure.
type weight [2]float64

func (w weight) plus(o weight) weight  { return weight{w[0] + o[0], w[1] + o[1]} }
func (w weight) minus(o weight) weight { return weight{w[0] - o[0], w[1] - o[1]} }

// point is load just before a boundary. Bytes are counted at the end of the piece that they were measured in.
type point struct {
	at     vnodes.Boundary
	weight weight
}

// tableSurvey is what is known of one table.
type tableSurvey struct {
	ordered  *schema.Ordered   // none of its spans is moving
	ring     *vnodes.Placement // of its keyspace, in which no range is moving
	points   []point
	counts   [2]bool // the measures of which the table has enough to be balanced
	filling  bool    // it has grown by much since it was last measured
	awaits   bool    // a restore has yet to fill its spans
	spanSize float64
	spare    map[vnodes.HostID]float64 // free disk space, where it is known
	members  presence
	// inTransition is set while a schema change of the table is unfinished. A move makes its passes begin again.
	inTransition bool
}

// planner is a table after the moves that were chosen so far.
type planner struct {
	tableSurvey
	spans vnodes.Spans
	sums  []weight // sums[i] is the weight of points[:i]
	index map[vnodes.HostID]int
	share []float64 // by node: the fraction of the table that it should be a replica of, by its weight
	load  []weight  // by node
}

// move is a candidate.
type move struct {
	keys   vnodes.Range
	weight weight
	from   vnodes.Token
	to     vnodes.Token
}

// plan returns the next moves of a table, or nil if it needs none. Spans that are too large come first, then nodes that
// are overloaded, and then spans that need not be apart.
func plan(s tableSurvey) (moves []schema.SpanMove) {
	p := newPlanner(s)
	for len(moves) < maxMoves {
		var m move
		found := false
		if len(p.spans)+2 <= schema.MaxSpans {
			if m, found = p.split(); !found && !s.inTransition {
				m, found = p.relieve()
			}
		}
		if !found {
			if m, found = p.merge(); !found || s.awaits || s.inTransition {
				break
			}
		}
		p.apply(m)
		moves = append(moves, schema.SpanMove{Range: m.keys, To: m.to})
	}
	return moves
}

func newPlanner(s tableSurvey) *planner {
	p := &planner{tableSurvey: s, spans: s.ordered.Spans, sums: []weight{{}}, index: map[vnodes.HostID]int{}}
	p.points = slices.SortedStableFunc(slices.Values(s.points), func(a, b point) int { return a.at.Compare(b.at) })
	for i, one := range p.points {
		p.sums = append(p.sums, p.sums[i].plus(one.weight))
	}
	var nodes []*vnodes.Node
	copies, tokens := map[string]float64{}, map[string]float64{} // by datacenter
	for _, r := range s.ring.Ranges() {
		for _, n := range r.Replicas.Old {
			if _, known := p.index[n.ID]; !known {
				p.index[n.ID], nodes = len(nodes), append(nodes, n)
				tokens[n.DC] += float64(len(n.Tokens))
			}
			copies[n.DC] += r.Range.Share()
		}
	}
	for _, n := range nodes {
		p.share = append(p.share, min(1, copies[n.DC]*float64(len(n.Tokens))/tokens[n.DC]))
	}
	p.load = make([]weight, len(p.share))
	for i, span := range p.spans {
		p.add(span.At, p.weigh(p.spans.Range(i)))
	}
	return p
}

// upTo returns the number of points up to a boundary.
func (p *planner) upTo(b vnodes.Boundary) int {
	return sort.Search(len(p.points), func(i int) bool { return b.Less(p.points[i].at) })
}

func (p *planner) weigh(r vnodes.Range) weight {
	return p.sums[p.upTo(r.Upper())].minus(p.sums[p.upTo(r.Lower())])
}

func (p *planner) replicas(at vnodes.Token) []*vnodes.Node { return p.ring.Replicas(at, nil).Old }

// add adds load to the replicas of a position, and returns how much that raises the cost.
func (p *planner) add(at vnodes.Token, w weight) (raised float64) {
	for _, n := range p.replicas(at) {
		i := p.index[n.ID]
		raised -= p.costOf(i)
		p.load[i] = p.load[i].plus(w)
		raised += p.costOf(i)
	}
	return raised
}

// ratios returns a node's load as a multiple of its fair share, or 0 in a measure that doesn't count.
func (p *planner) ratios(node int) (r weight) {
	for measure, total := range p.sums[len(p.points)] {
		if p.counts[measure] && total > 0 {
			r[measure] = p.load[node][measure] / (total * p.share[node])
		}
	}
	return r
}

// costOf is a node's part of what moves minimize. The high power makes the most loaded nodes count most.
func (p *planner) costOf(node int) float64 {
	r := p.ratios(node)
	a, b := r[0]*r[0], r[1]*r[1]
	return p.share[node] * (a*a + b*b)
}

// worst returns the node with the highest ratio in any measure. It leaves out the replicas of spans that cannot move
// now, which would give their other spans away instead.
func (p *planner) worst() (node int, ratio float64) {
	stuck := make([]bool, len(p.load))
	for _, span := range p.spans {
		if replicas := p.replicas(span.At); !p.members.suffices(replicas) {
			for _, n := range replicas {
				stuck[p.index[n.ID]] = true
			}
		}
	}
	for i := range p.load {
		if r := p.ratios(i); !stuck[i] && max(r[0], r[1]) > ratio {
			node, ratio = i, max(r[0], r[1])
		}
	}
	return node, ratio
}

// try returns how much a move would raise the cost.
func (p *planner) try(m move) float64 {
	away := weight{}.minus(m.weight)
	raised := p.add(m.from, away) + p.add(m.to, m.weight)
	p.add(m.to, away)
	p.add(m.from, m.weight)
	return raised
}

func (p *planner) apply(m move) {
	p.add(m.from, weight{}.minus(m.weight))
	p.add(m.to, m.weight)
	p.spans = p.spans.Move(m.keys, m.to).Settled()
}

// cuts returns the ends of a span and, between them, the boundaries that divide its load into about equal parts.
func (p *planner) cuts(r vnodes.Range) []vnodes.Boundary {
	first, end := p.upTo(r.Lower()), p.upTo(r.Upper())
	cuts := []vnodes.Boundary{r.Lower(), r.Upper()}
	for measure, total := range p.weigh(r) {
		for part := 1; part < maxCuts && total > 0; part++ {
			want := p.sums[first][measure] + total*float64(part)/maxCuts
			i := first + sort.Search(end-first-1, func(k int) bool { return p.sums[first+k+1][measure] >= want })
			if cuts = append(cuts, p.behind(i, r)); i > first {
				cuts = append(cuts, p.behind(i-1, r))
			}
		}
	}
	cuts = slices.DeleteFunc(cuts, func(b vnodes.Boundary) bool { return !p.ordered.MayEndAt(b) })
	slices.SortFunc(cuts, vnodes.Boundary.Compare)
	return slices.Compact(cuts)
}

// behind returns a boundary of a range between point i and the next other one. It has a key only if it needs one.
func (p *planner) behind(i int, r vnodes.Range) vnodes.Boundary {
	at := p.points[i].at
	if next := p.upTo(at); next == len(p.points) || p.points[next].at.Token != at.Token {
		at.Key = ""
	}
	return vnodes.Earlier(at, r.Upper())
}

// targets returns a position in each of the ring's ranges whose replicas are least loaded. Equally loaded ones come in
// an order that depends on seed, so that spans are scattered over the ring for nodes that join later.
func (p *planner) targets(seed vnodes.Token) []vnodes.Token {
	type target struct {
		at   vnodes.Token
		cost float64
	}
	var all []target
	for _, r := range p.ring.Ranges() {
		t := target{at: r.Range.End - vnodes.Token(uint64(r.Range.End-r.Range.Start)/2)}
		for _, n := range r.Replicas.Old {
			t.cost = max(t.cost, p.costOf(p.index[n.ID])/p.share[p.index[n.ID]])
		}
		all = append(all, t)
	}
	turn := int(uint64(seed) * 0x9E3779B97F4A7C15 >> 32 % uint64(len(all)))
	all = slices.Concat(all[turn:], all[:turn])
	slices.SortStableFunc(all, func(a, b target) int { return cmp.Compare(a.cost, b.cost) })
	positions := make([]vnodes.Token, min(len(all), maxTargets))
	for i := range positions {
		positions[i] = all[i].at
	}
	return positions
}

// place chooses the target of some keys of span i that raises the cost least. The new position differs from those of
// the span and its neighbours, or the spans would merge.
func (p *planner) place(i int, keys vnodes.Range, targets []vnodes.Token) (best move, raised float64) {
	m := move{keys: keys, weight: p.weigh(keys), from: p.spans[i].At}
	near := p.spans[max(i-1, 0):min(i+2, len(p.spans))]
	raised = math.Inf(1)
	for _, m.to = range targets {
		for slices.ContainsFunc(near, func(s vnodes.Span) bool { return s.At == m.to }) {
			m.to--
		}
		if cost := p.try(m); cost < raised-1e-9 && p.fits(m) && p.canEnd(m) {
			best, raised = m, cost
		}
	}
	return best, raised
}

func (p *planner) canEnd(m move) bool { return p.members.allows(p.replicas(m.from), p.replicas(m.to)) }

// fits reports whether each new replica has room for all moves of a plan, were they of this size.
func (p *planner) fits(m move) bool {
	return !slices.ContainsFunc(p.replicas(m.to), func(n *vnodes.Node) bool {
		spare, known := p.spare[n.ID]
		return known && spare < maxMoves*m.weight[inBytes] && !vnodes.Includes(p.replicas(m.from), n.ID)
	})
}

// split moves the upper half out of a span that is too large. A span that is mostly one partition stays whole.
func (p *planner) split() (move, bool) {
	for i := range p.spans {
		r := p.spans.Range(i)
		size := p.weigh(r)[inBytes]
		if size <= p.spanSize || p.inTransition && size <= overgrown*p.spanSize {
			continue
		}
		offCentre := func(cut vnodes.Boundary) float64 {
			return math.Abs(p.weigh(vnodes.RangeBetween(cut, r.Upper()))[inBytes] - size/2)
		}
		cut := slices.MinFunc(p.cuts(r), func(a, b vnodes.Boundary) int { return cmp.Compare(offCentre(a), offCentre(b)) })
		if size/2-offCentre(cut) < p.spanSize/4 {
			continue
		}
		if m, raised := p.place(i, vnodes.RangeBetween(cut, r.Upper()), p.targets(cut.Token+vnodes.Token(len(p.spans)))); !math.IsInf(raised, 1) {
			return m, true
		}
	}
	return move{}, false
}

// relieve moves the beginning or the end of a span, or one of its pieces, away from the most loaded node.
func (p *planner) relieve() (best move, found bool) {
	node, ratio := p.worst()
	if ratio <= uneven {
		return move{}, false
	}
	least := 0.0
	for i := range p.load {
		least -= leastGain * p.costOf(i) / float64(len(p.load))
	}
	targets := p.targets(vnodes.Token(len(p.spans)))
	for _, i := range p.heaviestOn(node) {
		r := p.spans.Range(i)
		cuts := p.cuts(r)
		for k, cut := range cuts[1:] {
			for _, ends := range [][2]vnodes.Boundary{{r.Lower(), cut}, {cuts[k], r.Upper()}, {cuts[k], cut}} {
				if m, raised := p.place(i, vnodes.RangeBetween(ends[0], ends[1]), targets); raised < least {
					best, least, found = m, raised, true
				}
			}
		}
	}
	return best, found
}

// heaviestOn returns the spans that add most to a node's higher ratio.
func (p *planner) heaviestOn(node int) (list []int) {
	measure := inBytes
	if r := p.ratios(node); r[inRequests] > r[inBytes] {
		measure = inRequests
	}
	for i, span := range p.spans {
		if slices.ContainsFunc(p.replicas(span.At), func(n *vnodes.Node) bool { return p.index[n.ID] == node }) {
			list = append(list, i)
		}
	}
	slices.SortStableFunc(list, func(a, b int) int {
		return cmp.Compare(p.weigh(p.spans.Range(b))[measure], p.weigh(p.spans.Range(a))[measure])
	})
	return list[:min(len(list), maxSources)]
}

// merge joins two neighbours of one shard that are small together, if they have the same replicas or if one of them is
// empty and idle. A table that is being filled keeps its spans, because it may have been split ahead.
func (p *planner) merge() (move, bool) {
	for i := 1; i < len(p.spans) && !p.filling; i++ {
		a, b := p.spans[i-1], p.spans[i]
		lower := move{p.spans.Range(i - 1), p.weigh(p.spans.Range(i - 1)), a.At, b.At}
		upper := move{p.spans.Range(i), p.weigh(p.spans.Range(i)), b.At, a.At}
		if lower.weight.plus(upper.weight)[inBytes] > p.spanSize/2 || p.endsShard(a.Upper()) {
			continue
		}
		same := !(&vnodes.Replicas{Old: p.replicas(a.At), New: p.replicas(b.At)}).Moving()
		for _, m := range []move{upper, lower} {
			if !p.canEnd(m) {
				continue
			}
			if same || m.weight[inBytes] < p.spanSize/1024 && m.weight[inRequests] == 0 && p.try(m) <= 1e-9 {
				return m, true
			}
		}
	}
	return move{}, false
}

func (p *planner) endsShard(b vnodes.Boundary) bool {
	return b.Key == "" && p.ordered.ShardOf(b.Token) != p.ordered.ShardOf(b.Token+1)
}
