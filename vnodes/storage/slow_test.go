package storage

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// A disk that stalls for 12 s is told of while it does, and when it is over.
func TestSlowDiskIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		e := &Engine{engineCore: engineCore{logger: slog.New(slog.NewTextHandler(&log, nil))}}
		e.slow.start(e.logger)
		stall := time.Duration(0)
		fs := &guardFS{e: e, FS: disk.Watch(disk.Crashable(), func(op disk.Op) error {
			if op.Kind == "sync" && op.Phase == disk.Before {
				time.Sleep(stall)
			}
			return nil
		})}
		f, err := fs.Create("000001.sst", vfs.WriteCategoryUnspecified)
		check(t, err)
		check(t, f.Sync())
		e.slow.look()
		if log.Len() > 0 {
			t.Fatalf("a quick sync is told of: %s", log.String())
		}
		stall = 12 * time.Second
		looked := make(chan struct{})
		go func() {
			time.Sleep(5 * time.Second)
			e.slow.look()
			e.slow.look()
			close(looked)
		}()
		check(t, f.Sync())
		<-looked
		e.slow.look()
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[0], "000001.sst since=5s") || !strings.Contains(lines[1], "took=12s") || e.slow.slow.Load() != 1 {
			t.Errorf("the log says %q, and %d are counted", lines, e.slow.slow.Load())
		}
	})
}
