package core_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestCrashesLoseNothingAcknowledged takes crash clones while writers write, and looks for every write that was
// acknowledged before.
func TestCrashesLoseNothingAcknowledged(t *testing.T) {
	const writers, each, crashes = 4, 60, 12
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	var acked sync.Map // key/clustering -> true
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				key := fmt.Sprintf("w%d", w)
				m := Insert(TestTable, key, fmt.Sprintf("c%03d", i), 1, "v")
				if i%7 == 0 { // a header, the first of the table too: its flag must come back with it
					h := row.EmptyHeader
					h.Ranges = []row.RangeDeletion{{Start: []byte("x"), Timestamp: int64(i + 1)}}
					m.Header = h.Append(nil)
				}
				e.Apply([]row.Mutation{m}, func(err error) {
					if err != nil {
						t.Error(err)
					}
					acked.Store(fmt.Sprintf("%s/c%03d=v", key, i), true)
				})
				if i%20 == 10 && w == 0 {
					Check(t, e.DB.Flush())
				}
			}
		})
	}
	stopped := make(chan struct{})
	go func() { wg.Wait(); close(stopped) }()
	rng := rand.New(rand.NewPCG(1, 2))
	for n := range crashes {
		if n == crashes-1 {
			<-stopped
		}
		var promised []string
		acked.Range(func(k, _ any) bool { promised = append(promised, k.(string)); return true })
		clone := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: []int{0, 0, 50, 100}[n%4], RNG: rng})
		checkPromised(t, clone, promised)
	}
	Check(t, e.Close())
}

func checkPromised(t *testing.T, fs disk.FS, promised []string) {
	t.Helper()
	e := OpenTest(t, fs)
	defer func() { Check(t, e.Close()) }()
	there := make(map[string]bool)
	for _, v := range Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow})) {
		there[v] = true
	}
	for _, want := range promised {
		if !there[want] {
			t.Errorf("acknowledged, lost in the crash: %s (of %d)", want, len(promised))
		}
	}
}

// TestHeaderFlagSurvivesWithTheHeader crashes right after the first header of a table was acknowledged.
func TestHeaderFlagSurvivesWithTheHeader(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	h := row.EmptyHeader
	h.Deletion = 10
	Apply(t, e, Insert(TestTable, "k", "m", 5, "old"))
	Apply(t, e, HeaderMutation(TestTable, "k", h))
	clone := fs.CrashClone(vfs.CrashCloneCfg{})
	Check(t, e.Close())
	e = OpenTest(t, clone)
	defer func() { Check(t, e.Close()) }()
	spec := Partition(TestTable, "k")
	spec.Slices = []storeapi.Slice{{Start: []byte("m"), End: []byte("n")}} // deep inside: goes by the flag
	if got := Values(ReadAll(t, e, spec)); len(got) != 0 {
		t.Errorf("the partition's deletion was overlooked: %q", got)
	}
}

func TestAcknowledgedIsVisible(t *testing.T) {
	for _, mode := range []core.SyncMode{core.SyncBatch, core.SyncPeriodic} {
		e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Sync = mode })
		for i := range 200 {
			c := fmt.Sprintf("c%03d", i)
			Apply(t, e, Insert(TestTable, "k", c, 1, "v"))
			spec := Partition(TestTable, "k")
			spec.Slices = []storeapi.Slice{{Start: []byte(c), End: []byte(c + "\xff")}}
			if got := Values(ReadAll(t, e, spec)); len(got) != 1 {
				t.Fatalf("mode %d: acknowledged, not visible: %s", mode, c)
			}
		}
		Check(t, e.Close())
	}
}

