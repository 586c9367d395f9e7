package vnodes

import (
	"cmp"
	"math"
	"slices"
)

// Bounds of what others inherit: each token makes the ring larger.
const (
	// mostInherited is how many times its weight a node may have of tokens.
	mostInherited = 4
	// mostHeirs is how many tokens others get for one that is given up, at most.
	mostHeirs = 2
	// needyTried is how many of those that own least are looked at for each.
	needyTried = 16
	// worthAToken is the strain that another token has to relieve.
	worthAToken = 0.5
	// mostBeside is how much may move beside what has to, as a part of it, to keep ownership even.
	mostBeside = 0.09
	besideCost = 1
	// mostBack bounds the ranges looked at for each token that is given up.
	mostBack = 8
)

// Resettle gives the place that a node gets with another weight or rack, and those of the others that inherit some of the tokens which it gives up. With weight 0 it gives up all.
// What it gives up moves, and nothing else: without heirs the next on the ring would own it, which is uneven once many have left. Deterministic in the ring, the node and seed.
//
// In another rack it gets other tokens, unless racks don't count: its old ones lie well among those of its old rack only.
func Resettle(r *Ring, node *Node, rack string, weight int, seed uint64) (to Place, heirs map[HostID]Place) {
	was := *node
	was.Rack, was.Weight, was.Tokens, was.Next = node.Then().Rack, node.Then().weight(), node.Then().Tokens, nil
	is := was
	is.Rack, is.Weight = rack, weight
	if rack != was.Rack && r.hasRacks(&was, rack) {
		is.Tokens = nil
	}
	if keep := len(was.Tokens) * weight / max(was.Weight, 1); keep < len(is.Tokens) {
		is.Tokens = fewer(r, &was, keep)
	}
	given := slices.DeleteFunc(slices.Clone(was.Tokens), func(t Token) bool { return slices.Contains(is.Tokens, t) })
	heirs = inherit(r, &was, is.Tokens, given)
	if len(is.Tokens) < weight {
		nodes := make([]Node, 0, len(r.nodes))
		for _, n := range r.nodes {
			m := *n
			if p, ok := heirs[n.ID]; ok {
				m.Next = &p
			}
			nodes = append(nodes, m)
		}
		is.Tokens = ChooseTokens(NewRing(r.epoch, nodes), &is, seed)
	}
	return is.Now(), heirs
}

// hasRacks reports whether any other node of a DC is in another rack than a node has, or is to have.
func (r *Ring) hasRacks(node *Node, rack string) bool {
	return slices.ContainsFunc(r.nodes, func(n *Node) bool {
		p := n.Then()
		return n.ID != node.ID && n.DC == node.DC && len(p.Tokens) > 0 && (p.Rack != rack || p.Rack != node.Rack)
	})
}

// fewer gives so many of a node's tokens that what it owns by them comes nearest to its share of what it owned.
func fewer(r *Ring, node *Node, keep int) []Token {
	s := newShares(r, node)
	s.count()
	type part struct {
		token Token
		owns  [2]float64
	}
	var parts []part
	all := [2]float64{}
	self := int32(len(s.nodes) - 1)
	for i, m := range s.marks {
		if m.owner != self {
			continue
		}
		p := part{token: m.token, owns: [2]float64{s.width(i), s.width(i)}}
		for back := 1; back < len(s.marks); back++ { // the ranges whose walks meet this token
			j := (i - back + len(s.marks)) % len(s.marks)
			if int(s.ahead[(j+1)*s.factor-1]) < back {
				break
			}
			if slices.Contains(s.ahead[j*s.factor:(j+1)*s.factor], int32(back)) {
				p.owns[1] += s.width(j)
			}
		}
		parts = append(parts, p)
		all[0], all[1] = all[0]+p.owns[0], all[1]+p.owns[1]
	}
	share := [2]float64{all[0] / float64(len(parts)), all[1] / float64(len(parts))}
	for len(parts) > keep {
		left := float64(len(parts) - 1)
		best, least := 0, math.Inf(1)
		for i, p := range parts {
			off := 0.0
			for f := range all {
				d := (all[f] - p.owns[f] - share[f]*left) / share[f]
				off += d * d
			}
			if off < least {
				best, least = i, off
			}
		}
		all[0], all[1] = all[0]-parts[best].owns[0], all[1]-parts[best].owns[1]
		parts = slices.Delete(parts, best, best+1)
	}
	tokens := make([]Token, len(parts))
	for i, p := range parts {
		tokens[i] = p.token
	}
	return tokens
}

