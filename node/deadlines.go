package node

import "github.com/nodedb/nodedb/node/maintenance/deadlines"

// openDeadlines wires the watcher of urgencies. REQUIRES: repair and purging are open.
func (n *instance) openDeadlines() {
	w := &n.deadlines
	w.Scheduler, w.Backlog = n.jobs.Scheduler(), n.purger.Load().Backlog
	w.RepairTarget, w.RepairLag = n.repairer.Target, n.repairer.Lag
	w.Disk = func() deadlines.Disk {
		usage, _ := n.FS.GetDiskUsage(n.Config.Data) // zero if the file system can't tell
		return deadlines.DiskOf(usage, n.engine.Room() != nil)
	}
	w.Measure(n.metrics)
}