// TestPeriodicSync holds SyncPeriodic to its bound: what is older than a period survives.
func TestPeriodicSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := OpenTest(t, fs, func(o *core.Options) { o.Sync, o.SyncPeriod = core.SyncPeriodic, time.Second })
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		lost := fs.CrashClone(vfs.CrashCloneCfg{})
		time.Sleep(time.Second)
		synctest.Wait()
		kept := fs.CrashClone(vfs.CrashCloneCfg{})
		Check(t, e.Close())
		for name, want := range map[disk.FS]int{lost: 0, kept: 1} {
			e := OpenTest(t, name)
			if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) != want {
				t.Errorf("got %q, want %d rows", got, want)
			}
			Check(t, e.Close())
		}
	})
}

// The end of the process takes nothing that was acknowledged, whatever the period: the operating system has it.
func TestPeriodicKillLosesNothing(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs, func(o *core.Options) { o.Sync, o.SyncPeriod = core.SyncPeriodic, time.Hour })
	for i := range 50 {
		Apply(t, e, Insert(TestTable, "k", fmt.Sprintf("c%03d", i), 1, "v"))
		killed := OpenTest(t, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 2))}))
		if got := Values(ReadAll(t, killed, Partition(TestTable, "k"))); len(got) != i+1 {
			t.Fatalf("%d of %d acknowledged rows are left", len(got), i+1)
		}
		Check(t, killed.Close())
	}
	Check(t, e.Close())
}

// In SyncPeriodic, too, system entries (votes, identity) survive a power loss.
func TestPeriodicSystemEntriesAreSynced(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs, func(o *core.Options) { o.Sync, o.SyncPeriod = core.SyncPeriodic, time.Hour })
	Check(t, e.PutSystem(storeapi.Pair{Key: "vote", Value: []byte("a")}))
	after := OpenTest(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if got, err := after.GetSystem("vote"); err != nil || string(got) != "a" {
		t.Errorf("after a power loss the vote is %q, %v", got, err)
	}
	Check(t, after.Close())
	Check(t, e.Close())
}

// TestFailedPeriodicSyncStops: writes are acknowledged before the sync, so the least is that a failed one ends that within a period.
func TestFailedPeriodicSyncStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fatal Fatals
		fs := disk.Crashable()
		e := OpenTest(t, fs, func(o *core.Options) { o.Sync, o.SyncPeriod, o.Fatal = core.SyncPeriodic, time.Second, fatal.Call })
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		time.Sleep(time.Second)
		synctest.Wait()
		disable, err := fault.Enable("storage/wal-sync", func() error { return syscall.EIO })
		Check(t, err)
		defer disable()
		Apply(t, e, Insert(TestTable, "k", "b", 1, "v"))
		time.Sleep(time.Second)
		synctest.Wait()
		if n := fatal.Count.Load(); n != 1 {
			t.Errorf("Fatal was called %d times", n)
		}
		if err := ApplyErr(e, Insert(TestTable, "k", "c", 1, "v")); !errors.Is(err, core.ErrFailStop) || !errors.Is(err, syscall.EIO) {
			t.Errorf("a write after the failure gave %v", err)
		}
		if err := e.Close(); !errors.Is(err, core.ErrFailStop) {
			t.Errorf("Close gave %v", err)
		}
		disable()
		e = OpenTest(t, fs.CrashClone(vfs.CrashCloneCfg{}))
		if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); !slices.Equal(got, []string{"k/a=v"}) {
			t.Errorf("after a power loss: %q", got)
		}
		Check(t, e.Close())
	})
}