// inherit shares out what a node gives up by some of its tokens. All goes to whoever comes next on the ring, except where others need it more: these get tokens within its ranges.
func inherit(r *Ring, from *Node, kept, given []Token) map[HostID]Place {
	stays := *from
	stays.Tokens, stays.Weight = kept, len(kept)
	s := newShares(r, &stays)
	heirs := map[HostID]Place{}
	if len(s.marks) == 0 {
		return heirs
	}
	if !s.count() {
		s.oneRack()
	}
	placeOf := func(i int32) Place {
		if p, ok := heirs[s.nodes[i].id]; ok {
			return p
		}
		n, _ := r.Node(s.nodes[i].id)
		return n.Then()
	}
	before, spare := r.Place(Replication{Datacenters: map[string]int{from.DC: s.factor}}), [2]float64{}
	for f, share := range ownedBy(r, from) {
		spare[f] = share * mostBeside * float64(len(given)) / float64(len(given)+len(kept))
	}
	for range mostHeirs * len(given) {
		s.count()
		var needy []int32
		for i := range s.nodes {
			n, _ := r.Node(s.nodes[i].id)
			if p := placeOf(int32(i)); n.ID != from.ID && n.State == StateNormal && (s.racks == 1 || p.Rack == from.Rack) && len(p.Tokens) < mostInherited*p.weight() {
				needy = append(needy, int32(i))
			}
		}
		slices.SortFunc(needy, func(a, b int32) int { return cmp.Or(cmp.Compare(s.strained(a), s.strained(b)), cmp.Compare(a, b)) })
		needy = needy[:min(len(needy), needyTried)]
		best := heir{cost: -worthAToken}
		for _, t := range given {
			s.heirOf(t, needy, before, spare, &best)
		}
		if best.token == 0 {
			break
		}
		p := placeOf(best.node)
		k, _ := slices.BinarySearch(p.Tokens, best.token)
		p.Tokens = slices.Insert(slices.Clone(p.Tokens), k, best.token)
		heirs[s.nodes[best.node].id] = p
		spare[0], spare[1] = spare[0]-best.beside[0], spare[1]-best.beside[1]
		s.add(mark{best.token, best.node})
	}
	return heirs
}

// ownedBy is what a node owns of all copies, with one replica and with evenFactor.
func ownedBy(r *Ring, n *Node) [2]float64 {
	s := newShares(r, n)
	s.count()
	return s.nodes[len(s.nodes)-1].owned
}

// heir is a token that a node could get.
type heir struct {
	node   int32
	token  Token
	cost   float64
	beside [2]float64 // what moves by it, and needn't
}

// heirOf looks for a better heir in the ranges whose replicas change when a token is given up.
func (s *shares) heirOf(t Token, needy []int32, before *Placement, spare [2]float64, best *heir) {
	end := s.find(t) % len(s.marks)
	for back := range min(len(s.marks), mostBack) {
		i := (end - back + len(s.marks)) % len(s.marks)
		if int(s.ahead[(i+1)*s.factor-1]) < back {
			return
		}
		if back > 0 {
			t = s.marks[i].token
		}
		width := s.until(t)
		for _, node := range needy {
			for _, part := range [...]float64{1, 0.6, 0.3, 0.05} {
				if back > 0 && part == 1 {
					continue
				}
				h := heir{node: node, token: t - Token(uint64(width*(1-part)*(1<<63)*2))}
				if s.marks[s.find(h.token)%len(s.marks)].token == h.token {
					continue // an earlier heir has it
				}
				h.cost, h.beside = s.relief(h.token, node, before)
				h.cost += besideCost * (h.beside[0]/spare[0] + h.beside[1]/spare[1])
				if h.cost < best.cost && h.beside[0] <= spare[0] && h.beside[1] <= spare[1] {
					*best = h
				}
			}
		}
	}
}

// strained is how much a node owns beside its fair share, with one replica or with factor.
func (s *shares) strained(i int32) float64 {
	n := &s.nodes[i]
	return max(n.owned[0]/n.fair[0], n.owned[1]/n.fair[1])
}

// until is how much of the ring lies between a token and the mark before it.
func (s *shares) until(t Token) float64 {
	i := s.find(t) % len(s.marks)
	return share(s.before(i), t)
}

// relief is what it would cost, or relieve if below 0, that a node has a token; and what others would lose that they had before.
func (s *shares) relief(t Token, node int32, before *Placement) (cost float64, beside [2]float64) {
	i := s.find(t) % len(s.marks)
	width, gained := share(s.before(i), t), [2]float64{}
	change := func(f int, o int32, share float64) {
		n := &s.nodes[o]
		cost += strain((n.owned[f]+share)/n.fair[f]) - strain(n.owned[f]/n.fair[f])
	}
	if o := s.marks[i].owner; o != node {
		gained[0] = width
		change(0, o, -width)
		if before.Replicas(t).New[0].ID == s.nodes[o].id {
			beside[0] = width
		}
	}
	s.losses(i, width, node, func(o int32, end Token, share float64) {
		gained[1] += share
		change(1, o, -share)
		if contains(before.Replicas(end).New, s.nodes[o].id) {
			beside[1] += share
		}
	})
	change(0, node, gained[0])
	change(1, node, gained[1])
	return cost, beside
}
