package admin

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
)

// examine asks the live members for their vitals. It does not wait again for those that the status lacks.
func (a *API) examine(status api.Status) []doctor.Member {
	st := a.Log.State()
	members := make([]doctor.Member, len(status.Nodes))
	var all sync.WaitGroup
	for i := range members {
		one := &members[i]
		one.RingNode = status.Nodes[i]
		id, _ := vnodes.ParseHostID(one.HostID)
		m, ok := st.Member(id)
		switch one.Voter = st.IsVoter(id); {
		case id == a.Self:
			one.Vitals = a.Peers.OwnVitals()
		case one.Unreported:
			one.Silent = one.State != "down" && a.Cluster.Alive(id)
		case ok && a.Cluster.Alive(id):
			all.Add(1)
			asked := a.Clock.Wall()
			a.Peers.FetchVitals(&m.Node, func(r peers.Report, err error) {
				defer all.Done()
				if one.Silent = err != nil; !one.Silent {
					one.Vitals, one.Skew = r.Vitals, time.Duration(max(0, asked-r.Wall, r.Wall-a.Clock.Wall()))*time.Microsecond
				}
			})
		}
	}
	all.Wait()
	return members
}

// probeTimeout bounds the wait for the probes of links. A sound link takes two round trips.
const probeTimeout = 12 * time.Second

// probeLinks sends large packets to the live members, because an idle cluster may have sent none for long.
func (a *API) probeLinks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	unprobed := func(n *vnodes.Node) bool { return n.ID == a.Self || !a.Cluster.Alive(n.ID) }
	a.Peers.Health.Contact.Packets.Check(ctx, slices.DeleteFunc(slices.Clone(a.Log.State().Ring.Nodes()), unprobed))
}

func (a *API) diagnose(r *http.Request) (doctor.Diagnosis, error) {
	a.probeLinks(r.Context())
	status, st := a.Status(), a.Log.State()
	own := a.Log.Addresses.Book().Own()
	c := &doctor.Cluster{
		Self: a.Peers.OwnVitals(), Address: own.Peer, Peer: own.Peer, HTTP: own.HTTP, Stranded: a.Log.Addresses.Stranded(),
		Members: a.examine(status), Ring: st.Ring, Catalog: st.Catalog, Network: status.Network, Voters: st.Voters,
		UpgradeHeld: status.UpgradeHeld, Absences: st.Absences, Raisable: topology.Raisable(st),
	}
	if m, ok := st.Member(a.Self); ok {
		c.Address = m.Address
	}
	return doctor.Diagnose(c), nil
}
