package node

import (
	"sync"

	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// ProtocolVersion tells statements which stored formats all members can read.
func (c *cluster) ProtocolVersion() byte { return c.protocolVersion() }

// ownBuiltViews lists the views of which this node has all entries. It is never nil.
func (c *cluster) ownBuiltViews() []row.StorageID {
	built := []row.StorageID{}
	for _, k := range c.Catalog().Keyspaces {
		for _, v := range k.ItemViews() {
			if c.Built(v.Storage) {
				built = append(built, v.Storage)
			}
		}
		for _, v := range k.Views() {
			if c.Built(v.Storage) {
				built = append(built, v.Storage)
			}
		}
	}
	return built
}

// BuiltViews is for system_distributed.view_build_status. It queries the awaited members that are up.
func (c *cluster) BuiltViews() map[vnodes.HostID][]row.StorageID {
	all := map[vnodes.HostID][]row.StorageID{c.self: c.ownBuiltViews()}
	var mu sync.Mutex
	var asked sync.WaitGroup
	topology := c.Topology()
	for _, n := range topology.Nodes {
		if n.ID == c.self || !n.Up || !topology.Ring.Awaited(n.Node) {
			continue
		}
		asked.Add(1)
		c.peers.FetchVitals(n.Node, func(r peers.Report, err error) {
			defer asked.Done()
			mu.Lock()
			defer mu.Unlock()
			if err == nil && r.Vitals != nil && r.Vitals.BuiltViews != nil {
				all[n.ID] = r.Vitals.BuiltViews
			}
		})
	}
	asked.Wait()
	return all
}
