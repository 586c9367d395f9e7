package tablespaces_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/tablespaces"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// openPlaced opens a store that has the tablespace cold, and no placement yet.
func openPlaced(t *testing.T, fs disk.FS) *storage.Engine {
	t.Helper()
	Check(t, errors.Join(disk.MakeDir(fs, "/cold"), tablespace.Attach(fs, "/data", ColdDisk)))
	return OpenTest(t, tablespace.Over(fs, "/data", ColdDisk), func(o *core.Options) { o.Dir = "/data/store" })
}

// withTwoTables gives a store two tables that share their files.
func withTwoTables(t *testing.T, e *storage.Engine, rows int) {
	t.Helper()
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, OtherTable: core.OnDisk}, 10))
	for i := range rows {
		text := fmt.Sprint("value ", i)
		Apply(t, e, Insert(TestTable, fmt.Sprint(i), "c", 1, text), Insert(OtherTable, fmt.Sprint(i), "c", 1, text))
	}
	Check(t, e.CompactTable(t.Context(), TestTable))
}

// bytesIn adds up the SSTables of a real directory.
func bytesIn(fs disk.FS, dir string) (sum int64) {
	names, _ := fs.List(dir)
	for _, name := range names {
		if info, err := fs.Stat(dir + "/" + name); err == nil && strings.Contains(name, ".sst") {
			sum += info.Size()
		}
	}
	return sum
}

// wantPlaced checks that all SSTables with keys of a table are in a tablespace.
func wantPlaced(t *testing.T, e *storage.Engine, id row.StorageID, dir string) {
	t.Helper()
	files := Must(e.SSTables())
	for i := range files {
		f := &files[i]
		if path := e.Suspects.RealPath(e.PathOf(f)); keys.TableOf(f.Smallest.UserKey) <= id && id <= keys.TableOf(f.Largest.UserKey) &&
			!strings.HasPrefix(path, dir) {
			t.Errorf("table %d has keys in %s", id, path)
		}
	}
}

// openFiles counts the files that are open under /cold.
type openFiles struct {
	disk.FS
	cold atomic.Int64
}

type countedFile struct {
	vfs.File
	count *atomic.Int64
}

func (o *openFiles) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := o.FS.Open(name, options...)
	if err != nil || !strings.HasPrefix(name, "/cold") {
		return f, err
	}
	o.cold.Add(1)
	return countedFile{f, &o.cold}, nil
}

func (f countedFile) Close() error {
	f.count.Add(-1)
	return f.File.Close()
}

func TestTableMovesThereAndBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &openFiles{FS: disk.Crashable()}
		e := openPlaced(t, fs)
		defer func() { Check(t, e.Close()) }()
		withTwoTables(t, e, 300)
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything}
		rows := ReadAll(t, e, spec)

		e.Tablespaces.Place(ToCold)
		SettleMoves()
		wantPlaced(t, e, TestTable, "/cold")
		wantPlaced(t, e, OtherTable, "/data")
		if u := e.Tablespaces.Usage()[1]; u.Bytes == 0 || u.Bytes != uint64(bytesIn(fs, "/cold/store")) || u.Waiting != 0 {
			t.Errorf("the usage is %+v", u)
		}
		if moved := e.Tablespaces.Moved().Load(); moved != 0 {
			t.Errorf("%d bytes were copied, although a compaction wrote them", moved)
		}

		// A snapshot links the files where they are.
		Check(t, e.Checkpoint("/data/snapshots/s", []row.StorageID{TestTable}))
		if bytesIn(fs, "/cold/snapshots/s") != bytesIn(fs, "/cold/store") || !slices.Equal(ReadAll(t, e, spec), rows) {
			t.Error("the snapshot lacks files, or the rows have changed")
		}

		e.Tablespaces.Place(nil)
		SettleMoves()
		if bytesIn(fs, "/cold/store") != 0 || fs.cold.Load() != 0 || !slices.Equal(ReadAll(t, e, spec), rows) {
			t.Errorf("%d bytes and %d open files are left, or the rows have changed", bytesIn(fs, "/cold/store"), fs.cold.Load())
		}
		if err := tablespace.Attach(fs, "/data", nil); err == nil || !strings.Contains(err.Error(), "/cold/snapshots/s still has") {
			t.Errorf("removing a tablespace that has a snapshot's files: %v", err)
		}
		Check(t, e.Tablespaces.Placement.FS().RemoveAll("/data/snapshots/s"))
		if bytesIn(fs, "/cold/snapshots/s") != 0 {
			t.Error("the snapshot's files are left")
		}
	})
}

