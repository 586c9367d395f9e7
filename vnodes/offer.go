package vnodes

import (
	"math"
	"slices"
)

// wideStrain is what a range of the usual width costs; it grows by the cube. A range that stays wide can't be shared out evenly later: who copies a part of it pushes out
// a replica that could have stayed.
const wideStrain = 0.2

// MaxTokens is the most that a node has, inherited ones among them.
const MaxTokens = 4096

// mostTokens is that for a weight.
func mostTokens(weight int) int { return min(16*weight, MaxTokens) }

// tokenCost is the strain that one more token than so many has to relieve: each makes the ring larger. It grows by the square, so a ring that shrinks sheds tokens.
func tokenCost(tokens int, weight float64) float64 {
	many := float64(tokens) / weight
	return many * many / 2
}

// offer is what changes if a node gets a token in one range. How far into the range the token lies is still open: the node takes the piece before it.
type offer struct {
	node  int32
	start Token
	width float64
	// piece is who loses the piece, with one replica and with factor; -1: nobody.
	piece [2]int32
	// whole is who loses ranges before this one, with factor. They are replicas of this one, as a rule; more are left out of the estimate.
	whole  [evenFactor]loss
	losers int
}

// loss is a share of all copies that a node loses.
type loss struct {
	node  int32
	share float64
}

// bid is a token that a node could get, and what that would cost, or relieve if below 0.
type bid struct {
	node  int32
	token Token
	cost  float64
}

// offer says what a node would take by a token in the range of mark i.
func (s *shares) offer(i int, node int32) offer {
	o := offer{node: node, start: s.before(i), width: s.width(i), piece: [2]int32{s.marks[i].owner, s.loser(i, 0, node)}}
	if o.piece[0] == node {
		o.piece[0] = -1
	}
	s.losses(i, node, func(loser int32, j int) {
		k := slices.IndexFunc(o.whole[:o.losers], func(l loss) bool { return l.node == loser })
		if k < 0 && o.losers < len(o.whole) {
			k, o.losers = o.losers, o.losers+1
		}
		if k >= 0 {
			o.whole[k] = loss{loser, o.whole[k].share + s.width(j)/float64(s.factor)}
		}
	})
	return o
}

// losses calls f for the ranges before that of mark i which a node would take by a token there, with who loses each.
func (s *shares) losses(i int, node int32, f func(loser int32, j int)) {
	for by := 1; by < len(s.marks); by++ {
		j := s.back(i, by)
		if s.reach(j) < by {
			return
		}
		if o := s.loser(j, by, node); o >= 0 {
			f(o, j)
		}
	}
}

// loser is who would no longer own a range if node had a token so many marks on from its end; -1: nobody, for it would own nothing more. All others keep what they have: a
// walk that meets one more node takes none that it did not take before.
func (s *shares) loser(i, back int, node int32) int32 {
	t, met := taken{repeats: s.repeats, factor: s.factor}, false
	for _, a := range s.ahead[i*s.factor : (i+1)*s.factor] {
		if int(a) >= len(s.marks) {
			return -1
		}
		o := s.at(i, a)
		if o == node {
			return -1
		}
		if !met && int(a) >= back {
			if met = t.take(s.nodes[node].group); !met {
				return -1
			}
		}
		if !t.take(s.nodes[o].group) {
			return o
		}
	}
	return -1
}

// best finds the piece of an offer, up to a width, that costs least; each share of the ring in it costs toll besides.
func (s *shares) best(o *offer, most, toll float64) bid {
	var gained, lost, fixed float64 // whatever the piece: what the node gains, what the piece's loser loses, and what the other losses cost
	for _, l := range o.whole[:o.losers] {
		if gained += l.share; l.node == o.piece[1] {
			lost = l.share
		} else {
			fixed += s.change(1, l.node, -l.share)
		}
	}
	wide := func(w float64) float64 { w /= s.usualWidth; return wideStrain * w * w * w }
	cost := func(w float64) float64 {
		c, copies := toll*w+wide(w)+wide(o.width-w)-wide(o.width), 0.0
		if o.piece[0] >= 0 {
			c += s.change(0, o.piece[0], -w) + s.change(0, o.node, w)
		}
		if o.piece[1] >= 0 {
			copies = w / float64(s.factor)
			c += s.change(1, o.piece[1], -lost-copies)
		}
		return c + s.change(1, o.node, gained+copies)
	}
	w, least := lowest(cost, 0, most)
	return bid{o.node, after(o.start, w), fixed + least}
}

// lowest finds where a convex function is least, by golden sections, to a few thousandths of the interval and strictly within it.
func lowest(f func(float64) float64, from, to float64) (x, y float64) {
	const inner = 2 - math.Phi
	x = from + inner*(to-from)
	y = f(x)
	for range 11 {
		x2 := from + to - x
		y2 := f(x2)
		if y2 < y {
			x, y, x2 = x2, y2, x
		}
		if x2 < x {
			from = x2
		} else {
			to = x2
		}
	}
	return x, y
}

// change is what it costs that a node owns so much more, with one replica (0) or with factor (1).
func (s *shares) change(f int, node int32, by float64) float64 {
	n := &s.nodes[node]
	has := n.owned[f] + n.due[f]
	return strain((has+by)/n.fair[f]) - strain(has/n.fair[f])
}

// strain is what it costs that a node owns x times what would be even: little below 1, and the more the further above.
func strain(x float64) float64 {
	x = max(x, 0)
	x *= x
	x *= x
	x *= x
	x *= x
	return x * x
}

// expect sets what is due to everybody while a node is still to get a part of its share, by the tokens after the next. They will take from all who can give.
func (s *shares) expect(node int32, part float64) {
	self := &s.nodes[node]
	for f := range self.fair {
		gives := func(n *sharer) bool { return n != self && (f == 0 || !s.apart || n.rack == self.rack) }
		toCome, all := self.fair[f]*part, 0.0
		for i := range s.nodes {
			if n := &s.nodes[i]; gives(n) {
				all += n.fair[f]
			}
		}
		for i := range s.nodes {
			n := &s.nodes[i]
			if n.due[f] = 0; gives(n) {
				n.due[f] = -toCome * n.fair[f] / all
			}
		}
		self.due[f] = toCome
	}
}

// free gives t, or the next token that nobody has, in any DC.
func (s *shares) free(r *Ring, t Token) Token {
	for ; ; t++ {
		_, old := slices.BinarySearch(r.old.tokens, t)
		_, then := slices.BinarySearch(r.new.tokens, t)
		if i := s.find(t); t != MinToken && !old && !then && (i == len(s.marks) || s.marks[i].token != t) {
			return t
		}
	}
}
