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

// Plan returns what would be streamed if all waiting nodes joined now.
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
	planned, owners := *st, st.Owners()
	for i := range then {
		if m := &then[i]; m.State == vnodes.StateWaiting {
			m.Tokens, m.State = vnodes.ChooseTokens(vnodes.NewRing(st.RingEpoch, then), m, st.Epoch), vnodes.StateJoining
			owners.New[m.DC]++
		}
	}
	planned.Catalog, _ = st.Catalog.FollowOwners(owners, st.Epoch+1)
	tm.planMoves(p, &planned, vnodes.NewRing(st.RingEpoch, then))
	p.Keyspaces = slices.DeleteFunc(p.Keyspaces, func(name string) bool { // not those that wait with the nodes
		return st.Catalog.Keyspaces[name].Former == nil
	})
	p.Ordered = listSpans(st.Catalog, st.Ring)
	return p
}

// planMoves fills in a plan with the ownership and the streams of a ring. Each range is weighted by its estimated size.
// It returns the factor by which the data of all replicas grows, as it does when automatic replication follows a join.
func (tm *Manager) planMoves(p *api.RingPlan, st *metalog.State, ring *vnodes.Ring) (growth float64) {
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
		bytesPerReplica, known := tm.bytesPerReplica(ks.Tables, ranges)
		if ks.Replication.From != nil {
			p.Keyspaces = append(p.Keyspaces, ks.Name)
		}
		if !known && slices.ContainsFunc(ranges, func(rr vnodes.RangeReplicas) bool { return rr.Replicas.Moving() }) {
			p.Unsized = append(p.Unsized, ks.Name)
		}
		for _, rr := range ranges {
			size := bytesPerReplica * rr.Range.Share()
			flows.add(rr.Replicas, size)
			for side, replicas := range [][]*vnodes.Node{rr.Replicas.Old, rr.Replicas.New} {
				for _, m := range replicas {
					member := nodes[m.ID]
					all[side] += size
					if side == 0 {
						member.Before += size
						continue
					}
					member.After += size
					if !vnodes.Includes(rr.Replicas.Old, m.ID) {
						member.Bytes += uint64(size)
						p.Bytes += uint64(size)
					}
				}
			}
		}
		p.Before = max(p.Before, ring.UnevennessBefore(ks.Replication))
		p.After = max(p.After, ring.Unevenness(ks.Replication))
	}
	for _, m := range ring.Nodes() {
		member := nodes[m.ID]
		member.Before, member.After = member.Before/max(all[0], 1), member.After/max(all[1], 1)
		p.Nodes = append(p.Nodes, *member)
	}
	slices.Sort(p.Keyspaces)
	slices.Sort(p.Unsized)
	p.Flows = flows.list()
	return max(all[1], 1) / max(all[0], 1)
}

func (tm *Manager) planMember(m *vnodes.Node, st *metalog.State) *api.PlanMember {
	member := &api.PlanMember{Address: m.Address, DC: m.DC, Rack: m.Rack, State: tm.Peers.StateOf(m), Tokens: len(m.Tokens)}
	if now, ok := st.Member(m.ID); ok && now.State == vnodes.StateWaiting {
		member.State, member.Tokens = "waiting", 0
	}
	return member
}

// flows holds the bytes to stream, by the addresses of source and target.
type flows map[[2]string]float64

// add counts a moving range. Each new replica streams it from a departing replica or, if none departs, from an old one.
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
	assigned := 0
	for _, m := range r.New {
		if !vnodes.Includes(r.Old, m.ID) && len(sources) > 0 {
			f[[2]string{sources[assigned%len(sources)].Address, m.Address}] += size
			assigned++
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

// bytesPerReplica estimates the size of one full replica of a keyspace from the data on this node.
func (tm *Manager) bytesPerReplica(tables schema.TableSet, ranges []vnodes.RangeReplicas) (size float64, known bool) {
	held, owned := 0.0, 0.0
	for _, rr := range ranges {
		if vnodes.Includes(rr.Replicas.Old, tm.Self) {
			owned += rr.Range.Share()
		}
	}
	for t := range tables.All() {
		if size, err := tm.Store.Size(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}); err == nil {
			held += float64(size + tm.Store.UnflushedBytes(t.Storage))
		}
	}
	if owned == 0 { // what it holds has been streamed to it, and says nothing of the whole
		return 1, tables.Len() == 0
	}
	return max(held/owned, 1), true // at least 1, so that empty tables show ownership too
}