// TestFailedSyncStops fails one sync of each kind: no acknowledgement afterwards, Fatal once with the file's name,
// nothing hangs.
func TestFailedSyncStops(t *testing.T) {
	for _, point := range []string{"storage/wal-sync", "storage/wal-write", "storage/file-sync"} {
		t.Run(point, func(t *testing.T) {
			var fatal Fatals
			fs := disk.Crashable()
			e := OpenTest(t, fs, func(o *core.Options) { o.Fatal = fatal.Call })
			Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
			disable, err := fault.Enable(point, func() error { return syscall.EIO })
			Check(t, err)
			defer disable()
			if point == "storage/file-sync" {
				_ = e.DB.Flush() // its sstable's sync fails
			}
			if err := ApplyErr(e, Insert(TestTable, "k", "b", 1, "v")); !errors.Is(err, core.ErrFailStop) || !errors.Is(err, syscall.EIO) {
				t.Errorf("a write after the failure gave %v", err)
			}
			disable() // the disk is well again: that must not matter
			if err := ApplyErr(e, Insert(TestTable, "k", "c", 1, "v")); !errors.Is(err, core.ErrFailStop) {
				t.Errorf("a later write gave %v", err)
			}
			if err := e.PutSystem(storeapi.Pair{Key: "x", Value: []byte("y")}); !errors.Is(err, core.ErrFailStop) {
				t.Errorf("PutSystem gave %v", err)
			}
			spec := Partition(TestTable, "k")
			if _, err := e.Read(context.Background(), &spec, nil); !errors.Is(err, core.ErrFailStop) {
				t.Errorf("Read gave %v", err)
			}
			if n := fatal.Count.Load(); n != 1 {
				t.Fatalf("Fatal was called %d times", n)
			}
			if err := *fatal.First.Load(); !strings.Contains(err.Error(), "data") {
				t.Errorf("Fatal does not name the file: %v", err)
			}
			if err := e.Close(); !errors.Is(err, core.ErrFailStop) {
				t.Errorf("Close gave %v", err)
			}
			e = OpenTest(t, fs)
			defer func() { Check(t, e.Close()) }()
			if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) == 0 || got[0] != "k/a=v" {
				t.Errorf("after a restart: %q", got)
			}
		})
	}
}

func TestDiskFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &SmallDisk{FS: disk.Crashable()}
		fs.Free.Store(1 << 30)
		e := OpenTest(t, fs)
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		fs.Free.Store(space.DefaultFloor - 1)
		time.Sleep(2 * space.Period)
		err := ApplyErr(e, Insert(TestTable, "k", "b", 1, "v"))
		if !errors.Is(err, storeapi.ErrDiskFull) || !strings.Contains(err.Error(), "255 MiB") {
			t.Errorf("full disk: Apply gave %v", err)
		}
		if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) != 1 {
			t.Errorf("full disk: read %q", got)
		}
		Check(t, e.PutSystem(storeapi.Pair{Key: "x", Value: []byte("y")}))
		fs.Free.Store(space.DefaultFloor + 1) // not yet a quarter above
		time.Sleep(2 * space.Period)
		if err := ApplyErr(e, Insert(TestTable, "k", "b", 1, "v")); !errors.Is(err, storeapi.ErrDiskFull) {
			t.Errorf("hardly any space: Apply gave %v", err)
		}
		fs.Free.Store(1 << 30)
		time.Sleep(2 * space.Period)
		Apply(t, e, Insert(TestTable, "k", "b", 1, "v"))
		Check(t, e.Close())
	})
}

// TestNoSpaceInTheLogWaits meets ENOSPC in the log itself, as when another process fills the disk between two looks.
func TestNoSpaceInTheLogWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &SmallDisk{FS: disk.Crashable()}
		fs.Free.Store(1 << 30)
		e := OpenTest(t, fs)
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		disable, err := fault.Enable("storage/wal-write", func() error { return syscall.ENOSPC })
		Check(t, err)
		fs.Free.Store(0)
		first := make(chan error, 1)
		e.Apply([]row.Mutation{Insert(TestTable, "k", "b", 1, "v")}, func(err error) { first <- err })
		time.Sleep(2 * space.Period)
		if err := ApplyErr(e, Insert(TestTable, "k", "c", 1, "v")); !errors.Is(err, storeapi.ErrDiskFull) {
			t.Errorf("no space in the log: the next Apply gave %v", err)
		}
		disable()
		fs.Free.Store(1 << 30)
		if err := <-first; err != nil {
			t.Errorf("the write that met ENOSPC gave %v", err)
		}
		time.Sleep(2 * space.Period)
		Apply(t, e, Insert(TestTable, "k", "c", 1, "v"))
		Check(t, e.Close())
	})
}

