package core_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// TestPaceOf: as they come until half of what stops them waits, then ever slower, never not at all.
func TestPaceOf(t *testing.T) {
	var b strings.Builder
	for _, s := range []struct {
		sublevels int
		memory    uint64
	}{{0, 0}, {12, 128 << 20}, {13, 0}, {18, 0}, {21, 0}, {23, 0}, {24, 0}, {40, 0}, {0, 192 << 20}, {0, 256 << 20}, {18, 240 << 20}} {
		fmt.Fprintf(&b, "%d/%d: %.1f ", s.sublevels, s.memory>>20, float64(core.PaceOf(s.sublevels, s.memory, 64<<20))/(1<<20))
	}
	want := "0/0: 0.0 12/128: 0.0 13/0: 53.8 18/0: 16.0 21/0: 4.0 23/0: 1.0 24/0: 1.0 40/0: 1.0 0/192: 16.0 0/256: 1.0 18/240: 1.0 "
	if got := b.String(); got != want {
		t.Errorf("MiB/s:\n%s, want\n%s", got, want)
	}
}

// TestReserve: batches have their turns one after the other, at the rate, and none waits for longer than the bound.
func TestReserve(t *testing.T) {
	var p core.Pace
	now := time.Unix(1000, 0)
	p.Rate().Store(1 << 20)
	var waits []time.Duration
	for range 3 {
		waits = append(waits, p.Reserve(1<<18, now))
	}
	waits = append(waits, p.Reserve(100<<20, now), p.Reserve(1, now), p.Reserve(1, now.Add(5*time.Second)))
	if got := fmt.Sprint(waits); got != "[0s 250ms 500ms 750ms 1s 0s]" {
		t.Errorf("waits: %s", got)
	}
}

func TestSeveralWritersShareThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, batches = 8, 10
		var p core.Pace
		var all sync.WaitGroup
		p.Rate().Store(core.PaceSlowest)
		begun := time.Now()
		for i := range writers {
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				for range batches {
					p.Await(core.PaceSlowest)
				}
			})
		}
		if all.Wait(); time.Since(begun) < writers*batches/2*time.Second {
			t.Errorf("what takes %d s was written in %v", writers*batches, time.Since(begun))
		}
	})
}

// starved is a disk on which compactions make no table until they may; flushes do.
type starved struct {
	disk.FS
	gate chan struct{}
}

func (s *starved) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if c == "pebble-compaction" {
		<-s.gate
	}
	return s.FS.Create(name, c)
}

// TestWritesSlowDownBeforeTheyStop: when compactions don't keep up, a write waits for its turn, well below the timeout of a request, and no write stops; once they have caught up it
// waits no more.
func TestWritesSlowDownBeforeTheyStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &starved{disk.Crashable(), make(chan struct{})}
		e := OpenTest(t, fs)
		wide := strings.Repeat("v", 256<<10)
		var slowest, sum time.Duration
		write := func(i int) {
			begun := time.Now()
			Apply(t, e, Insert(TestTable, "k", "a", int64(i+1), wide))
			sum += time.Since(begun)
			slowest = max(slowest, time.Since(begun))
		}
		const levels = core.L0StopWrites - 2
		for i := range levels {
			write(i)
			Check(t, e.DB.Flush()) // a level of L0 more: each has the same row
			synctest.Wait()
		}
		if l := e.DB.Metrics().Levels[0].Sublevels; l < levels-1 {
			t.Fatalf("L0 has %d sublevels: compactions don't wait", l)
		}
		for i := range 8 {
			write(levels + i)
		}
		if slowest == 0 || slowest > time.Second || sum < time.Second {
			t.Errorf("2 MiB before the stop took %v, the slowest write %v", sum, slowest)
		}
		close(fs.gate)
		time.Sleep(time.Minute)
		slowest = 0
		for i := range 8 {
			write(i)
		}
		if slowest > 0 || e.Pace.Slept().Load() == 0 {
			t.Errorf("with L0 compacted a write waits for %v", slowest)
		}
		Check(t, e.Close())
	})
}

// roomy is a disk that says how much space it has, as a real one does, so that it is watched.
type roomy struct{ disk.FS }

func (roomy) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}

