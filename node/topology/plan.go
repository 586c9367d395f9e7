package topology

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Plan says what would move if all nodes that wait joined now.
func (tm *Manager) Plan() *api.RingPlan {
	st := tm.Log.State()
	p := &api.RingPlan{Waiting: []string{}, Moving: []string{}, Nodes: []api.PlanMember{}, Flows: []api.Flow{}, Cluster: st.Name}
	var then []vnodes.Node
	for i := range st.Members {
		m := st.Members[i].Node
		switch {
		case m.State == vnodes.StateWaiting:
			p.Waiting = append(p.Waiting, m.Address)
		case m.State.Moving() || m.Next != nil:
			p.Moving = append(p.Moving, m.Address)
		}
		then = append(then, m)
	}
	for i := range then {
		if m := &then[i]; m.State == vnodes.StateWaiting {
			m.Tokens, m.State = vnodes.ChooseTokens(vnodes.NewRing(st.RingEpoch, then), m, st.Epoch), vnodes.StateJoining
		}
	}
	tm.planMoves(p, st, vnodes.NewRing(st.RingEpoch, then))
	return p
}

// planMoves adds up the ranges of all keyspaces with tables, each weighed by what a copy of it takes.
func (tm *Manager) planMoves(p *api.RingPlan, st *metalog.State, ring *vnodes.Ring) {
	nodes, flows := map[vnodes.HostID]*api.PlanMember{}, flows{}
	for _, m := range ring.Nodes() {
		nodes[m.ID] = tm.planMember(m, st)
	}
	all := [2]float64{}
	keyspaces := slices.Collect(maps.Values(st.Catalog.Keyspaces))
	if len(keyspaces) == 0 {
		keyspaces = []*schema.Keyspace{{Replication: vnodes.Replication{Factor: 1}}}
	}
	for _, ks := range keyspaces {
		ranges := ring.Place(ks.Replication).Ranges()
		density := tm.density(ks.Tables, ranges)
		for _, rr := range ranges {
			size := density * rr.Range.Share()
			flows.add(rr.Replicas, size)
			for side, owners := range [][]*vnodes.Node{rr.Replicas.Old, rr.Replicas.New} {
				for _, m := range owners {
					one := nodes[m.ID]
					all[side] += size
					if side == 0 {
						one.Before += size
						continue
					}
					if one.After += size; !vnodes.Includes(rr.Replicas.Old, m.ID) {
						one.Bytes += uint64(size)
						p.Bytes += uint64(size)
					}
				}
			}
		}
		p.Before = max(p.Before, ring.UnevennessBefore(ks.Replication))
		p.After = max(p.After, ring.Unevenness(ks.Replication))
	}
	for _, m := range ring.Nodes() {
		one := nodes[m.ID]
		one.Before, one.After = one.Before/max(all[0], 1), one.After/max(all[1], 1)
		p.Nodes = append(p.Nodes, *one)
	}
	p.Flows = flows.list()
}

func (tm *Manager) planMember(m *vnodes.Node, st *metalog.State) *api.PlanMember {
	one := &api.PlanMember{Address: m.Address, DC: m.DC, Rack: m.Rack, State: tm.Peers.StateOf(m), Tokens: len(m.Tokens)}
	if now, ok := st.Member(m.ID); ok && now.State == vnodes.StateWaiting {
		one.State, one.Tokens = "waiting", 0
	}
	return one
}

// flows adds up what each node takes over from each other.
type flows map[[2]string]float64

// add counts a range that moves: each new owner takes it from one that gives it up or, where nobody does, from the first of those that have it.
func (f flows) add(r *vnodes.Replicas, size float64) {
	if !r.Moving() {
		return
	}
	var sources []*vnodes.Node
	for _, m := range r.Old {
		if !vnodes.Includes(r.New, m.ID) {
			sources = append(sources, m)
		}
	}
	if sources == nil {
		sources = r.Old
	}
	taken := 0
	for _, m := range r.New {
		if !vnodes.Includes(r.Old, m.ID) && len(sources) > 0 {
			f[[2]string{sources[taken%len(sources)].Address, m.Address}] += size
			taken++
		}
	}
}

func (f flows) list() []api.Flow {
	list := []api.Flow{}
	for pair, size := range f {
		list = append(list, api.Flow{From: pair[0], To: pair[1], Bytes: uint64(size)})
	}
	slices.SortFunc(list, func(a, b api.Flow) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return list
}

// density is how many bytes a copy of a keyspace takes, as far as can be told from what this node holds.
func (tm *Manager) density(tables map[string]*schema.Table, ranges []vnodes.RangeReplicas) float64 {
	held, owned := 0.0, 0.0
	for _, rr := range ranges {
		if vnodes.Includes(rr.Replicas.Old, tm.Self) {
			owned += rr.Range.Share()
		}
	}
	for _, t := range tables {
		if size, err := tm.Store.Size(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}); err == nil {
			held += float64(size)
		}
	}
	return max(held/max(owned, 1e-9), 1) // shares are told of empty tables, too
}
