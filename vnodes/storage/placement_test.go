package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const otherTable = row.StorageID(9)

var (
	coldDisk = []tablespace.Tablespace{{Name: "cold", Dir: "/cold"}}
	toCold   = map[row.StorageID]Placement{testTable: {Tablespace: "cold"}}
)

// openPlaced opens a store that has the tablespace cold, and no placement yet.
func openPlaced(t *testing.T, fs disk.FS) *Engine {
	t.Helper()
	check(t, errors.Join(disk.MakeDir(fs, "/cold"), tablespace.Attach(fs, "/data", coldDisk)))
	return openTest(t, tablespace.Over(fs, "/data", coldDisk), func(o *Options) { o.Dir = "/data/store" })
}

// withTwoTables gives a store two tables that share their files.
func withTwoTables(t *testing.T, e *Engine, rows int) {
	t.Helper()
	check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk, otherTable: OnDisk}, 10))
	for i := range rows {
		text := fmt.Sprint("value ", i)
		apply(t, e, insert(testTable, fmt.Sprint(i), "c", 1, text), insert(otherTable, fmt.Sprint(i), "c", 1, text))
	}
	check(t, e.CompactTable(t.Context(), testTable))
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

func settleMoves() {
	time.Sleep(2 * movePeriod)
	synctest.Wait()
}

// wantPlaced checks that all SSTables with keys of a table are in a tablespace.
func wantPlaced(t *testing.T, e *Engine, id row.StorageID, dir string) {
	t.Helper()
	files := must(e.files())
	for i := range files {
		f := &files[i]
		if path := e.suspects.realPath(e.pathOf(f)); keys.TableOf(f.Smallest.UserKey) <= id && id <= keys.TableOf(f.Largest.UserKey) &&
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
		defer func() { check(t, e.Close()) }()
		withTwoTables(t, e, 300)
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything}
		rows := readAll(t, e, spec)

		e.Tablespaces.Place(toCold)
		settleMoves()
		wantPlaced(t, e, testTable, "/cold")
		wantPlaced(t, e, otherTable, "/data")
		if u := e.Tablespaces.Usage()[1]; u.Bytes == 0 || u.Bytes != uint64(bytesIn(fs, "/cold/store")) || u.Waiting != 0 {
			t.Errorf("the usage is %+v", u)
		}
		if moved := e.Tablespaces.moved.Load(); moved != 0 {
			t.Errorf("%d bytes were copied, although a compaction wrote them", moved)
		}

		// A snapshot links the files where they are.
		check(t, e.Checkpoint("/data/snapshots/s", []row.StorageID{testTable}))
		if bytesIn(fs, "/cold/snapshots/s") != bytesIn(fs, "/cold/store") || !slices.Equal(readAll(t, e, spec), rows) {
			t.Error("the snapshot lacks files, or the rows have changed")
		}

		e.Tablespaces.Place(nil)
		settleMoves()
		if bytesIn(fs, "/cold/store") != 0 || fs.cold.Load() != 0 || !slices.Equal(readAll(t, e, spec), rows) {
			t.Errorf("%d bytes and %d open files are left, or the rows have changed", bytesIn(fs, "/cold/store"), fs.cold.Load())
		}
		if err := tablespace.Attach(fs, "/data", nil); err == nil || !strings.Contains(err.Error(), "/cold/snapshots/s still has") {
			t.Errorf("removing a tablespace that has a snapshot's files: %v", err)
		}
		check(t, e.Tablespaces.placement.fs.RemoveAll("/data/snapshots/s"))
		if bytesIn(fs, "/cold/snapshots/s") != 0 {
			t.Error("the snapshot's files are left")
		}
	})
}

