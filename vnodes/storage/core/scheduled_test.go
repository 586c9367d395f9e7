package core_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// openScheduled returns an engine whose scheduler takes a millisecond to find a free core.
func openScheduled(t *testing.T) (*storage.Engine, *sched.Scheduler) {
	s := sched.New(sched.Options{Cores: 1, Yield: func(bool) { time.Sleep(time.Millisecond) }})
	e := Must(storage.Open(core.Options{FS: disk.Memory(), Dir: "/data", Jobs: background.NewRunner(nil, s)}))
	t.Cleanup(func() { Check(t, e.Close()) })
	return e, s
}

func waitedBy(s *sched.Scheduler, job string) time.Duration {
	usage := s.Usage()
	if i := slices.IndexFunc(usage, func(u sched.Usage) bool { return u.Owner == job }); i >= 0 {
		return usage[i].Waited
	}
	return 0
}

func TestFlushesAndCompactionsWaitUnlessOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, s := openScheduled(t)
		// Pebble may begin a compaction by itself at any moment, so other work keeps the queue from being empty.
		others, stop := context.WithCancel(s.ForJob(t.Context(), "other"))
		defer stop()
		for range 3 {
			go func() {
				for others.Err() == nil {
					s.Served()
					sched.Begin(others)
				}
			}()
		}
		synctest.Wait()
		for i := range 2 {
			Check(t, e.PutSystem(storeapi.Pair{Key: "k", Value: []byte{byte(i)}}))
			Check(t, e.DB.Flush())
		}
		Check(t, e.DB.Compact(t.Context(), []byte{0}, []byte{0xFF}, false))
		if waitedBy(s, core.FlushJob) == 0 || waitedBy(s, core.CompactionJob) == 0 {
			t.Errorf("not both have waited: %+v", s.Usage())
		}
		stop()
		synctest.Wait()
		waits := func() string {
			var all []bool
			for _, category := range []vfs.DiskWriteCategory{"pebble-memtable-flush", "pebble-compaction", "pebble-wal"} {
				s.Served()
				began, f := time.Now(), e.Schedule(storefile.BlackHole{}, category)
				Must(f.Write([]byte("block")))
				Check(t, f.Close())
				all = append(all, time.Since(began) > 0)
			}
			return fmt.Sprint(all)
		}
		for _, c := range []struct {
			sublevels int32
			lag, rate int64
			want      string
		}{
			{4, e.MemTableSize / 8, 0, "[true true false]"},
			{core.PaceL0 - 1, 0, 0, "[true false false]"},
			{0, e.MemTableSize / 3, 0, "[false true false]"},
			{0, 0, e.Shares.BrakeRate, "[false false false]"},
		} {
			e.Pace.Sublevels().Store(c.sublevels)
			e.Pace.Rate().Store(c.rate)
			e.Flushing.Written().Store(-2 * c.lag)
			if got := waits(); got != c.want {
				t.Errorf("%+v: a flush, a compaction and the log wait: %s", c, got)
			}
		}
	})
}

// An ingest may wait for a flush while it locks out all writes.
func TestHurryEndsAFlushsWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, s := openScheduled(t)
		repair := sched.From(s.ForJob(t.Context(), "repair"))
		for range 450 { // two slow windows set a limit
			repair.Charge(0, 10<<10)
			s.AwaitsSync()
			s.Synced(time.Second)
			time.Sleep(time.Millisecond)
		}
		repair.Disk(t.Context(), 8<<20)
		Check(t, e.PutSystem(storeapi.Pair{Key: "k", Value: []byte(strings.Repeat("x", 100))}))
		Must(e.DB.AsyncFlush())
		time.Sleep(50 * time.Millisecond)
		if !e.Flushing.Running.Load() {
			t.Error("the flush did not wait for the disk")
		}
		defer e.Flushing.Hurry()()
		if synctest.Wait(); e.Flushing.Running.Load() {
			t.Error("the flush still waits")
		}
	})
}
