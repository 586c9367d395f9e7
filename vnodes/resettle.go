package vnodes

import (
	"math"
	"slices"
)

// Resettle gives the place that a node gets with another weight or rack, and those of the others that inherit some of the tokens which it gives up. With weight 0 it gives up all.
// What it gives up moves, and nothing else: without successors the next on the ring would own it, which is uneven once many have left. Deterministic in the ring, the node and seed.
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
	heirs = inherit(r, &was, given)
	if len(is.Tokens) < weight || weight > was.Weight {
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
		for back, n := 1, s.behind(i); back < n; back++ {
			if j := s.back(i, back); slices.Contains(s.ahead[j*s.factor:(j+1)*s.factor], int32(back)) {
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
