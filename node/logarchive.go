package node

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
)

// keepLogArchive calls Options.ArchiveLogs every backup_log_interval, while any table has a change log, or a snapshot
// keeps a deleted one.
func keepLogArchive(ctx context.Context, n *Node) {
	failing := n.metrics.Gauge("nodedb_backup_log_failed", "1 if the last scheduled archiving of change logs failed, otherwise 0.")
	done := n.metrics.Gauge("nodedb_backup_log_done_timestamp_seconds",
		"Unix time at which the last successful scheduled archiving of change logs began, or 0 if there was none since the node started.")
	if n.Config.BackupPlace == "" || n.ArchiveLogs == nil || n.clock.AwaitCheck(ctx) != nil {
		return
	}
	for last := time.Now(); clock.Sleep(ctx, time.Second) == nil; { // the interval may change
		interval := time.Duration(n.cluster.Config().BackupLogInterval)
		if interval <= 0 {
			failing.Set(0)
			continue
		}
		if time.Since(last) < interval {
			continue
		}
		if last = time.Now(); len(n.cluster.View().Logged()) == 0 && !n.snapshots.Shelf.HasLogs() {
			failing.Set(0)
			continue
		}
		summary, err := n.ArchiveLogs(ctx, n.cluster.Config())
		if err == nil {
			failing.Set(0)
			done.Set(float64(last.Unix()))
			n.logger.Debug("archived the change logs", "what", summary)
		} else if ctx.Err() == nil {
			failing.Set(1)
			n.logger.Error("scheduled archiving of the change logs failed", "why", err)
		}
	}
}
