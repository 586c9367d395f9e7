package txn

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file chooses the nodes of a snapshot.

// TablePartition names a partition of a table.
type TablePartition struct {
	Table *schema.Table
	Token vnodes.Token
	Key   []byte
}

// replicas returns the nodes that may be in the quorum of a read at the snapshot.
func (r *SnapshotRequest) replicas(v *view.View) (nodes []*vnodes.Node) {
	tables := storagesOf(r.Tables)
	switch {
	case r.All || r.Pinned != nil || len(v.Ring.Nodes()) == 1:
		return counting(v, tables, v.Ring.Nodes())
	case len(r.Partitions) == 0:
		return replicasOf(v, tables)
	}
	for _, p := range r.Partitions {
		if place, _, ok := v.PlacementOf(p.Table); ok {
			for _, n := range place.Replicas(p.Token, p.Key).All() {
				if !vnodes.Includes(nodes, n.ID) {
					nodes = append(nodes, n)
				}
			}
		}
	}
	return counting(v, tables, nodes)
}

// replicasOf returns the nodes that may be in a quorum of some tables.
func replicasOf(v *view.View, tables []row.StorageID) []*vnodes.Node {
	nodes, stores := v.Ring.Nodes(), map[vnodes.HostID]bool{}
	for _, id := range tables {
		t, ok := v.Catalog.TableByStorage(id)
		if !ok {
			continue
		}
		place, _, ok := v.PlacementOf(t)
		if !ok {
			continue
		}
		for _, r := range place.Ranges() {
			for _, n := range r.Replicas.All() {
				stores[n.ID] = true
			}
			if len(stores) == len(nodes) {
				return counting(v, tables, nodes)
			}
		}
	}
	return counting(v, tables, slices.DeleteFunc(slices.Clone(nodes), func(n *vnodes.Node) bool { return !stores[n.ID] }))
}

// counting returns those of some nodes whose datacenters count for the quorums of some tables.
func counting(v *view.View, tables []row.StorageID, nodes []*vnodes.Node) []*vnodes.Node {
	for _, id := range tables {
		if t, ok := v.Catalog.TableByStorage(id); ok {
			if place, _, ok := v.PlacementOf(t); ok && place.NeedsStandby() {
				return nodes
			}
		}
	}
	return v.Ring.Datacenters().Among(nodes, vnodes.Active, vnodes.Returning)
}

// coverage is Coverage, of only the partitions if there are any.
func (s *Snapshot) coverage(tables []*schema.Table, partitions []TablePartition) (all, some bool) {
	if len(partitions) == 0 {
		return s.Coverage(tables, s.c.DC)
	}
	all = true
	for _, p := range partitions {
		if place, rep, ok := s.View.PlacementOf(p.Table); ok {
			has := s.HasQuorum(place.Replicas(p.Token, p.Key), rep, s.c.DC)
			all, some = all && has, some || has
		}
	}
	return all, some
}
