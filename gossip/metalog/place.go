package metalog

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// placer completes the steps of a move for the ring as it is: who joins gets tokens, and of what a member gives up others inherit some, so that ownership stays even.
type placer struct {
	epoch uint64
	nodes []vnodes.Node // as they are after the steps
	steps []Step
}

// chooseTokens gives the steps with all places filled in, and those of the members that inherit.
func chooseTokens(st *State, steps []Step) []Step {
	p := &placer{epoch: st.Epoch, nodes: make([]vnodes.Node, len(st.Members))}
	for i := range st.Members {
		p.nodes[i] = st.Members[i].Node
	}
	joins := slices.ContainsFunc(steps, func(s Step) bool { return s.To == vnodes.StateJoining })
	for _, s := range steps {
		i := slices.IndexFunc(p.nodes, func(n vnodes.Node) bool { return n.ID == s.Host })
		if i < 0 {
			p.steps = append(p.steps, s) // refused when it is applied
			continue
		}
		n := &p.nodes[i]
		switch {
		case s.To == vnodes.StateJoining:
			p.join(n, s)
		case s.From == vnodes.StateLeaving && s.To == vnodes.StateNormal:
			p.disinherit()
			p.add(n, s)
		case s.From == vnodes.StateNormal && s.To == vnodes.StateNormal && s.Place != nil && len(s.Place.Tokens) == 0:
			p.resettle(n, s)
		case s.From == vnodes.StateNormal && s.To != vnodes.StateNormal && !joins: // one that joins may take the place
			_, heirs := vnodes.Resettle(p.ring(), n, n.Then().Rack, 0, p.epoch)
			p.add(n, s)
			p.inherit(heirs)
		default:
			p.add(n, s)
		}
	}
	return p.steps
}

func (p *placer) ring() *vnodes.Ring { return vnodes.NewRing(p.epoch, p.nodes) }

// add takes a step, in place of an earlier one of the same member.
func (p *placer) add(n *vnodes.Node, s Step) {
	n.State = s.To
	if n.Next = s.Place; s.To != vnodes.StateNormal {
		n.Next = nil
	}
	if i := slices.IndexFunc(p.steps, func(o Step) bool { return o.Host == s.Host }); i >= 0 {
		s.From = p.steps[i].From
		p.steps[i] = s
		return
	}
	p.steps = append(p.steps, s)
}

func (p *placer) join(n *vnodes.Node, s Step) {
	if s.Place == nil {
		if len(s.Tokens) > 0 || n.Weight == 0 {
			p.add(n, s)
			n.Tokens = s.Tokens
			return
		}
		tokens := vnodes.ChooseTokens(p.ring(), n, p.epoch)
		if len(tokens) == n.Weight {
			s.Tokens = tokens
		} else { // only a place can say more. Others have inherited then, so all members know places
			s.Place = &vnodes.Place{Rack: n.Rack, Weight: n.Weight, Tokens: tokens}
		}
		p.join(n, s)
		return
	}
	place := *s.Place
	n.Rack, n.Weight = place.Rack, place.Weight
	if len(place.Tokens) == 0 {
		place.Tokens = vnodes.ChooseTokens(p.ring(), n, p.epoch)
	}
	s.Place = &place
	p.add(n, s)
	n.Tokens = place.Tokens
}

func (p *placer) resettle(n *vnodes.Node, s Step) {
	to, heirs := vnodes.Resettle(p.ring(), n, s.Place.Rack, s.Place.Weight, p.epoch)
	s.Place = &to
	p.add(n, s)
	p.inherit(heirs)
}

// inherit gives members the places that they have with what they inherit.
func (p *placer) inherit(heirs map[vnodes.HostID]vnodes.Place) {
	for i := range p.nodes {
		n := &p.nodes[i]
		if place, ok := heirs[n.ID]; ok {
			p.add(n, Step{Host: n.ID, From: vnodes.StateNormal, To: vnodes.StateNormal, Place: &place})
		}
	}
}

// disinherit takes back what members were to inherit, since one that gave it up stays. Were others to leave, too, then the next on the ring have their ranges.
func (p *placer) disinherit() {
	for i := range p.nodes {
		n := &p.nodes[i]
		if now := n.Now(); n.Next != nil && n.Next.Rack == now.Rack && n.Next.Weight == now.Weight {
			p.add(n, Step{Host: n.ID, From: vnodes.StateNormal, To: vnodes.StateNormal, Place: &now})
		}
	}
}