func TestOldWindowsMove(t *testing.T) {
	for _, desc := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			fs, d := disk.Crashable(), gauges()
			d.Desc = desc
			// Not openPlaced: it declares this table's id dropped, and the engine would delete the table in the background.
			check(t, errors.Join(disk.MakeDir(fs, "/cold"), tablespace.Attach(fs, "/data", coldDisk)))
			e := must(Open(Options{FS: tablespace.Over(fs, "/data", coldDisk), Dir: "/data/store", CacheBytes: 8 << 20}))
			defer func() { check(t, e.Close()) }()
			check(t, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
			check(t, e.SetTables(map[row.StorageID]TableKind{seriesTable: OnDisk}, 10))
			for time := int64(0); time < 4*d.Window; time += 100 {
				apply(t, e, insert(seriesTable, "k", string(d.AppendTime(nil, time)), 9, "12345678"))
			}
			check(t, e.CompactTable(t.Context(), seriesTable))
			var before atomic.Int64
			e.Tablespaces.Place(map[row.StorageID]Placement{seriesTable: {Tablespace: "cold", Before: before.Load}})
			for _, old := range []int64{1, 3, 2} {
				before.Store(old*d.Window + 1)
				settleMoves()
				files := must(e.files())
				for window := range int64(4) {
					at, found := seriesstore.WindowAt(&d, window*d.Window), false
					for i := range files {
						f := &files[i]
						if keys.TableOf(f.Smallest.UserKey) != seriesTable ||
							at < seriesstore.AreaOf(f.Smallest.UserKey) || at > seriesstore.AreaOf(f.Largest.UserKey) {
							continue
						}
						path := e.suspects.realPath(e.pathOf(f))
						if found = true; strings.HasPrefix(path, "/cold") != (window < old) {
							t.Errorf("desc %t, %d old windows: window %d is in %s", desc, old, window, path)
						}
					}
					if !found {
						t.Errorf("window %d has no file", window)
					}
				}
				if n := countPoints(t, e); n != 400 {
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
		defer func() { check(t, e.Close()) }()
		withTwoTables(t, e, 100)
		e.Tablespaces.Place(toCold)
		settleMoves()
		if err := applyErr(e, insert(testTable, "k", "c", 1, "v")); !errors.Is(err, storeapi.ErrDiskFull) || !strings.Contains(err.Error(), "/cold") {
			t.Errorf("a write to the full tablespace: %v", err)
		}
		apply(t, e, insert(otherTable, "k", "c", 1, "v"))
		if u := e.Tablespaces.Usage()[1]; !u.Full || u.Waiting == 0 || u.Bytes != 0 {
			t.Errorf("full: %+v", u)
		}

		// The disk claims to have room, but takes nothing.
		quota.Store(true)
		fs.cold.Store(10 << 30)
		settleMoves()
		apply(t, e, insert(testTable, "k", "c", 1, "v"))
		check(t, e.CompactTable(t.Context(), testTable))
		settleMoves()
		if u := e.Tablespaces.Usage()[1]; u.Error == "" || u.Waiting == 0 || bytesIn(fs, "/cold/store") != 0 {
			t.Errorf("over the quota: %+v", u)
		}

		quota.Store(false)
		settleMoves()
		wantPlaced(t, e, testTable, "/cold")
		if u := e.Tablespaces.Usage()[1]; u.Error != "" || u.Waiting != 0 {
			t.Errorf("with room: %+v", u)
		}

		// Files don't come back to a data directory that they would fill.
		fs.data.Store(defaultDiskFloor * 3 / 2)
		e.Tablespaces.Place(nil)
		settleMoves()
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
					crashes = append(crashes, must(disk.Cut{Keep: keep, Seed: uint64(len(crashes))}.Clone(mem)))
				}
			}
			return nil
		}))
		withTwoTables(t, e, 20)
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything}
		rows := readAll(t, e, spec)
		watching.Store(true)
		for _, placed := range []map[row.StorageID]Placement{toCold, nil, toCold} {
			e.Tablespaces.Place(placed)
			settleMoves()
		}
		watching.Store(false)
		check(t, e.Close())
		if len(crashes) < 60 {
			t.Fatalf("only %d crashes", len(crashes))
		}
		for i, fs := range crashes {
			e := openPlaced(t, fs)
			e.Tablespaces.Place(toCold)
			settleMoves()
			u := e.Tablespaces.Usage()
			if !slices.Equal(readAll(t, e, spec), rows) || u[1].Bytes == 0 ||
				u[0].Bytes != uint64(bytesIn(fs, "/data/store")) || u[1].Bytes != uint64(bytesIn(fs, "/cold/store")) {
				t.Errorf("crash %d: rows have changed, or files are left over: %+v", i, u)
			}
			check(t, e.Close())
		}
	})
}

func TestTablespaceThatLacksFilesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openPlaced(t, fs)
		withTwoTables(t, e, 20)
		e.Tablespaces.Place(toCold)
		settleMoves()
		check(t, e.Close())
		name := must(fs.List("/cold/store"))[0]
		check(t, fs.Rename("/cold/store/"+name, "/cold/away"))
		o := Options{FS: tablespace.Over(fs, "/data", coldDisk), Dir: "/data/store"}
		if _, err := Open(o); err == nil || !strings.Contains(err.Error(), strings.TrimSuffix(name, ".sst")) {
			t.Fatalf("without %s: %v", name, err)
		}

		// A scrub leaves an empty file in its place, which must not replace the file when it comes back.
		check(t, must(OpenToScrub(o)).Close())
		check(t, fs.Rename("/cold/away", "/cold/store/"+name))
		e = openPlaced(t, fs)
		if rows := readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything}); len(values(rows)) != 20 {
			t.Errorf("%d rows are left", len(rows))
		}
		check(t, e.Close())
	})
}

func TestTablespaceThatVanishesIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openPlaced(t, fs)
		defer func() { check(t, e.Close()) }()
		withTwoTables(t, e, 20)
		e.Tablespaces.Place(toCold)
		settleMoves()
		check(t, fs.Rename("/cold", "/away"))
		if u := e.Tablespaces.Usage()[1]; !strings.Contains(u.Error, "mount its disk") {
			t.Errorf("without its disk: %+v", u)
		}
		check(t, fs.Rename("/away", "/cold"))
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
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything}
		for i := range rounds {
			apply(t, e, insert(testTable, fmt.Sprint(i), "c", 1, "v"))
			check(t, e.Flush(t.Context()))
			var work sync.WaitGroup
			work.Go(func() { e.Tablespaces.Place([]map[row.StorageID]Placement{toCold, nil}[i%2]) })
			time.Sleep(time.Duration(i%5) * 7 * time.Microsecond) // into the copy of a file, or between two
			work.Go(func() { check(t, e.Checkpoint(fmt.Sprint("/data/snapshots/", i), []row.StorageID{testTable})) })
			if i%3 == 0 {
				work.Go(func() { check(t, e.CompactTable(t.Context(), testTable)) })
			}
			if rows := values(readAll(t, e, spec)); len(rows) != i+1 {
				t.Errorf("round %d: %d rows", i, len(rows))
			}
			work.Wait()
		}
		settleMoves()
		if u := e.Tablespaces.Usage(); bytesIn(fs, "/cold/store") != 0 || u[0].Bytes != uint64(bytesIn(fs, "/data/store")) || u[0].Error != "" {
			t.Errorf("files are left over: %+v", u)
		}
		check(t, e.Close())
		for i := range rounds {
			dir := fmt.Sprint("/data/snapshots/", i)
			check(t, disk.MakeDir(fs, fmt.Sprint("/cold/snapshots/", i)))
			snapshot := openTest(t, tablespace.Over(fs, "/data", coldDisk), func(o *Options) { o.Dir, o.Still = dir, true })
			if rows := values(readAll(t, snapshot, spec)); len(rows) != i+1 {
				t.Errorf("snapshot %d has %d rows", i, len(rows))
			}
			check(t, snapshot.Close())
		}
	})
}