// TestIdleFlush: a log that is left alone is flushed, once it is worth it.
func TestIdleFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tables atomic.Int32
		e := OpenTest(t, disk.Watch(roomy{disk.Crashable()}, func(op disk.Op) error {
			if op.Kind == "create" && op.Phase == disk.After && strings.HasSuffix(op.Name, ".sst") {
				tables.Add(1)
			}
			return nil
		}))
		write := func(kib int) {
			for i := range kib / 256 {
				Apply(t, e, Insert(TestTable, "k", fmt.Sprint(i), 1, strings.Repeat("v", 256<<10)))
			}
		}
		write(256)
		time.Sleep(time.Minute)
		if n := tables.Load(); n > 0 {
			t.Errorf("%d tables of 256 KiB", n)
		}
		write(26 << 10) // beyond what the small first memtables hold (ramp.go)
		if size := e.DB.Metrics().WAL.Size; size < core.IdleFlushBytes {
			t.Fatalf("the log holds %d bytes: too few for this test", size)
		}
		time.Sleep(time.Minute)
		if size := e.DB.Metrics().WAL.Size; tables.Load() == 0 || size > 1000 {
			t.Errorf("a minute later the log holds %d bytes", size)
		}
		Check(t, e.Close())
	})
}

// TestIdleFlushDue: a log that grows is not at rest; one that hardly does is, and is not flushed twice.
func TestIdleFlushDue(t *testing.T) {
	var i core.IdleFlush
	var due, compact []bool
	for _, s := range []struct {
		seconds int64
		size    uint64
	}{{0, 20 << 20}, {2, 24 << 20}, {4, 28 << 20}, {6, 28<<20 + 1000}, {9, 28<<20 + 2000}, {11, 1000}, {15, 1000}, {19, core.IdleFlushBytes - 1}, {25, core.IdleFlushBytes - 1}, {30, core.IdleFlushBytes}} {
		now := time.Unix(1000+s.seconds, 0)
		due, compact = append(due, i.Due(s.size, now)), append(compact, i.DueCompact(now))
	}
	if got := fmt.Sprint(due); got != "[false false false false true false false false false true]" {
		t.Errorf("due: %s", got)
	}
	if got := fmt.Sprint(compact); got != "[false false false false false false true false true false]" {
		t.Errorf("to compact: %s", got)
	}
	var begun core.IdleFlush // a process that has just begun, and is written to little by little
	now := time.Unix(1000, 0)
	if begun.Due(1000, now) || begun.DueCompact(now) || begun.Due(2000, now.Add(core.IdleAfter)) || !begun.DueCompact(now.Add(core.IdleAfter)) {
		t.Error("want nothing at the first look, and a compaction once it has rested")
	}
}

// TestCompactRested: a table that was just loaded leaves L0 once nobody writes any more. One that has most of its bytes below stays as it is.
func TestCompactRested(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, roomy{disk.Crashable()})
		files := func(level int) (n int) {
			levels, err := e.DB.SSTables()
			Check(t, err)
			for i := range levels[level] {
				if keys.TableOf(levels[level][i].Smallest.UserKey) == TestTable {
					n++
				}
			}
			return n
		}
		random := rand.New(rand.NewPCG(1, 2))
		load := func(mib int) {
			for range mib * 4 {
				value := make([]byte, 256<<10)
				for i := range value {
					value[i] = byte(random.Uint32())
				}
				Apply(t, e, Insert(TestTable, fmt.Sprint(random.Uint64()), "c", 1, string(value)))
			}
		}
		flush := func() {
			flushed, err := e.DB.AsyncFlush()
			Check(t, err)
			<-flushed
		}
		load(20)
		flush()
		if files(0) == 0 {
			t.Fatal("nothing is in L0: this test shows nothing")
		}
		time.Sleep(time.Minute)
		if fresh, last := files(0), files(6); fresh != 0 || last == 0 {
			t.Errorf("a minute later L0 has %d files of the table, the last level %d", fresh, last)
		}
		load(3)
		flush()
		before := files(0)
		time.Sleep(time.Minute)
		if after := files(0); before == 0 || after != before {
			t.Errorf("of a table that is mostly below, L0 had %d files, and has %d", before, after)
		}
		Check(t, e.Close())
	})
}

// TestApplyWaitsWhenTooManyWritesAreInFlight holds every sync up and counts how many writes get in.
func TestApplyWaitsWhenTooManyWritesAreInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		release := make(chan struct{})
		disable, err := fault.Enable("storage/wal-sync", func() error { <-release; return nil })
		Check(t, err)
		admitted, done := 0, 0
		go func() {
			for range 3 * core.MaxInFlight {
				e.Apply([]row.Mutation{Insert(TestTable, "k", "a", 1, "v")}, func(err error) {
					if err != nil {
						t.Error(err)
					}
					done++
				})
				admitted++
			}
		}()
		synctest.Wait()
		// One more is with the sync waiter, and one in Apply.
		if admitted != core.MaxInFlight+1 || done != 0 {
			t.Errorf("%d writes were admitted, %d done, before the first sync; want %d and 0", admitted, done, core.MaxInFlight+1)
		}
		disable()
		close(release)
		synctest.Wait()
		if done != 3*core.MaxInFlight {
			t.Errorf("%d writes were done after the syncs went on", done)
		}
		Check(t, e.Close())
	})
}
