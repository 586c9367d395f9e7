package localcluster

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
)

// AwaitDown returns when the node sees no node of a datacenter as up.
func (m *Node) AwaitDown(ctx context.Context, datacenter string) error {
	return m.Await(ctx, func(s api.Status) bool {
		return !slices.ContainsFunc(s.Nodes, func(n api.RingNode) bool { return n.DC == datacenter && n.State == "up" })
	})
}

// AwaitActive returns when every node sees all datacenters as active, and with equally many metadata voters. Each can
// then take over from the other.
func (c *Cluster) AwaitActive(ctx context.Context) error {
	for _, m := range c.Nodes {
		if err := m.Await(ctx, allActive); err != nil {
			return err
		}
	}
	return nil
}

func allActive(s api.Status) bool {
	voters := map[string]int{}
	for i := range s.Nodes {
		if s.Nodes[i].Voter {
			voters[s.Nodes[i].DC]++
		}
	}
	return !slices.ContainsFunc(s.Datacenters, func(d api.DatacenterStatus) bool {
		return d.Status != "active" || voters[d.Name] != voters[s.Datacenters[0].Name]
	})
}
