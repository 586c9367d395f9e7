package vnodes

import (
	"cmp"
	"iter"
	"slices"
)

// Bounds of what others inherit, and of the search for them.
const (
	// maxSuccessors is how many tokens others get for one that is given up, on average.
	maxSuccessors = 3
	// needyTried is how many of those that own least are looked at: with one replica, with three, and with both.
	needyTried = 4
	// mostBeside is how much may move beside what has to, as a part of it, to keep ownership even.
	mostBeside = 0.085
	// besideCost is the strain that has to be relieved for all of that.
	besideCost = 6
	// inheritPasses is how often each successor is chosen: once among those before it, then among all others.
	inheritPasses = 3
	// longestBequest bounds the ranges that are looked at for one token that is given up.
	longestBequest = 4 * longestWalks
)

// handover is what a node gives up, while it is shared out.
type handover struct {
	*shares
	ring       *Ring
	source     HostID
	given      []Token // ascending
	former     *Placement
	near       []int32    // the nodes of the same rack, or all where racks don't count
	tokens     []int      // how many each node has
	most       []int      // and may have; 0 if it can't inherit now
	spare      [2]float64 // what may still move that needn't, as a share of all copies
	toll       [2]float64 // what each such share costs
	successors []successor
}

// vacatedRange is the part of the ring whose replicas change when one token is given up.
type vacatedRange struct {
	from, token Token
}

// successor is a token that a node gets.
type successor struct {
	bid
	of vacatedRange
}

// inherit shares out what a node gives up by some of its tokens. All goes to whoever comes next on the ring, except where others need it more: these get tokens within its ranges.
func inherit(r *Ring, from *Node, given []Token) map[HostID]Place {
	e, vacated := newHandover(r, from, given)
	for range inheritPasses {
		for range len(e.successors) {
			e.grant(e.revoke())
		}
		for _, b := range vacated {
			for more := true; more && len(e.successors) < maxSuccessors*len(given); {
				more = e.grant(b)
			}
		}
	}
	places := map[HostID]Place{}
	for _, h := range e.successors {
		id := e.nodes[h.node].id
		p, ok := places[id]
		if !ok {
			p = r.byID[id].Then()
		}
		k, _ := slices.BinarySearch(p.Tokens, h.token)
		p.Tokens = slices.Insert(slices.Clone(p.Tokens), k, h.token)
		places[id] = p
	}
	return places
}

// newHandover counts the ring without the given tokens, and lists what they held, the largest first.
func newHandover(r *Ring, from *Node, given []Token) (*handover, []vacatedRange) {
	if len(given) == 0 {
		return &handover{}, nil
	}
	with := newShares(r, from)
	stays := *from
	stays.Tokens = slices.DeleteFunc(slices.Clone(from.Tokens), func(t Token) bool { return slices.Contains(given, t) })
	stays.Weight = from.Weight * len(stays.Tokens) / len(from.Tokens)
	e := &handover{shares: newShares(r, &stays), ring: r, source: from.ID, given: given}
	if len(e.marks) == 0 {
		return e, nil
	}
	e.former = r.Place(Replication{Datacenters: map[string]int{from.DC: e.factor}})
	for f, owned := range with.nodes[len(with.nodes)-1].owned {
		e.spare[f] = owned * mostBeside * float64(len(given)) / float64(len(from.Tokens))
		e.toll[f] = besideCost / e.spare[f]
	}
	for i := range e.nodes {
		n := r.byID[e.nodes[i].id]
		e.tokens, e.most = append(e.tokens, len(n.Then().Tokens)), append(e.most, 0)
		if n.ID != from.ID && n.State == StateNormal {
			e.most[i] = mostTokens(n.Then().weight())
		}
		if e.racks == 1 || n.Then().Rack == from.Rack {
			e.near = append(e.near, int32(i))
		}
	}
	vacated := make([]vacatedRange, len(given))
	for k, t := range given {
		i := with.find(t)
		vacated[k] = vacatedRange{from: with.before(with.back(i, min(with.behind(i), len(with.marks)-1)-1)), token: t}
	}
	slices.SortStableFunc(vacated, func(a, b vacatedRange) int { return cmp.Compare(share(b.from, b.token), share(a.from, a.token)) })
	return e, vacated
}

// ranges gives those of a bequest: the mark of each, and where it ends within the bequest.
func (e *handover) ranges(b vacatedRange) iter.Seq2[int, Token] {
	return func(yield func(int, Token) bool) {
		last := e.find(b.token) % len(e.marks)
		for by, more := 1, yield(last, b.token); more && by < min(len(e.marks), longestBequest); by++ {
			i := e.back(last, by)
			end := e.marks[i].token
			more = end != b.from && share(b.from, end) <= share(b.from, b.token) && yield(i, end)
		}
	}
}

