package core_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// delayedFS delays syncs and reads by so many nanoseconds.
type delayedFS struct {
	disk.FS
	sync, read atomic.Int64
}

type delayedFile struct {
	vfs.File
	fs *delayedFS
}

func (d *delayedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	return delayedFile{f, d}, err
}

func (d *delayedFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, o...)
	return delayedFile{f, d}, err
}

func (f delayedFile) SyncData() error {
	time.Sleep(time.Duration(f.fs.sync.Load()))
	return f.File.SyncData()
}

func (f delayedFile) ReadAt(p []byte, at int64) (int, error) {
	time.Sleep(time.Duration(f.fs.read.Load()))
	return f.File.ReadAt(p, at)
}

// watchedDisk runs a test in virtual time, with an engine that has only its watch of the disk.
func watchedDisk(t *testing.T, test func(*testing.T, *storage.Engine, *delayedFS, *bytes.Buffer)) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		e := &storage.Engine{Store: &core.Store{}}
		e.Hooks.Tablespaces = &e.Tablespaces.Placement
		e.Slow().Start(slog.New(slog.NewTextHandler(&log, nil)))
		t.Cleanup(func() { time.Sleep(time.Hour) }) // the delayed calls end
		test(t, e, &delayedFS{FS: disk.Crashable()}, &log)
	})
}

const neverJudged = 2 * time.Minute

// sampleUntil returns how long it takes until the disk has a verdict, or at least neverJudged.
func sampleUntil(e *storage.Engine, stalled bool, pause time.Duration) time.Duration {
	began := time.Now()
	for time.Sleep(pause); e.SampleDisk().Stalled != stalled && time.Since(began) < neverJudged; {
		time.Sleep(pause)
	}
	return time.Since(began)
}

func TestSlowDiskIsTold(t *testing.T) {
	watchedDisk(t, func(t *testing.T, e *storage.Engine, fs *delayedFS, log *bytes.Buffer) {
		f, err := core.NewGuardFS(e.Store, fs, false).Create("000001.sst", vfs.WriteCategoryUnspecified)
		Check(t, err)
		Check(t, f.SyncData())
		fs.sync.Store(int64(12 * time.Second))
		synced := make(chan error)
		go func() { synced <- f.SyncData() }()
		sampleUntil(e, true, storeapi.DiskSamplePause)
		if got := e.SampleDisk(); !strings.HasSuffix(got.File, "000001.sst") || got.Waited != 4*time.Second {
			t.Errorf("during the sync: %+v", got)
		}
		Check(t, <-synced)
		if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "took=12s") || e.Slow().Slow.Load() != 1 {
			t.Errorf("the log says %q, and %d are counted", text, e.Slow().Slow.Load())
		}
	})
}

func TestStallOfAnIdleDisk(t *testing.T) {
	const starved = time.Second
	for name, c := range map[string]struct{ sync, read, pause, within time.Duration }{
		"hung syncs":          {time.Minute, 0, storeapi.DiskSamplePause, 6 * time.Second},
		"hung reads":          {0, time.Minute, storeapi.DiskSamplePause, 6 * time.Second},
		"very slow syncs":     {1100 * time.Millisecond, 0, storeapi.DiskSamplePause, 7 * time.Second},
		"somewhat slow syncs": {400 * time.Millisecond, 0, storeapi.DiskSamplePause, 0},
		"starved":             {3 * starved, 0, starved, 0},
		"starved and hung":    {time.Minute, 0, starved, 10 * time.Second},
	} {
		watchedDisk(t, func(t *testing.T, e *storage.Engine, fs *delayedFS, _ *bytes.Buffer) {
			fs.sync.Store(int64(c.sync))
			fs.read.Store(int64(c.read))
			go e.ProbeDisk(t.Context(), fs, "")
			if took := sampleUntil(e, true, c.pause); c.within == 0 && took < neverJudged || c.within > 0 && took > c.within {
				t.Errorf("%s: stalled after %v", name, took)
			}
			if names, err := fs.List(""); err != nil || len(names) > 0 {
				t.Errorf("%s: the probe has left %v, %v", name, names, err)
			}
		})
	}
}

func TestStallThatReturnsLastsLonger(t *testing.T) {
	watchedDisk(t, func(t *testing.T, e *storage.Engine, fs *delayedFS, _ *bytes.Buffer) {
		go e.ProbeDisk(t.Context(), fs, "")
		for i, want := range []time.Duration{10 * time.Second, 20 * time.Second, 40 * time.Second, 10 * time.Second} {
			if i == 3 {
				time.Sleep(10 * time.Minute)
			}
			fs.sync.Store(int64(2 * time.Second))
			sampleUntil(e, true, storeapi.DiskSamplePause)
			fs.sync.Store(0)
			if took := sampleUntil(e, false, storeapi.DiskSamplePause); took < want || took > want+3*time.Second {
				t.Errorf("stall %d ended after %v, want %v", i, took, want)
			}
		}
	})
}

func TestStallOfAnSSTableRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &delayedFS{FS: disk.Crashable()}
		e := OpenTest(t, fs, func(o *core.Options) { o.Logger = slog.New(slog.DiscardHandler) })
		defer func() { Check(t, e.Close()) }()
		Apply(t, e, Insert(TestTable, "k", "c", 1, "v"))
		Check(t, e.DB.Flush())
		synctest.Wait()
		fs.read.Store(int64(time.Minute))
		read := make(chan error)
		go func() {
			_, err := e.Read(context.Background(), new(Partition(TestTable, "k")), nil)
			read <- err
		}()
		if took := sampleUntil(e, true, storeapi.DiskSamplePause); took > 5*time.Second {
			t.Errorf("stalled after %v", took)
		}
		fs.read.Store(0)
		Check(t, <-read)
	})
}
