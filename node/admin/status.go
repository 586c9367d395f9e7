package admin

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Status asks every live member for its load and hints, and puts the cluster together.
func (a *API) Status() api.Status { return a.status(false) }

// status is Status. If local is set, it queries no other member.
func (a *API) status(local bool) api.Status {
	st := a.Log.State()
	s := api.Status{Cluster: st.Name, Self: a.Self.String(), Epoch: st.Epoch, Nodes: make([]ringstatus.RingNode, len(st.Members))}
	pending, lost := map[string]int64{}, map[string]int64{}
	links := map[vnodes.HostID]peers.Links{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for i := range st.Members {
		m := &st.Members[i]
		at := a.Log.Addresses.Book().Of(&m.Node)
		s.Nodes[i] = ringstatus.RingNode{
			HostID: m.ID.String(), Address: m.Address, DC: m.DC, Rack: m.Rack, State: a.Peers.StateOf(&m.Node), Tokens: len(m.Tokens),
			PeerAddress: at.Peer, CQLAddress: at.CQL, HTTPAddress: at.HTTP,
			Voter: st.IsVoter(m.ID), Diverged: m.State != vnodes.StateRemoving && a.Log.HasDiverged(m.ID),
			DiskStalled: a.Peers.Health.Stalled(m.ID), Unhealthy: a.Cluster.Unhealthy(m.ID),
			CutOff: a.Peers.Health.Contact.CutOff(m.ID), Release: a.Log.Addresses.Release(m.ID),
		}
		s.Nodes[i].Emptied = s.Nodes[i].State == "down" && a.Log.Addresses.Emptied(m.ID)
		if local && m.ID != a.Self {
			s.Nodes[i].Unreported = true
			continue
		}
		all.Add(1)
		a.Peers.AskWithLinks(&m.Node, func(r peers.Report, err error) {
			mu.Lock()
			defer mu.Unlock()
			defer all.Done()
			if err != nil {
				s.Nodes[i].Unreported = true
				return
			}
			if r.Parts != nil {
				s.Nodes[i].DataBytes = r.Parts.Data + r.Parts.Unflushed
				s.Nodes[i].LogBytes = r.Parts.CommitLog
			}
			s.Nodes[i].LoadBytes, s.Nodes[i].OpenBatches, s.Nodes[i].Open = r.Load, r.Batches, r.Open
			if (st.Moving() || st.Datacenters.Merging()) && r.Taken != st.RingEpoch {
				s.Nodes[i].Ranges, s.Nodes[i].Copied = r.Ranges, r.Copied
			}
			if r.Links != nil {
				links[m.ID] = *r.Links
			}
			for id, count := range r.Hints {
				pending[id] += count
			}
			for id, count := range r.Lost {
				lost[id] += count
			}
		})
	}
	all.Wait()
	api.SortNodes(s.Nodes)
	s.Network = peers.SumLinks(st.Ring, links)
	s.Losses, s.Tolerance = topology.Losses(st), new(a.Tolerance())
	for i := range s.Datacenters {
		d := st.Datacenters.Get(s.Datacenters[i].Name)
		s.Datacenters[i].AwaitsFailback, s.Datacenters[i].Paused = d.AwaitsFailback(), d.Paused
		s.Datacenters[i].BlockingKeyspaces = topology.BlockingKeyspaces(st, d.Name, a.Cluster.Alive)
	}
	s.ClusterVersion, s.UpgradeHeld = int(st.Version), a.Log.Gate.UpgradeHeld()
	if len(st.Ring.Nodes()) > 1 {
		s.Unreplicated = unreplicated(st.Catalog)
	}
	for i := range s.Nodes {
		s.Nodes[i].PendingHints, s.Nodes[i].LostHints = pending[s.Nodes[i].HostID], lost[s.Nodes[i].HostID]
	}
	return s
}

// unreplicated returns the user keyspaces that have one replica of each row in the whole cluster, sorted.
func unreplicated(c *schema.Catalog) (names []string) {
	for name, k := range c.Keyspaces {
		replicas := k.Replication.Factor
		for _, n := range k.Replication.Datacenters {
			replicas += n
		}
		if replicas == 1 && !k.Replication.Everywhere && !schema.IsSystem(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
