package clock

import "cmp"

// side is the nodes whose timestamps agree with this node's, or the nodes whose timestamps don't.
type side struct {
	nodes int
	// datacenters counts those in which the side has a majority of at least two nodes.
	datacenters int
	// credit is the sum of its clocks' credit.
	credit int
}

// credit is the evidence for a clock: 1 if it is proven, and -1 if it has yielded or its wall clock is behind its own
// timestamps. So a tie goes to the side that has won it before, also after that side has restarted.
func (c *HLC) credit(r Reading) int {
	switch {
	case !r.Unproven:
		return 1
	case r.Distrusted, r.stamp-r.wall > c.maxSkew.Microseconds():
		return -1
	}
	return 0
}

// sideOf sums up the nodes that gave some answers. own says that this node is on their side.
func (c *HLC) sideOf(answers []Reading, own bool) side {
	s := side{nodes: len(answers)}
	if own {
		s.nodes++
		s.credit = c.credit(Reading{wall: c.Wall(), stamp: c.Stamp(), Unproven: !c.Proven(), Distrusted: c.Trusted() != nil})
	}
	agreeing := map[Datacenter]int{}
	for _, r := range answers {
		s.credit += c.credit(r)
		agreeing[r.Datacenter]++
	}
	for dc, n := range agreeing {
		if own && dc.Local {
			n++
		}
		if dc.Members > 0 && n >= 2 && 2*n > dc.Members {
			s.datacenters++
		}
	}
	return s
}

// outweighs reports whether a side's time is preferred to the other's. Both sides come to the same result. ahead says that
// this side's timestamps are the later ones.
//
// Clocks of one datacenter tend to be wrong together, so each datacenter has one vote, whatever its size. Otherwise a
// majority of the members decides. In a tie, the side whose clocks are proven wins: the others have changed.
func (s side) outweighs(other side, members int, ahead bool) bool {
	var votes int
	switch {
	case s.datacenters > 0 && other.datacenters > 0:
		votes = cmp.Compare(s.datacenters, other.datacenters)
	case 2*max(s.nodes, other.nodes) > members:
		votes = cmp.Compare(s.nodes, other.nodes)
	}
	if order := cmp.Or(votes, cmp.Compare(s.credit, other.credit), cmp.Compare(s.nodes, other.nodes)); order != 0 {
		return order > 0
	}
	// A proven clock can fall far behind, as in a paused virtual machine, but only drifts ahead. An unproven clock can be
	// anywhere, and one that is ahead does the lasting damage.
	return ahead == (s.credit > 0)
}

// Proven reports whether a majority of the members has agreed with this clock while none disagreed, and the clock has
// neither jumped nor been distrusted since.
func (c *HLC) Proven() bool { return c.proven.Load() }
