package node

import (
	"context"
	"log/slog"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// The pause before a failed backup is retried doubles from firstBackupRetry to lastBackupRetry.
const (
	firstBackupRetry = 10 * time.Second
	lastBackupRetry  = time.Hour
)

// backupSchedule calls Options.Backup at the times in backup_at, and then until it succeeds. It makes up for a time
// that passed while the node was down, and skips a time that passes while a backup is running.
type backupSchedule struct {
	take    func(context.Context, *config.Config) (summary string, err error)
	config  func() *config.Config
	times   *backupTimes
	failing metrics.Gauge
	logger  *slog.Logger

	looked  time.Time     // the times up to this one have had their first attempt
	retryAt time.Time     // zero: no backup is owed
	pause   time.Duration // that led to retryAt
}

func (n *instance) keepBackups(ctx context.Context) {
	failing := n.metrics.Gauge("nodedb_backup_failed", "1 if the last scheduled backup failed, otherwise 0.")
	n.backups.register(n.metrics, n.Config.BackupPlace != "")
	if n.Config.BackupPlace == "" {
		return
	}
	if n.Backup == nil {
		failing.Set(1)
		n.logger.Error("backup_destination is set, but the program that embeds this node does not support scheduled backups")
		return
	}
	s := backupSchedule{take: n.Backup, config: n.cluster.Config, times: &n.backups, failing: failing, logger: n.logger}
	s.run(ctx)
}

func (s *backupSchedule) run(ctx context.Context) {
	s.looked = time.Now()
	if last := max(s.times.scheduled.unix.Load(), s.times.enabled.unix.Load()); last == 0 {
		s.store(&s.times.enabled)
	} else if s.isDue(time.Unix(last, 0), s.looked) {
		s.retryAt = s.looked.Add(firstBackupRetry) // the node is still starting
	}
	background.Loop(ctx, background.Job{Name: "backup", Pause: time.Second, Step: s.step}) // the times may change, and so may the clock
}

func (s *backupSchedule) isDue(since, now time.Time) bool {
	due, _ := s.config().NextBackup(since) // the times were validated
	return !now.Before(due)
}

func (s *backupSchedule) step(ctx context.Context, run *background.Run) error {
	now := time.Now()
	if s.isDue(s.looked, now) {
		s.retryAt, s.pause = now, 0
	}
	if s.looked = now; s.retryAt.IsZero() || now.Before(s.retryAt) {
		run.Skip()
		return nil
	}
	summary, err := s.take(ctx, s.config())
	if s.looked = time.Now(); err != nil {
		s.pause = min(max(2*s.pause, firstBackupRetry), lastBackupRetry)
		s.retryAt = s.looked.Add(s.pause)
		s.failing.Set(1)
		s.logger.Error("scheduled backup failed", "why", err, "retry_in", s.pause)
		return err
	}
	s.retryAt = time.Time{}
	s.failing.Set(0)
	s.store(&s.times.scheduled)
	s.logger.Info("scheduled backup completed", "what", summary)
	return nil
}

func (s *backupSchedule) store(in *lastBackup) {
	if err := in.set(s.looked); err != nil {
		s.logger.Warn("cannot store the time of the scheduled backup; its age will be wrong after a restart", "why", err)
	}
}
