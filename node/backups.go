package node

import (
	"context"
	"time"
)

// keepBackups calls Options.Backup at the times of backup_at. One that passes while the node is down, or a backup runs, is left out.
func (n *Node) keepBackups(ctx context.Context) {
	failing := n.metrics.Gauge("nodedb_backup_failed", "1 if the last backup by backup_place failed.")
	done := n.metrics.Gauge("nodedb_backup_done_timestamp_seconds", "When the last backup by backup_place ended well; 0: none has since the start.")
	if n.Config.BackupPlace == "" {
		return
	}
	if n.Backup == nil {
		failing.Set(1)
		n.logger.Error("backup_place is set, but the program that runs this node takes no backups")
		return
	}
	for looked := time.Now(); pause(ctx, time.Second) == nil; { // the times may change, and so may the clock
		now := time.Now()
		due, _ := n.live().NextBackup(looked) // they were validated
		if looked = now; now.Before(due) {
			continue
		}
		if summary, err := n.Backup(ctx, n.live()); err != nil {
			failing.Set(1)
			n.logger.Error("the scheduled backup failed", "why", err)
		} else {
			failing.Set(0)
			done.Set(float64(time.Now().Unix()))
			n.logger.Info("the scheduled backup is done", "what", summary)
		}
		looked = time.Now()
	}
}
