package integrity_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// afterKill returns what a killed process leaves.
func afterKill(fs *disk.MemFS) *disk.MemFS { return Must(disk.Cut{Keep: 100}.Clone(fs)) }

func wantRefused(t *testing.T, fs disk.FS, file string) {
	t.Helper()
	if rows, err := answer(t, fs); !errors.Is(err, storeapi.ErrCorrupt) || !strings.Contains(err.Error(), file) {
		t.Fatalf("got %d rows and the error %v, want ErrCorrupt about %s", len(rows), err, file)
	}
}

func wantAnswer(t *testing.T, fs disk.FS, rows int) {
	t.Helper()
	if got, err := answer(t, fs); err != nil || len(got) != rows {
		t.Fatalf("got %d rows and the error %v, want %d rows", len(got), err, rows)
	}
}

func TestEveryByteOfTheLastCommitIsWitnessed(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	acknowledged := make(chan *disk.MemFS)
	e.Apply([]row.Mutation{Insert(TestTable, "k", "a", 1, "last")}, func(error) { acknowledged <- afterKill(fs) })
	killed, log := <-acknowledged, currentLog(e)
	Check(t, e.Close())
	sound := ReadFile(t, killed, log)
	for at := range bytes.Index(sound, []byte("last")) + len("last") {
		for _, damaged := range [][]byte{flipBit(sound, at), sound[:at]} {
			WriteFile(t, killed, log, damaged)
			wantRefused(t, killed, log)
		}
	}
	WriteFile(t, killed, log, sound)
	wantAnswer(t, killed, 1)
}

func TestNoFalseAlarmAtAnyStepOfTheFirstStarts(t *testing.T) {
	testscale.Require(t, testscale.CI)
	var mu sync.Mutex
	var crashes []Crash
	mem, rng := disk.Crashable(), rand.New(rand.NewPCG(*Seed, 1))
	fs := disk.Watch(mem, func(op disk.Op) error {
		mu.Lock()
		defer mu.Unlock()
		for _, keep := range []int{0, 50, 100} {
			if op.Phase != disk.Before && (keep > 0 || op.Kind == "sync") {
				clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keep, RNG: rng})
				crashes = append(crashes, Crash{Place: fmt.Sprint(op, keep), FS: clone})
			}
		}
		return nil
	})
	Check(t, OpenTest(t, fs).Close())
	Check(t, OpenBlobs(t, fs).Close()) // raises both formats
	for _, c := range crashes {
		if _, err := answer(t, c.FS); err != nil {
			t.Errorf("a crash at %s: %v", c.Place, err)
		}
	}
}

func TestACommitCostsOneSyncAndTheWitnessFileIsBounded(t *testing.T) {
	var syncs atomic.Int64
	mem := disk.Crashable()
	e := OpenTest(t, disk.Watch(mem, func(op disk.Op) error {
		syncs.Add(int64(b2i(op.Kind == "sync" && op.Phase == disk.Before && strings.Contains(op.Name, witness.FileName))))
		return nil
	}))
	for n := len(ReadFile(t, mem, "data/"+witness.FileName)) / witness.RecordBytes; n < witness.MaxRecords-50; n++ {
		e.FS.Witness.Record(witness.OfManifest(0), int64(n+1)) // no manifest has this number
	}
	e.FS.Witness.Sync()
	syncs.Store(0)
	for i := range 100 {
		Apply(t, e, Insert(TestTable, "k", fmt.Sprint(i), 1, "v"))
	}
	if records := len(ReadFile(t, mem, "data/"+witness.FileName)) / witness.RecordBytes; syncs.Load() != 1 || records > 70 {
		t.Errorf("the witness file has %d records after %d syncs, want it replaced once", records, syncs.Load())
	}
	killed, log := afterKill(mem), currentLog(e)
	Check(t, errors.Join(e.Close(), killed.Remove(log)))
	wantRefused(t, killed, log)
}

func TestAnOutdatedWitnessFileGivesNoFalseAlarm(t *testing.T) {
	fs := disk.Crashable()
	var copies [][]byte
	for i := range 3 {
		e := OpenTest(t, fs)
		Apply(t, e, Insert(TestTable, "k", fmt.Sprint(i), 1, "v"))
		copies = append(copies, ReadFile(t, fs, "data/"+witness.FileName))
		Check(t, e.Close())
	}
	unmarked := witness.AppendRecord(nil, witness.OfManifest(999), 50) // as release 0.6 may leave it
	for _, records := range append(copies, unmarked) {
		clone := afterKill(fs)
		WriteFile(t, clone, "data/"+witness.FileName, records)
		wantAnswer(t, clone, 3)
	}
}

func TestWithoutAWitnessAMissingFileIsRefused(t *testing.T) {
	base, _ := generations(t)
	Check(t, errors.Join(base.Remove("data/"+witness.FileName), disk.SyncDir(base, "data")))
	for _, prefix := range []string{"marker.manifest", "marker.format-version", "MANIFEST-", storefile.FormatFile} {
		fs := afterKill(base)
		Check(t, fs.Remove(named(t, fs, prefix)))
		before := slices.Sorted(slices.Values(Must(fs.List("data"))))
		wantRefused(t, fs, prefix)
		if after := slices.Sorted(slices.Values(Must(fs.List("data")))); !slices.Equal(before, after) {
			t.Errorf("without %s, the files %q became %q", prefix, before, after)
		}
	}
}

func TestAnObsoleteLogIsNotRequired(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
	log := currentLog(e)
	Check(t, e.DB.Flush())
	killed := afterKill(fs)
	Check(t, errors.Join(e.Close(), killed.Remove(log))) // Pebble has kept it for reuse
	wantAnswer(t, killed, 1)
}

func TestARaisedFormatIsRestored(t *testing.T) {
	fs := disk.Crashable()
	e := OpenBlobs(t, fs)
	want := e.DB.FormatMajorVersion()
	fs = crashed(t, fs, e)
	Check(t, errors.Join(storefile.WriteFormat(fs, "data", storefile.FormatVersion), fs.Remove(named(t, fs, "marker.format-version"))))
	e = OpenTest(t, fs)
	if got := Must(storefile.CheckFormat(fs, "data")); got != storefile.BlobFormat || e.DB.FormatMajorVersion() != want {
		t.Errorf("the formats are %d and %v, want %d and %v", got, e.DB.FormatMajorVersion(), storefile.BlobFormat, want)
	}
	Check(t, e.Close())
}

func TestAFirstStartThatCannotCreateItsManifestLeavesANewStore(t *testing.T) {
	fs := disk.Crashable()
	full := disk.Watch(fs, func(op disk.Op) error {
		if op.Kind == "create" && fs.PathBase(op.Name) == storefile.ManifestName(1) {
			return syscall.ENOSPC
		}
		return nil
	})
	if _, err := storage.Open(core.Options{FS: full, Dir: "data", CacheBytes: 8 << 20, Fatal: func(error) {}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the first start gave %v", err)
	}
	Check(t, OpenTest(t, fs).Close())
}

// currentLog returns the path of the log that an engine writes to.
func currentLog(e *storage.Engine) string {
	logs := slices.DeleteFunc(Must(e.FS.List(e.Dir)), func(name string) bool { return !strings.HasSuffix(name, ".log") })
	return e.FS.PathJoin(e.Dir, slices.Max(logs))
}
