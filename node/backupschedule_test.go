package node

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

func TestScheduledBackupIsRetriedAndMadeUpFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // begins at midnight
		store, err := storage.Open(core.Options{FS: disk.Crashable(), Dir: "store"})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = store.Close() }()
		c := &config.Config{BackupAt: []string{"00:03", "00:09"}}
		upForTwoMinutes := func(failures int, want string) {
			t.Helper()
			var attempts []string
			s := backupSchedule{
				config: func() *config.Config { return c }, times: &backupTimes{},
				failing: (*metrics.Registry)(nil).Gauge("failed", ""), logger: slog.New(slog.DiscardHandler),
			}
			s.take = func(context.Context, *config.Config) (string, error) {
				if attempts = append(attempts, time.Now().UTC().Format("04:05")); len(attempts) <= failures {
					return "", errors.New("the destination is full")
				}
				return "", nil
			}
			if err := s.times.open(store); err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
			defer stop()
			if s.run(ctx); strings.Join(attempts, " ") != want {
				t.Errorf("attempts at %q, want %q", attempts, want)
			}
		}
		upForTwoMinutes(0, "")
		time.Sleep(2 * time.Minute)
		upForTwoMinutes(0, "04:10")
		upForTwoMinutes(0, "")
		upForTwoMinutes(9, "09:00 09:10 09:30")
		upForTwoMinutes(1, "10:10 10:20")
	})
}
