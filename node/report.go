package node

import (
	"time"

	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/node/security"
)

func (n *instance) report() peers.Report {
	usage := n.engine.Usage()
	r := peers.Report{Load: usage.Total, Hints: map[string]int64{}, Lost: map[string]int64{}, Batches: int64(n.batches.Len()), Pending: n.topology.Rebuilder.PendingTables(),
		Open: security.IsOpen(n.Config), Login: n.security.RequiresLogin(), Size: topology.MachineSize()}
	r.RequiresTLS = n.Config.InternodeEncryption == "all"
	r.SilentDatacenters = n.failover.Silent()
	r.Wall, r.Stamp = n.clock.Report()
	r.UnprovenClock, r.DistrustedClock = !n.clock.Proven(), n.clock.Trusted() != nil
	r.Parts = &peers.LoadParts{Data: usage.Data, CommitLog: usage.CommitLog, Unflushed: usage.Unflushed}
	if spare, known := n.engine.Spare(); known {
		r.Disk = &peers.Disk{Data: n.engine.FileBytes(), Spare: spare}
	}
	for _, t := range n.engine.Tablespaces.Room() {
		if r.Tablespaces = append(r.Tablespaces, t.Name); r.Disk != nil {
			r.Disk.Spare += t.Spare
		}
	}
	p := n.topology.Progress()
	r.Taken, r.Led, r.Ranges, r.Copied = p.Streamed, p.Led, p.Ranges, p.Done
	for id, count := range n.hints.PendingAll() {
		r.Hints[id.String()] = count
	}
	for id, count := range n.hints.Lost() {
		r.Lost[id.String()] = count
	}
	return r
}

// vitals collects what nodedb doctor checks on this node.
func (n *instance) vitals() *doctor.Vitals {
	v := doctor.Machine(n.cluster.Config(), n.FS)
	v.Settings = n.settings.common()
	v.Schema = n.cluster.Catalog().Digest
	v.Release, v.OpenFiles, v.Memory = n.Release, int64(resources.OpenFileLimit()), n.Host.Machine.Memory
	v.DiskFull, v.ClockRefused = n.engine.Room() != nil, n.clock.Trusted() != nil
	v.TimestampsAhead = n.clock.AheadUntil()
	_, v.CompactionDebt = n.engine.Backlog()
	v.BuiltViews = n.cluster.ownBuiltViews()
	v.Hot, v.Ends = n.hot.Relieved(doctor.MaxHot), n.coordinator.WrittenEnds(doctor.MaxHot)
	v.Tablespaces = n.engine.Tablespaces.Usage()
	v.Tables = n.cluster.notableTables()
	v.MoveWaits = n.topology.WaitsFor()
	v.Shortage = n.deadlines.Shortage()
	v.Damage = n.healer.Vitals()
	v.Damage.RebuildWaits = n.topology.Rebuilder.WaitsFor()
	v.Damage.DiskFull = n.engine.Room() != nil
	v.Damage.OldStores = n.handover.Vitals()
	v.OtherCluster = n.splits.problem()
	v.SetCertificate(n.security.Certificate())
	v.Trust = n.security.Trust()
	v.Recheck = n.rechecker.Status()
	snapshots, _ := n.snapshots.Shelf.List() // those that can be read
	for _, s := range snapshots {
		if s.Expires.IsZero() && time.Since(s.Taken) > doctor.OldSnapshot {
			v.OldSnapshots = append(v.OldSnapshots, s.Name)
		}
	}
	return v
}