// TestCorruptionStopsOrIsHarmless flips bytes all over an sstable: each read gives the right rows, or an error and
// Fatal with the file's name.
func TestCorruptionStopsOrIsHarmless(t *testing.T) {
	testscale.Require(t, testscale.CI)
	dir := t.TempDir()
	e := OpenTest(t, nil, func(o *core.Options) { o.Dir = dir })
	for i := range 400 {
		Apply(t, e, Insert(TestTable, fmt.Sprintf("k%02d", i%20), fmt.Sprintf("c%03d", i), 1, strings.Repeat("v", i%50)))
	}
	Check(t, e.DB.Flush())
	want := Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}))
	Check(t, e.Close())
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	Check(t, err)
	if len(tables) == 0 || len(want) != 400 {
		t.Fatalf("%d sstables, %d rows", len(tables), len(want))
	}
	stops := 0
	for _, name := range tables {
		original, err := os.ReadFile(name)
		Check(t, err)
		step := max(1, len(original)/25)
		for at := step / 2; at < len(original); at += step {
			flipped := append([]byte(nil), original...)
			flipped[at] ^= 0x40
			Check(t, os.WriteFile(name, flipped, 0o644))
			stops += readFlipped(t, dir, filepath.Base(name), at, want)
		}
		Check(t, os.WriteFile(name, original, 0o644))
	}
	if stops == 0 {
		t.Error("no flip was noticed")
	}
}

// readFlipped gives 1 where the engine stopped.
func readFlipped(t *testing.T, dir, name string, at int, want []string) int {
	var fatal Fatals
	e, err := storage.Open(core.Options{Dir: dir, Fatal: fatal.Call, CacheBytes: 8 << 20})
	if err != nil {
		if !errors.Is(err, storeapi.ErrCorrupt) {
			t.Errorf("%s, byte %d: Open gave %v", name, at, err)
		}
		return 1
	}
	defer func() { _ = e.Close() }() // a stopped engine says so again
	var page []byte
	if err = e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, 10); err == nil { // Pebble's own background reads may be first to see it
		page, err = e.Read(context.Background(), &storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}, nil)
	}
	if err != nil {
		if !errors.Is(err, storeapi.ErrCorrupt) || fatal.Count.Load() != 1 || !strings.Contains((*fatal.First.Load()).Error(), name) {
			t.Errorf("%s, byte %d: read gave %v; %d calls of Fatal", name, at, err, fatal.Count.Load())
		}
		return 1
	}
	if rows, _ := ParsePage(t, page); fmt.Sprint(Values(rows)) != fmt.Sprint(want) {
		t.Errorf("%s, byte %d: wrong answer, no error", name, at)
	}
	return 0
}

// TestBytesThatAreNoRowStop: what no checksum finds, the codec does.
func TestBytesThatAreNoRowStop(t *testing.T) {
	prefix := keys.AppendPrefix(nil, TestTable, TokenOf([]byte("k")), []byte("k"))
	junk := []byte("\x01 junk, not a header and not a row")
	for name, write := range map[string]func(*pebble.Batch) error{
		"header": func(b *pebble.Batch) error { return b.Set(append(prefix, keys.MarkerHeader), junk, nil) },
		"merge": func(b *pebble.Batch) error {
			key := append(append(bytes.Clone(prefix), keys.MarkerRow), 'a')
			return errors.Join(b.Merge(key, junk, nil), b.Merge(key, junk[:20], nil))
		},
		"marker": func(b *pebble.Batch) error { return b.Set(append(bytes.Clone(prefix), 9), junk, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			var fatal Fatals
			e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Fatal = fatal.Call })
			h := row.EmptyHeader
			h.Deletion = 1
			Apply(t, e, HeaderMutation(TestTable, "other", h)) // so that headers are looked for
			b := e.DB.NewBatch()
			Check(t, write(b))
			Check(t, b.Commit(pebble.NoSync))
			spec := Partition(TestTable, "k")
			if _, err := e.Read(context.Background(), &spec, nil); !errors.Is(err, storeapi.ErrCorrupt) || fatal.Count.Load() != 1 {
				t.Errorf("Read gave %v, %d calls of Fatal", err, fatal.Count.Load())
			}
			if err := e.Close(); !errors.Is(err, storeapi.ErrCorrupt) {
				t.Errorf("Close gave %v", err)
			}
		})
	}
}

