package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
)

// A node takes a snapshot with Moved set before it deletes ranges that moved to other nodes. Only the nodes that deleted
// something have it, each of its own tables, and a backup of it holds those ranges alone.

// hostsWithMoved returns the members that have the wanted snapshot, if it is such a one. They may own no tokens any more.
func (t *taking) hostsWithMoved(ctx context.Context, ring *api.Status) (hosts []string, err error) {
	if !strings.HasPrefix(t.snapshot, snapshot.MovedPrefix) {
		return nil, nil
	}
	for _, m := range ring.Nodes {
		if slices.Contains(t.without, m.Address) || m.State == "removing" {
			continue
		}
		has, err := remote.Get[api.Snapshots](ctx, t.members[m.HostID], "/v1/snapshots")
		if err != nil {
			return nil, fmt.Errorf("%w; start %s, or pass --exclude-node %[2]s to skip the data that only this node has",
				err, m.Address)
		}
		if slices.ContainsFunc(has.Snapshots, func(s snapshot.Snapshot) bool { return s.Moved && s.Name == t.snapshot }) {
			hosts = append(hosts, m.Address)
		}
	}
	return hosts, nil
}

// noteMoved marks a backup of moved ranges, and gives all its snapshots the tables that any of them has.
func (m *manifest) noteMoved(snapshots []snapshot.Snapshot) {
	var tables []string
	for i := range snapshots {
		if !snapshots[i].Moved {
			return
		}
		tables = append(tables, snapshots[i].Tables...)
	}
	m.Moved = true
	slices.Sort(tables)
	tables = slices.Compact(tables)
	for i := range snapshots {
		snapshots[i].Tables = tables
	}
}