func TestOldWindowsMove(t *testing.T) {
	for _, desc := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			fs, d := disk.Crashable(), Gauges()
			d.Desc = desc
			// Not openPlaced: it declares this table's id dropped, and the engine would delete the table in the background.
			Check(t, errors.Join(disk.MakeDir(fs, "/cold"), tablespace.Attach(fs, "/data", ColdDisk)))
			e := Must(storage.Open(core.Options{FS: tablespace.Over(fs, "/data", ColdDisk), Dir: "/data/store", CacheBytes: 8 << 20}))
			defer func() { Check(t, e.Close()) }()
			Check(t, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
			Check(t, e.SetTables(map[row.StorageID]core.TableKind{SeriesTable: core.OnDisk}, 10))
			for time := int64(0); time < 4*d.Window; time += 100 {
				Apply(t, e, Insert(SeriesTable, "k", string(d.AppendTime(nil, time)), 9, "12345678"))
			}
			Check(t, e.CompactTable(t.Context(), SeriesTable))
			var before atomic.Int64
			e.Tablespaces.Place(map[row.StorageID]tablespaces.Placement{SeriesTable: {Tablespace: "cold", Before: before.Load}})
			for _, old := range []int64{1, 3, 2} {
				before.Store(old*d.Window + 1)
				SettleMoves()
				files := Must(e.SSTables())
				for window := range int64(4) {
					at, found := seriesstore.WindowAt(&d, window*d.Window), false
					for i := range files {
						f := &files[i]
						if keys.TableOf(f.Smallest.UserKey) != SeriesTable ||
							at < seriesstore.AreaOf(f.Smallest.UserKey) || at > seriesstore.AreaOf(f.Largest.UserKey) {
							continue
						}
						path := e.Suspects.RealPath(e.PathOf(f))
						if found = true; strings.HasPrefix(path, "/cold") != (window < old) {
							t.Errorf("desc %t, %d old windows: window %d is in %s", desc, old, window, path)
						}
					}
					if !found {
						t.Errorf("window %d has no file", window)
					}
				}
				if n := CountPoints(t, e); n != 400 {
					t.Errorf("%d points are left", n)
				}
			}
		})
	}
}

// twoDisks has its own free space under /cold.
type twoDisks struct {
	disk.FS
	data, cold atomic.Uint64
}

func (d *twoDisks) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if strings.HasPrefix(path, "/cold") {
		return vfs.DiskUsage{AvailBytes: d.cold.Load(), TotalBytes: 100 << 30}, nil
	}
	return vfs.DiskUsage{AvailBytes: d.data.Load(), TotalBytes: 100 << 30}, nil
}

func TestFullTablespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var quota atomic.Bool
		fs := &twoDisks{FS: disk.Watch(disk.Crashable(), func(op disk.Op) error {
			if quota.Load() && op.Kind == "write" && strings.HasPrefix(op.Name, "/cold") {
				return syscall.EDQUOT
			}
			return nil
		})}
		fs.data.Store(10 << 30)
		e := openPlaced(t, fs)
		defer func() { Check(t, e.Close()) }()
		withTwoTables(t, e, 100)
		e.Tablespaces.Place(ToCold)
		SettleMoves()
		if err := ApplyErr(e, Insert(TestTable, "k", "c", 1, "v")); !errors.Is(err, storeapi.ErrDiskFull) || !strings.Contains(err.Error(), "/cold") {
			t.Errorf("a write to the full tablespace: %v", err)
		}
		Apply(t, e, Insert(OtherTable, "k", "c", 1, "v"))
		if u := e.Tablespaces.Usage()[1]; !u.Full || u.Waiting == 0 || u.Bytes != 0 {
			t.Errorf("full: %+v", u)
		}

		// The disk claims to have room, but takes nothing.
		quota.Store(true)
		fs.cold.Store(10 << 30)
		SettleMoves()
		Apply(t, e, Insert(TestTable, "k", "c", 1, "v"))
		Check(t, e.CompactTable(t.Context(), TestTable))
		SettleMoves()
		if u := e.Tablespaces.Usage()[1]; u.Error == "" || u.Waiting == 0 || bytesIn(fs, "/cold/store") != 0 {
			t.Errorf("over the quota: %+v", u)
		}

		quota.Store(false)
		SettleMoves()
		wantPlaced(t, e, TestTable, "/cold")
		if u := e.Tablespaces.Usage()[1]; u.Error != "" || u.Waiting != 0 {
			t.Errorf("with room: %+v", u)
		}

		// Files don't come back to a data directory that they would fill.
		fs.data.Store(space.DefaultFloor * 3 / 2)
		e.Tablespaces.Place(nil)
		SettleMoves()
		if u := e.Tablespaces.Usage()[0]; u.Error == "" || u.Waiting == 0 {
			t.Errorf("the data directory: %+v", u)
		}
	})
}