// TestNewDirectoriesSurvive crashes right after the first write into directories that did not exist.
func TestNewDirectoriesSurvive(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs, func(o *core.Options) { o.Dir = "/var/lib/nodedb/data" })
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
	clone := fs.CrashClone(vfs.CrashCloneCfg{})
	Check(t, e.Close())
	e = OpenTest(t, clone, func(o *core.Options) { o.Dir = "/var/lib/nodedb/data" })
	defer func() { Check(t, e.Close()) }()
	if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) != 1 {
		t.Errorf("got %q", got)
	}
}

// TestFlippedLogStops flips bytes all over the log a crash left, and cuts records out of it: each time the start is
// refused or every row is there. Only behind the last witness can nobody know.
func TestFlippedLogStops(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	const rows = 300
	for i := range rows - 100 {
		Apply(t, e, Insert(TestTable, "k", fmt.Sprintf("c%03d", i), 1, strings.Repeat("v", 300)))
	}
	var batch []row.Mutation // a group commit over several blocks, where Pebble's own synced offsets fall behind
	for i := range 100 {
		batch = append(batch, Insert(TestTable, "k", fmt.Sprintf("c%03d", rows-100+i), 1, strings.Repeat("w", 2000)))
	}
	Apply(t, e, batch...)
	Apply(t, e, Insert(TestTable, "other", "a", 1, "v"))
	Check(t, e.PutSystem(storeapi.Pair{Key: "a", Value: []byte("b")}))
	names, err := fs.List("data")
	Check(t, err)
	name := ""
	for _, n := range names {
		if _, ok := storefile.LogNumber(n); ok {
			name = max(name, n)
		}
	}
	clone := func() *disk.MemFS { return fs.CrashClone(vfs.CrashCloneCfg{}) }
	original := ReadFile(t, clone(), "data/"+name)
	number := Must(strconv.ParseUint(strings.TrimSuffix(name, ".log"), 10, 64))
	known, end := witness.Furthest(original, number), wal.RecordsEnd(original, uint32(number))
	if known < int64(end)-500 || end == len(original) || !allZero(original[end:]) {
		t.Fatalf("the last witness vouches for %d of %d bytes, and %d follow that were written ahead", known, end, len(original)-end)
	}
	stops := 0
	for at := 3; at < int(known); at += 2999 {
		broken := clone()
		flipped := bytes.Clone(original)
		flipped[at] ^= 0x10
		WriteFile(t, broken, "data/"+name, flipped)
		n, stopped := rowsAfterFlip(t, broken)
		if stopped {
			stops++
		} else if n != rows {
			t.Errorf("%s, byte %d of %d: %d of %d rows, no error", name, at, len(original), n, rows)
		}
	}
	Check(t, e.Close())
	if stops == 0 {
		t.Error("no flip was noticed")
	}
	t.Logf("%d flips stopped the start; %d of %d bytes are vouched for", stops, known, end)
}

func rowsAfterFlip(t *testing.T, fs disk.FS) (n int, stopped bool) {
	e, err := storage.Open(core.Options{FS: fs, Dir: "data", CacheBytes: 8 << 20, Fatal: func(error) {}})
	if err != nil {
		if !errors.Is(err, storeapi.ErrCorrupt) {
			t.Errorf("Open gave %v", err)
		}
		return 0, true
	}
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, 10))
	n = len(Values(ReadAll(t, e, Partition(TestTable, "k"))))
	Check(t, e.Close())
	return n, false
}
