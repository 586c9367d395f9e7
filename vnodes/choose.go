package vnodes

import (
	"cmp"
	"math"
	"slices"
)

// Bounds of ChooseTokens' search.
const (
	// chooseGaps is how many ranges are looked at; on larger rings every second one, or fewer.
	chooseGaps = 1 << 14
	// chooseShort is how many of them, the best, are kept for each token that is to be chosen.
	chooseShort = 32
	// chooseClosely is how many of those are tried for one token.
	chooseClosely = 512
	// choosePasses is how often each token is chosen: once among those before it, then among all others.
	choosePasses = 3
	// nearlyFair is the part of its share with which a node gets no more tokens than its weight.
	nearlyFair = 0.9
)

// ChooseTokens gives a node tokens until it owns its share, such that ownership becomes even: those it has, and new ones. They are all in the ranges of nodes that own
// much, with one replica and with three, and together take what is fair. The others only lose by it. Deterministic in the ring, the node and seed. Ascending. The first node of a DC
// gets evenly spaced tokens.
//
// It gets as many as its weight. Only where the others have inherited, and these don't reach its share, it gets more: a token takes no more than one range, and theirs are narrow.
//
// Halving the largest ranges, the obvious way, is even only when the number of nodes is a power of two: the fifth of five nodes gets half of what it should. And what is even with one
// replica isn't with three, where a node also owns the ranges before its own.
func ChooseTokens(r *Ring, node *Node, seed uint64) []Token {
	if node.Weight == 0 {
		return node.Tokens
	}
	c := &chooser{shares: newShares(r, node), ring: r, seed: seed, has: len(node.Tokens), usual: float64(node.Weight)}
	c.self = int32(len(c.nodes) - 1)
	tokens := make([]Token, max(0, node.Weight-c.has))
	if len(c.marks) == 0 {
		for i := range tokens {
			tokens[i] = c.free(r, Token(fmix(seed)+uint64(i)*(math.MaxUint64/uint64(len(tokens)))))
		}
	} else {
		tokens = c.choose(tokens)
		tokens = append(tokens, c.choose(make([]Token, c.further()))...)
	}
	tokens = append(tokens, node.Tokens...)
	slices.Sort(tokens)
	return tokens
}

// chooser looks for the tokens of one node, the last of the shares.
type chooser struct {
	*shares
	ring  *Ring
	self  int32
	seed  uint64
	has   int     // tokens, so far
	usual float64 // how many a node of its weight has
}

// further is how many tokens are tried beyond the node's weight: enough for what it lacks of its share, if each takes as much as one of the others' does.
func (c *chooser) further() int {
	self := &c.nodes[c.self]
	if others := 1/c.usualWidth - self.weight; others > 0.5 {
		c.usual = max(c.usual, math.Round(self.weight*float64(len(c.marks)-c.has)/others))
	}
	has := min(self.owned[0]/self.fair[0], self.owned[1]/min(self.fair[1], 1/float64(c.factor))) // nobody has more than one copy
	if has >= nearlyFair || c.usual == self.weight && c.has == int(self.weight) {
		return 0
	}
	return max(0, min(int(math.Ceil(c.usual*(1-has))), mostTokens(int(self.weight))-c.has))
}

// choose fills tokens, and gives those that are worth it.
func (c *chooser) choose(tokens []Token) []Token {
	if len(tokens) == 0 {
		return nil
	}
	short := c.shortlist(len(tokens))
	stride := (len(short) + chooseClosely - 1) / chooseClosely
	for pass := range choosePasses {
		for k := len(tokens) - 1; k >= 0; k-- {
			best := bid{cost: math.Inf(1)}
			if pass == 0 {
				c.expect(c.self, float64(k)/c.usual)
			} else {
				c.remove(tokens[k])
				best = c.bid(tokens[k])
			}
			for i := (pass + k) % stride; i < len(short); i += stride {
				if b := c.bid(short[i]); b.cost < best.cost {
					best = b
				}
			}
			if has, weight := c.has+len(tokens)-1, c.nodes[c.self].weight; pass > 0 && has >= int(weight) && best.cost+tokenCost(has, weight) > 0 {
				tokens = slices.Delete(tokens, k, k+1)
				continue
			}
			tokens[k] = c.free(c.ring, best.token)
			c.add(mark{tokens[k], c.self})
			if len(short) < chooseClosely {
				short = append(short, tokens[k])
			}
		}
	}
	c.has += len(tokens)
	return tokens
}

// shortlist gives the ends of the ranges in which the first of so many tokens would do most good, the best first.
func (c *chooser) shortlist(tokens int) []Token {
	c.expect(c.self, float64(tokens-1)/c.usual)
	stride := (len(c.marks) + chooseGaps - 1) / chooseGaps
	var bids []bid
	for i := int(fmix(c.seed) % uint64(stride)); i < len(c.marks); i += stride {
		bids = append(bids, bid{token: c.marks[i].token, cost: c.bid(c.marks[i].token).cost})
	}
	slices.SortFunc(bids, func(a, b bid) int { return cmp.Or(cmp.Compare(a.cost, b.cost), cmp.Compare(a.token, b.token)) })
	short := make([]Token, min(len(bids), max(chooseShort*tokens, chooseClosely)))
	for i := range short {
		short[i] = bids[i].token
	}
	return short
}

// bid finds the best token for the node in the range that t lies in.
func (c *chooser) bid(t Token) bid {
	o := c.offer(c.find(t)%len(c.marks), c.self)
	return c.best(&o, o.width, 0)
}

// Unevenness is what the node that owns most for its weight will own once all has moved, as a multiple of the mean; 1 is even. Nodes without tokens don't count.
func (r *Ring) Unevenness(rep Replication) float64 {
	return r.unevenness(rep, func(r *Replicas) []*Node { return r.New }, (*Node).Then)
}

// UnevennessBefore is Unevenness until then.
func (r *Ring) UnevennessBefore(rep Replication) float64 {
	return r.unevenness(rep, func(r *Replicas) []*Node { return r.Old }, (*Node).Now)
}

func (r *Ring) unevenness(rep Replication, owners func(*Replicas) []*Node, place func(*Node) Place) float64 {
	owned := make(map[HostID]float64, len(r.nodes))
	for _, rr := range r.Place(rep).Ranges() {
		for _, n := range owners(rr.Replicas) {
			owned[n.ID] += share(rr.Range.Start, rr.Range.End)
		}
	}
	sum, most, weight := 0.0, 0.0, 0
	for _, n := range r.nodes {
		if o, ok := owned[n.ID]; ok {
			w := place(n).weight()
			sum, most, weight = sum+o, max(most, o/float64(w)), weight+w
		}
	}
	if sum == 0 {
		return 1
	}
	return most / (sum / float64(weight))
}
