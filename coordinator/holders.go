package coordinator

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
)

// batchHolders are the nodes that may keep this node's batches, in the order in which they are preferred. Immutable; made once a view, because a request must not
// look at all nodes.
//
// They are the normal members beside oneself: a node that joins may be gone with its log tomorrow, and one that leaves is about to.
type batchHolders struct {
	view *view.View
	// tiers: of the own datacenter those in other racks and those in one's own, then those of other datacenters. Within a tier neighbours in the list stand in
	// different racks, as far as racks go.
	tiers [3][]*vnodes.Node
	self  *vnodes.Node // nil: not a member yet
}

// remoteTier has the holders in other datacenters.
const remoteTier = 2

func newBatchHolders(view *view.View, self vnodes.HostID, dc string) *batchHolders {
	h := &batchHolders{view: view}
	rack := ""
	if n, ok := view.Ring.Node(self); ok {
		h.self, rack = n, n.Rack
	}
	for _, n := range view.Ring.Nodes() {
		switch {
		case n.ID == self || n.State != vnodes.StateNormal:
		case n.DC != dc && !view.Ring.Awaited(n):
		case n.DC != dc:
			h.tiers[remoteTier] = append(h.tiers[remoteTier], n)
		case n.Rack == rack:
			h.tiers[1] = append(h.tiers[1], n)
		default:
			h.tiers[0] = append(h.tiers[0], n)
		}
	}
	for i := range h.tiers {
		h.tiers[i] = interleaved(h.tiers[i])
	}
	return h
}

// interleaved deals nodes out rack by rack: the first of each, then the second of each …
func interleaved(nodes []*vnodes.Node) []*vnodes.Node {
	type place struct{ dc, rack string }
	seen := map[place]int{}
	round := make(map[*vnodes.Node]int, len(nodes))
	for _, n := range nodes {
		at := place{n.DC, n.Rack}
		round[n] = seen[at]
		seen[at]++
	}
	slices.SortStableFunc(nodes, func(a, b *vnodes.Node) int { return round[a] - round[b] })
	return nodes
}

// alone reports whether there is no other normal member, or none in this datacenter if the level is local.
func (h *batchHolders) alone(level consistency.Level) bool {
	return len(h.tiers[0])+len(h.tiers[1]) == 0 && (level.Local() || len(h.tiers[remoteTier]) == 0)
}

// holderWalk goes through the holders that are up, best first, from a random place in each tier.
type holderWalk struct {
	*batchHolders
	alive  func(vnodes.HostID) bool
	random func(n int) int
	tier   int
	start  int
	step   int
	last   bool // oneself may be a holder, where there are too few others
	local  bool // the batch's level is local
	nearby bool // this datacenter has a holder, so a local level uses no other
}

// walk begins to choose holders for one batch. A batch at ANY is kept here rather than refused, where nobody else is up.
func (h *batchHolders) walk(alive func(vnodes.HostID) bool, random func(n int) int, level consistency.Level) holderWalk {
	last := h.self != nil && (level == consistency.Any || h.alone(level))
	return holderWalk{batchHolders: h, alive: alive, random: random, last: last, local: level.Local(), nearby: last}
}

// next gives the next holder; nil: there is none left.
func (w *holderWalk) next() *vnodes.Node {
	for ; w.tier < len(w.tiers); w.tier, w.step = w.tier+1, 0 {
		if w.tier == remoteTier && w.local && w.nearby {
			break
		}
		nodes := w.tiers[w.tier]
		if w.step == 0 && len(nodes) > 0 {
			w.start = w.random(len(nodes))
		}
		for w.step < len(nodes) {
			n := nodes[(w.start+w.step)%len(nodes)]
			w.step++
			if w.alive(n.ID) {
				w.nearby = w.nearby || w.tier != remoteTier
				return n
			}
		}
	}
	if w.last {
		w.last = false
		return w.self
	}
	return nil
}

// holders gives the batch holders of a view, made once.
func (c *Coordinator) holders(view *view.View) *batchHolders {
	if h := c.batchHolders.Load(); h != nil && h.view == view {
		return h
	}
	h := newBatchHolders(view, c.Self, c.DC)
	c.batchHolders.Store(h)
	return h
}