// TestCrashAtEachStepOfAMove opens what a kill or a power loss leaves at every change of the disks.
func TestCrashAtEachStepOfAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var crashes []*disk.MemFS
		var watching atomic.Bool
		mem := disk.Crashable()
		e := openPlaced(t, disk.Watch(mem, func(op disk.Op) error {
			if watching.Load() && op.Phase == disk.After && (strings.Contains(op.Name, ".sst") || strings.HasSuffix(op.Name, "store")) {
				mu.Lock()
				defer mu.Unlock()
				for _, keep := range []int{0, 50, 100} {
					crashes = append(crashes, Must(disk.Cut{Keep: keep, Seed: uint64(len(crashes))}.Clone(mem)))
				}
			}
			return nil
		}))
		withTwoTables(t, e, 20)
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything}
		rows := ReadAll(t, e, spec)
		watching.Store(true)
		for _, placed := range []map[row.StorageID]tablespaces.Placement{ToCold, nil, ToCold} {
			e.Tablespaces.Place(placed)
			SettleMoves()
		}
		watching.Store(false)
		Check(t, e.Close())
		if len(crashes) < 60 {
			t.Fatalf("only %d crashes", len(crashes))
		}
		for i, fs := range crashes {
			e := openPlaced(t, fs)
			e.Tablespaces.Place(ToCold)
			SettleMoves()
			u := e.Tablespaces.Usage()
			if !slices.Equal(ReadAll(t, e, spec), rows) || u[1].Bytes == 0 ||
				u[0].Bytes != uint64(bytesIn(fs, "/data/store")) || u[1].Bytes != uint64(bytesIn(fs, "/cold/store")) {
				t.Errorf("crash %d: rows have changed, or files are left over: %+v", i, u)
			}
			Check(t, e.Close())
		}
	})
}

func TestTablespaceThatLacksFilesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openPlaced(t, fs)
		withTwoTables(t, e, 20)
		e.Tablespaces.Place(ToCold)
		SettleMoves()
		Check(t, e.Close())
		name := Must(fs.List("/cold/store"))[0]
		Check(t, fs.Rename("/cold/store/"+name, "/cold/away"))
		o := core.Options{FS: tablespace.Over(fs, "/data", ColdDisk), Dir: "/data/store"}
		if _, err := storage.Open(o); err == nil || !strings.Contains(err.Error(), strings.TrimSuffix(name, ".sst")) {
			t.Fatalf("without %s: %v", name, err)
		}

		// A scrub leaves an empty file in its place, which must not replace the file when it comes back.
		Check(t, Must(storage.OpenToScrub(o)).Close())
		Check(t, fs.Rename("/cold/away", "/cold/store/"+name))
		e = openPlaced(t, fs)
		if rows := ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}); len(Values(rows)) != 20 {
			t.Errorf("%d rows are left", len(rows))
		}
		Check(t, e.Close())
	})
}

func TestTablespaceThatVanishesIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openPlaced(t, fs)
		defer func() { Check(t, e.Close()) }()
		withTwoTables(t, e, 20)
		e.Tablespaces.Place(ToCold)
		SettleMoves()
		Check(t, fs.Rename("/cold", "/away"))
		if u := e.Tablespaces.Usage()[1]; !strings.Contains(u.Error, "mount its disk") {
			t.Errorf("without its disk: %+v", u)
		}
		Check(t, fs.Rename("/away", "/cold"))
		if u := e.Tablespaces.Usage()[1]; u.Error != "" {
			t.Errorf("with its disk: %+v", u)
		}
	})
}

// TestMovesBesideOtherWork moves a table to and fro while it is written, read, compacted and linked into snapshots.
func TestMovesBesideOtherWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds = 40
		fs := disk.Crashable()
		e := openPlaced(t, fs)
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything}
		for i := range rounds {
			Apply(t, e, Insert(TestTable, fmt.Sprint(i), "c", 1, "v"))
			Check(t, e.Flush(t.Context()))
			var work sync.WaitGroup
			work.Go(func() { e.Tablespaces.Place([]map[row.StorageID]tablespaces.Placement{ToCold, nil}[i%2]) })
			time.Sleep(time.Duration(i%5) * 7 * time.Microsecond) // into the copy of a file, or between two
			work.Go(func() { Check(t, e.Checkpoint(fmt.Sprint("/data/snapshots/", i), []row.StorageID{TestTable})) })
			if i%3 == 0 {
				work.Go(func() { Check(t, e.CompactTable(t.Context(), TestTable)) })
			}
			if rows := Values(ReadAll(t, e, spec)); len(rows) != i+1 {
				t.Errorf("round %d: %d rows", i, len(rows))
			}
			work.Wait()
		}
		SettleMoves()
		if u := e.Tablespaces.Usage(); bytesIn(fs, "/cold/store") != 0 || u[0].Bytes != uint64(bytesIn(fs, "/data/store")) || u[0].Error != "" {
			t.Errorf("files are left over: %+v", u)
		}
		Check(t, e.Close())
		for i := range rounds {
			dir := fmt.Sprint("/data/snapshots/", i)
			Check(t, disk.MakeDir(fs, fmt.Sprint("/cold/snapshots/", i)))
			snapshot := OpenTest(t, tablespace.Over(fs, "/data", ColdDisk), func(o *core.Options) { o.Dir, o.Still = dir, true })
			if rows := Values(ReadAll(t, snapshot, spec)); len(rows) != i+1 {
				t.Errorf("snapshot %d has %d rows", i, len(rows))
			}
			Check(t, snapshot.Close())
		}
	})
}
