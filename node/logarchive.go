package node

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
)

// keepLogArchive calls Options.ArchiveLogs every backup_log_interval, while any table has a change log, or a snapshot
// keeps a deleted one.
func (n *instance) keepLogArchive(ctx context.Context) {
	failing := n.metrics.Gauge("nodedb_backup_log_failed", "1 if the last scheduled archiving of change logs failed, otherwise 0.")
	done := n.metrics.Gauge("nodedb_backup_log_done_timestamp_seconds",
		"Unix time at which the last successful scheduled archiving of change logs began, or 0 if there was none since the node started.")
	n.metrics.GaugeFunc("nodedb_backup_schema_history_bytes",
		"Former definitions that point-in-time recovery keeps, in the database that has the most. The limit is at most 1 MiB.",
		func() float64 { return float64(largestSchemaHistory(n.cluster.Catalog())) })
	if n.Config.BackupPlace == "" || n.ArchiveLogs == nil || n.clock.AwaitCheck(ctx) != nil {
		return
	}
	last := time.Now()
	step := func(ctx context.Context, run *background.Run) error {
		interval := time.Duration(n.cluster.Config().BackupLogInterval)
		if interval > 0 && time.Since(last) < interval {
			run.Skip()
			return nil
		}
		if interval > 0 {
			last = time.Now()
		}
		if interval <= 0 || len(n.cluster.View().Logged()) == 0 && !n.snapshots.Shelf.HasLogs() {
			failing.Set(0)
			run.Skip()
			run.Drained()
			return nil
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
		return err
	}
	background.Loop(ctx, background.Job{Name: "change_log_archive", Pause: time.Second, Step: step}) // the interval may change
}
