package storage

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
)

// spacingRun drives a syncSpacing with syncs that take 300 µs.
type spacingRun struct {
	syncSpacing
	now time.Time
}

// run syncs for a while, and returns the share of that time in which syncs were spaced. writes gives the writes that
// one sync gathers in a time. With stalls, every 200th sync that is not spaced stalls.
func (r *spacingRun) run(length time.Duration, stalls bool, writes func(time.Duration) int64) float64 {
	var spaced, gap time.Duration
	for i, end := 0, r.now.Add(length); r.now.Before(end); i++ {
		took := 300 * time.Microsecond
		if stalls && gap == 0 && i%200 == 0 {
			took = 8 * time.Millisecond
		}
		if gap > 0 {
			spaced += gap + took
		}
		r.now = r.now.Add(gap + took)
		r.writes.Add(writes(gap + took))
		r.synced(took)
		gap = r.gap(r.now)
	}
	return float64(spaced) / float64(length)
}

func TestSyncsAreSpacedOnlyWhereThatHelps(t *testing.T) {
	steady := func(d time.Duration) int64 { return int64((d + 130*time.Microsecond) / (270 * time.Microsecond)) }
	waiting := func(n int64) func(time.Duration) int64 { return func(time.Duration) int64 { return n } }
	for _, c := range []struct {
		name        string
		stalls      bool
		writes      func(time.Duration) int64
		least, most float64
	}{
		{"independent writes, stalling disk", true, steady, 0.95, 1},
		{"independent writes, healthy disk", false, steady, 0, 0},
		{"one client that waits for each answer", true, waiting(1), 0, 0.005},
		{"syncs that are not for writes", true, waiting(0), 0, 0},
		{"many clients that share syncs already", true, waiting(32), 0, 0},
	} {
		r := spacingRun{now: time.Unix(1, 0)}
		if got := r.run(10*time.Minute, c.stalls, c.writes); got < c.least || got > c.most {
			t.Errorf("%s: syncs were spaced for %.3f of the time, want %v to %v", c.name, got, c.least, c.most)
		}
	}

	r := spacingRun{now: time.Unix(1, 0)}
	r.run(time.Second, true, steady)
	if got := r.run(10*spacingLasts, false, steady); got > 0.1 {
		t.Errorf("syncs were spaced for %.2f of the time after the disk recovered", got)
	}
}

// throttledFS has logs whose syncs take 200 µs. In each 100 ms, the sync after the 200th stalls for 10 ms.
type throttledFS struct {
	vfs.FS
	syncs  atomic.Int64 // that have ended
	mu     sync.Mutex
	period time.Time
	used   int
}

type throttledLog struct {
	vfs.File
	fs *throttledFS
}

func (fs *throttledFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return throttledLog{f, fs}, nil
}

func (fs *throttledFS) nextSync() time.Duration {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if period := time.Now().Truncate(100 * time.Millisecond); !period.Equal(fs.period) {
		fs.period, fs.used = period, 0
	}
	if fs.used++; fs.used == 201 {
		return 10 * time.Millisecond
	}
	return 200 * time.Microsecond
}

func (f throttledLog) SyncData() error {
	time.Sleep(f.fs.nextSync()) // virtual time
	defer f.fs.syncs.Add(1)
	return f.File.SyncData()
}

func TestLoneWritesShareSyncsOnAThrottledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &throttledFS{FS: disk.Crashable()}
		e := openTest(t, fs)
		defer func() { check(t, e.Close()) }()
		var stalled atomic.Int64
		write := func(n int) { // 3,650 a second
			var answers sync.WaitGroup
			for i := range n {
				sent, syncs := time.Now(), fs.syncs.Load()
				answers.Add(1)
				e.Apply([]row.Mutation{insert(testTable, uint32Key(i), "", 1, "v")}, func(err error) {
					if err != nil || fs.syncs.Load() == syncs {
						t.Errorf("a write ended without a sync: %v", err)
					}
					if time.Since(sent) > 2*time.Millisecond {
						stalled.Add(1)
					}
					answers.Done()
				})
				time.Sleep(274 * time.Microsecond)
			}
			answers.Wait()
		}
		if write(1000); stalled.Swap(0) == 0 {
			t.Fatal("no write met a stall: this test shows nothing")
		}
		before := fs.syncs.Load()
		write(600)
		if syncs := fs.syncs.Load() - before; stalled.Load() > 0 || syncs > 300 {
			t.Errorf("600 writes took %d syncs, and %d of them met a stall", syncs, stalled.Load())
		}
	})
}