// grant gives the token within a bequest that relieves most, if one is worth it.
func (e *handover) grant(b vacatedRange) bool {
	best, needy := bid{}, e.needy()
	for i, end := range e.ranges(b) {
		tried := slices.Clip(needy)
		for _, a := range e.ahead[i*e.factor+1 : (i+1)*e.factor] { // a replica, of whatever rack, can become the first at no cost
			if int(a) < len(e.marks) && e.tokens[e.at(i, a)] < e.most[e.at(i, a)] {
				tried = append(tried, e.at(i, a))
			}
		}
		for _, node := range tried {
			if h := e.bid(i, end, node); h.cost < best.cost {
				best = h
			}
		}
	}
	if best.cost == 0 {
		return false
	}
	best.token = e.free(e.ring, best.token)
	beside := e.try(mark{best.token, best.node})
	e.successors, e.tokens[best.node] = append(e.successors, successor{best, b}), e.tokens[best.node]+1
	e.spare[0], e.spare[1] = e.spare[0]-beside[0], e.spare[1]-beside[1]
	return true
}

// revoke takes back the oldest grant, and says of which bequest it was.
func (e *handover) revoke() vacatedRange {
	h := e.successors[0]
	e.remove(h.token)
	beside := e.try(mark{h.token, h.node}) // not what it was when granted: later successors may have pushed this one out
	e.remove(h.token)
	e.successors, e.tokens[h.node] = e.successors[1:], e.tokens[h.node]-1
	e.spare[0], e.spare[1] = e.spare[0]+beside[0], e.spare[1]+beside[1]
	return h.of
}

// try adds a mark, and says what moves by it that needn't.
func (e *handover) try(m mark) (beside [2]float64) {
	at := e.find(m.token)
	n := e.behind(at % len(e.marks))
	for by := range n {
		e.displaced(e.back(at, by), -1, &beside)
	}
	e.add(m)
	for by := range n + 1 {
		e.displaced(e.back(at+1, by), 1, &beside)
	}
	return beside
}

// displaced adds to sum, with a sign, what others than the source had of the range of mark i and have no more.
func (e *handover) displaced(i int, sign float64, sum *[2]float64) {
	start, end := e.before(i), e.marks[i].token
	for more := true; more; {
		to := end // of a piece that had the same owners
		if k, _ := slices.BinarySearch(e.given, start+1); share(start, e.given[k%len(e.given)]-1) < share(start, end-1) {
			to = e.given[k%len(e.given)]
		}
		for k, was := range e.former.Replicas(to, nil).New {
			is := func(a int32) bool {
				return was.ID == e.source || int(a) < len(e.marks) && e.nodes[e.at(i, a)].id == was.ID
			}
			if k == 0 && !is(0) {
				sum[0] += sign * share(start, to)
			}
			if !slices.ContainsFunc(e.ahead[i*e.factor:(i+1)*e.factor], is) {
				sum[1] += sign * share(start, to) / float64(e.factor)
			}
		}
		start, more = to, to != end
	}
}

// bid finds a node's best token in the range of mark i, up to end. Its cost is 0 if too much would move.
func (e *handover) bid(i int, end Token, node int32) bid {
	had := func(o int32, t Token) bool { return Includes(e.former.Replicas(t, nil).New, e.nodes[o].id) }
	var fixed, rate [2]float64 // what moves and needn't: whatever the piece, and as a part of it
	e.losses(i, node, func(o int32, j int) {
		if had(o, e.marks[j].token) {
			fixed[1] += e.width(j) / float64(e.factor)
		}
	})
	o := e.offer(i, node)
	if o.piece[0] >= 0 && e.former.Replicas(end, nil).New[0].ID == e.nodes[o.piece[0]].id {
		rate[0] = 1
	}
	if o.piece[1] >= 0 && had(o.piece[1], end) {
		rate[1] = 1 / float64(e.factor)
	}
	most := share(o.start, end)
	for f := range rate {
		if fixed[f] > max(e.spare[f], 0) {
			return bid{}
		}
		if rate[f] > 0 {
			most = min(most, (e.spare[f]-fixed[f])/rate[f])
		}
	}
	if most <= 0 {
		return bid{}
	}
	b := e.best(&o, most, rate[0]*e.toll[0]+rate[1]*e.toll[1])
	b.cost += fixed[1]*e.toll[1] + tokenCost(e.tokens[node], e.nodes[node].weight)
	return b
}

// needy gives those that own least for their weight, of all that may get another token.
func (e *handover) needy() (needy []int32) {
	for _, count := range [...][2]float64{{1, 0}, {0, 1}, {1, 1}} {
		type need struct {
			node   int32
			strain float64
		}
		var least []need
		for _, i := range e.near {
			n := &e.nodes[i]
			has := need{i, count[0]*strain(n.owned[0]/n.fair[0]) + count[1]*strain(n.owned[1]/n.fair[1])}
			at := len(least)
			for at > 0 && has.strain < least[at-1].strain {
				at--
			}
			if at < needyTried && e.tokens[i] < e.most[i] && !slices.Contains(needy, i) {
				least = slices.Insert(least[:min(len(least), needyTried-1)], at, has)
			}
		}
		for _, n := range least {
			needy = append(needy, n.node)
		}
	}
	return needy
}
