package core_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestWriteReadReopen(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	for _, id := range []row.StorageID{TestTable, MemoryTable} {
		Apply(t, e, Insert(id, "k", "a", 1, "1"), Insert(id, "k", "b", 1, "2"), Insert(id, "other", "a", 1, "3"))
		Apply(t, e, Insert(id, "k", "b", 2, "two"))
		want := []string{"k/a=1", "k/b=two"}
		if got := Values(ReadAll(t, e, Partition(id, "k"))); !reflect.DeepEqual(got, want) {
			t.Errorf("table %d: got %q, want %q", id, got, want)
		}
	}
	Check(t, e.Close())
	if err := ApplyErr(e, Insert(TestTable, "k", "a", 1, "1")); !errors.Is(err, storeapi.ErrClosed) {
		t.Errorf("Apply after Close gave %v", err)
	}
	spec := Partition(TestTable, "k")
	if _, err := e.Read(context.Background(), &spec, nil); !errors.Is(err, storeapi.ErrClosed) {
		t.Errorf("Read after Close gave %v", err)
	}
	e = OpenTest(t, fs)
	defer func() { Check(t, e.Close()) }()
	if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) != 2 {
		t.Errorf("after reopening: %q", got)
	}
	if got := ReadAll(t, e, Partition(MemoryTable, "k")); len(got) != 0 {
		t.Errorf("a memory table kept %q over a restart", got)
	}
}

func TestLockAndFormat(t *testing.T) {
	dir := t.TempDir()
	e := OpenTest(t, nil, func(o *core.Options) { o.Dir = dir })
	if _, err := storage.Open(core.Options{Dir: dir}); !errors.Is(err, core.ErrLocked) || !strings.Contains(err.Error(), dir) {
		t.Errorf("a second Open gave %v", err)
	}
	Check(t, e.Close())
	Check(t, os.Remove(filepath.Join(dir, witness.FileName))) // or a damaged format file is written again
	path := filepath.Join(dir, storefile.FormatFile)
	for text, want := range map[string]error{"nodedb storage 6\n": storefile.ErrTooNew, "nodedb storage x": storeapi.ErrCorrupt, "": storeapi.ErrCorrupt, "storage": storeapi.ErrCorrupt} {
		Check(t, os.WriteFile(path, []byte(text), 0o644))
		if _, err := storage.Open(core.Options{Dir: dir}); !errors.Is(err, want) || !strings.Contains(err.Error(), path) {
			t.Errorf("format file %q: Open gave %v, want %v", text, err, want)
		}
	}
	Check(t, os.WriteFile(path, []byte("nodedb storage 1\n"), 0o644))
	e = OpenTest(t, nil, func(o *core.Options) { o.Dir = dir })
	Check(t, e.Close())
	if err := e.Close(); !errors.Is(err, storeapi.ErrClosed) {
		t.Errorf("a second Close gave %v", err)
	}
}

func TestTablesThatDontExist(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	for _, id := range []row.StorageID{0, 3, 11} {
		if err := ApplyErr(e, Insert(TestTable, "k", "a", 1, "v"), Insert(id, "k", "a", 1, "v")); !errors.Is(err, storeapi.ErrDropped) {
			t.Errorf("a write to storage id %d gave %v", id, err)
		}
		spec := Partition(id, "k")
		if _, err := e.Read(context.Background(), &spec, nil); !errors.Is(err, storeapi.ErrDropped) {
			t.Errorf("a read of storage id %d gave %v", id, err)
		}
	}
	if got := ReadAll(t, e, Partition(TestTable, "k")); len(got) != 0 {
		t.Errorf("a refused batch left %q", got)
	}
	if err := e.SetTables(map[row.StorageID]core.TableKind{0: core.OnDisk}, 10); err == nil {
		t.Error("SetTables took the system's storage id")
	}
	if err := e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.InMemory}, 10); err == nil {
		t.Error("SetTables took a table that changes its kind")
	}
}

func TestDroppedTablesLoseTheirData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := OpenTest(t, fs)
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{3: core.OnDisk, 4: core.OnDisk, TestTable: core.OnDisk}, 10))
		h := row.EmptyHeader
		h.Deletion = 1
		for _, id := range []row.StorageID{3, 4, TestTable} {
			Apply(t, e, Insert(id, "k", "a", 5, "v"), HeaderMutation(id, "k", h))
		}
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{4: core.OnDisk}, 10))
		synctest.Wait()
		if a, b, c := Stored(t, e, 3), Stored(t, e, 4), Stored(t, e, TestTable); a != 0 || b != 2 || c != 0 {
			t.Errorf("stored keys of the tables: %d %d %d, want 0 2 0", a, b, c)
		}
		if v, err := e.DB.NewSnapshot(), error(nil); err == nil {
			_, _, err = v.Get(keys.AppendSystem(nil, keys.SpaceEngine, core.HeadersName(3)))
			if !errors.Is(err, pebble.ErrNotFound) {
				t.Errorf("the header entry of a dropped table: %v", err)
			}
			Check(t, v.Close())
		}
		if err := ApplyErr(e, Insert(3, "k", "a", 5, "v")); !errors.Is(err, storeapi.ErrDropped) {
			t.Errorf("a write to a dropped table gave %v", err)
		}
		Check(t, e.Close())

		e, err := storage.Open(core.Options{FS: fs, Dir: "data"}) // dropped while it was down, ids above highest kept
		Check(t, err)
		Check(t, e.SetTables(nil, 3))
		synctest.Wait()
		if n := Stored(t, e, 4); n != 2 {
			t.Errorf("storage id 4 is above the highest known, yet %d keys are left", n)
		}
		Check(t, e.SetTables(nil, 4))
		synctest.Wait()
		if n := Stored(t, e, 4); n != 0 {
			t.Errorf("%d keys are left", n)
		}
		Check(t, e.Close())
	})
}

func TestADroppedTableWithoutRowsLosesItsEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Memory())
		defer func() { Check(t, e.Close()) }()
		const kept, unknown = 1, 11
		entries := []func(row.StorageID) []byte{
			func(id row.StorageID) []byte {
				return keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id, "promise"))
			},
			func(id row.StorageID) []byte { return keys.AppendSystem(nil, keys.SpaceEngine, core.HeadersName(id)) },
			func(id row.StorageID) []byte {
				return keys.AppendSystem(nil, keys.SpaceEngine, core.RowSizeName(id)+"\x14")
			},
			core.ZonesKey,
		}
		for i, keyOf := range entries {
			dropped := row.StorageID(2 + i)
			Check(t, e.SetTables(map[row.StorageID]core.TableKind{kept: core.OnDisk, dropped: core.OnDisk}, dropped))
			for _, id := range []row.StorageID{kept, dropped, unknown} {
				Check(t, e.DB.Set(keyOf(id), nil, nil))
			}
			Check(t, e.SetTables(map[row.StorageID]core.TableKind{kept: core.OnDisk}, dropped))
			synctest.Wait()
			for _, id := range []row.StorageID{kept, dropped, unknown} {
				_, closer, err := e.DB.Get(keyOf(id))
				if err == nil {
					Check(t, closer.Close())
				}
				if errors.Is(err, pebble.ErrNotFound) != (id == dropped) {
					t.Errorf("after table %d was dropped, reading %q gives %v", dropped, keyOf(id), err)
				}
			}
		}
	})
}

// TestDropWaitsForWriters drops and writes at once: nothing may be left of a table whose last write was admitted
// before.
func TestDropWaitsForWriters(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	for round := range 30 {
		id := row.StorageID(round + 20)
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{id: core.OnDisk}, id))
		var wg sync.WaitGroup
		for w := range 2 {
			wg.Go(func() {
				for i := range 100 {
					err := ApplyErr(e, Insert(id, "k", fmt.Sprint("c", w, i), 1, "v"))
					if errors.Is(err, storeapi.ErrDropped) {
						return
					}
					Check(t, err)
				}
			})
		}
		Check(t, e.SetTables(nil, id))
		wg.Wait()
		Check(t, e.Dropper.DropAbsent()) // what the background does; writers that come later are refused
		if n := Stored(t, e, id); n != 0 {
			t.Fatalf("round %d: %d keys are left", round, n)
		}
	}
}

func TestTooLarge(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	if err := ApplyErr(e, Insert(TestTable, strings.Repeat("k", row.MaxKeyBytes+1), "a", 1, "v")); !errors.Is(err, storeapi.ErrTooLarge) {
		t.Errorf("a key over the limit gave %v", err)
	}
	if err := ApplyErr(e, Insert(TestTable, "k", "a", 1, strings.Repeat("v", row.MaxMutationBytes))); !errors.Is(err, storeapi.ErrTooLarge) {
		t.Errorf("a mutation over the limit gave %v", err)
	}
	m := Insert(TestTable, "k", "a", 1, strings.Repeat("v", row.MaxMutationBytes/2))
	batch := make([]row.Mutation, core.MaxApplyBytes/m.Size()+1)
	for i := range batch {
		batch[i] = m
	}
	if err := ApplyErr(e, batch...); !errors.Is(err, storeapi.ErrTooLarge) {
		t.Errorf("a batch over the limit gave %v", err)
	}
	if err := e.PutSystem(storeapi.Pair{Key: "k", Value: make([]byte, core.MaxSystemBytes)}); !errors.Is(err, storeapi.ErrTooLarge) {
		t.Errorf("a system entry over the limit gave %v", err)
	}
	if got := ReadAll(t, e, Partition(TestTable, "k")); len(got) != 0 {
		t.Errorf("refused writes left %d rows", len(got))
	}
	if err := e.PutSystem(storeapi.Pair{Key: "k", Value: make([]byte, limits.Schema+limits.Schema/8)}); err != nil { // larger than half a memtable
		t.Errorf("the snapshot of a schema beyond its limit gave %v", err)
	}
	if got, err := e.GetSystem("k"); err != nil || len(got) != limits.Schema+limits.Schema/8 {
		t.Errorf("%d bytes of it are there, %v", len(got), err)
	}
	Apply(t, e, m)
}

func TestSystemEntries(t *testing.T) {
	fs := disk.Crashable()
	for _, mode := range []core.SyncMode{core.SyncBatch, core.SyncPeriodic} {
		e := OpenTest(t, fs, func(o *core.Options) { o.Sync = mode })
		Check(t, e.PutSystem(storeapi.Pair{Key: "log/1", Value: []byte("one")}, storeapi.Pair{Key: "log/2", Value: []byte("two")}, storeapi.Pair{Key: "log", Value: []byte{}}, storeapi.Pair{Key: "other", Value: []byte("x")}))
		Check(t, e.PutSystem(storeapi.Pair{Key: "log/1", Value: nil}, storeapi.Pair{Key: "log/3", Value: []byte("three")}))
		clone := fs.CrashClone(vfs.CrashCloneCfg{})
		Check(t, e.Close())
		e = OpenTest(t, clone)
		var got []string
		Check(t, e.ScanSystem("log", func(key string, value []byte) bool {
			got = append(got, key+"="+string(value))
			return key != "log/3"
		}))
		if want := []string{"log=", "log/2=two", "log/3=three"}; !reflect.DeepEqual(got, want) {
			t.Errorf("mode %d: scan gave %q, want %q", mode, got, want)
		}
		for key, want := range map[string][]byte{"log/1": nil, "log/2": []byte("two"), "log": {}, "lo": nil} {
			if got, err := e.GetSystem(key); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("GetSystem(%q) gave %q, %v", key, got, err)
			}
		}
		Check(t, e.Close())
	}
}

func TestSnapshotsStandStill(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	Apply(t, e, Insert(TestTable, "k", "a", 1, "old"))
	s := e.NewSnapshot()
	Apply(t, e, Insert(TestTable, "k", "a", 2, "new"), Insert(TestTable, "k", "b", 2, "new"))
	Check(t, e.DeleteRange(TestTable, Everything))
	Check(t, e.DB.Flush())
	spec := Partition(TestTable, "k")
	page, err := s.Read(context.Background(), &spec, nil)
	Check(t, err)
	if rows, _ := ParsePage(t, page); !reflect.DeepEqual(Values(rows), []string{"k/a=old"}) {
		t.Errorf("the snapshot reads %q", Values(rows))
	}
	Check(t, s.Close())
	Check(t, s.Close())
	open := e.NewSnapshot()
	Check(t, e.Close())
	if _, err := open.Read(context.Background(), &spec, nil); !errors.Is(err, storeapi.ErrClosed) {
		t.Errorf("a snapshot's read after Close gave %v", err)
	}
	Check(t, open.Close())
	if _, err := e.NewSnapshot().Read(context.Background(), &spec, nil); !errors.Is(err, storeapi.ErrClosed) {
		t.Errorf("a snapshot of a closed engine reads: %v", err)
	}
}

func TestReadLooksAtItsContext(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	var ms []row.Mutation
	for i := range 512 {
		ms = append(ms, Insert(TestTable, "k", fmt.Sprintf("c%04d", i), 1, "v"))
	}
	Apply(t, e, ms...)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	spec := Partition(TestTable, "k")
	if _, err := e.Read(ctx, &spec, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled read gave %v", err)
	}
	spec.Key, spec.Range = nil, vnodes.Range{Start: 5, End: -5}
	if _, err := e.Read(context.Background(), &spec, nil); err == nil {
		t.Error("a range that wraps was read")
	}
}

// TestDistinctGoesOnBehindAStaticRow: a partition of nothing but a static row ended the scan once.
func TestDistinctGoesOnBehindAStaticRow(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	var b row.Builder
	b.Add(row.Cell{Column: 5, Timestamp: 1, Value: []byte("s")})
	h := row.EmptyHeader
	h.Static = b.Append(nil)
	for _, key := range []string{"a", "b", "c"} {
		Apply(t, e, HeaderMutation(TestTable, key, h))
	}
	got := ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow, NoRows: true})
	if len(got) != 3 {
		t.Errorf("got %d partitions, want 3", len(got))
	}
}

// TestCloseWaitsForWrites closes while writes wait for their sync: each is done before Close returns, and well.
func TestCloseWaitsForWrites(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	var done atomic.Int32
	for i := range 500 {
		e.Apply([]row.Mutation{Insert(TestTable, "k", fmt.Sprint("c", i), 1, "v")}, func(err error) {
			if err != nil {
				t.Error(err)
			}
			done.Add(1)
		})
	}
	Check(t, e.Close())
	if n := done.Load(); n != 500 {
		t.Errorf("Close returned with %d of 500 writes done", n)
	}
}

func TestSizes(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	value := strings.Repeat("0123456789", 100)
	for i := range 300 {
		key := fmt.Sprint("k", i)
		Apply(t, e, Insert(TestTable, key, "a", 1, fmt.Sprint(i, value)), Insert(MemoryTable, key, "a", 1, value))
	}
	Check(t, e.DB.Flush())
	for _, id := range []row.StorageID{TestTable, MemoryTable} {
		all, err := e.Size(id, Everything)
		Check(t, err)
		half, err := e.Size(id, vnodes.Range{Start: 0, End: vnodes.MinToken})
		Check(t, err)
		if all == 0 || half == 0 || half >= all {
			t.Errorf("table %d: all %d, half %d", id, all, half)
		}
	}
}

// TestReadAllocatesNothingARow compares the allocations of a small and a large page.
func TestReadAllocatesNothingARow(t *testing.T) {
	if checkedBuild {
		t.Skip("sync.Pool drops at random under the race detector, and Pebble allocates to check its invariants")
	}
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	var ms []row.Mutation
	for i := range 2000 {
		ms = append(ms, Insert(TestTable, fmt.Sprint("k", i%100), fmt.Sprintf("c%04d", i), 1, "v"))
	}
	Apply(t, e, ms...)
	Check(t, e.DB.Flush())
	buf := make([]byte, 0, 1<<20)
	allocs := func(limit int) float64 {
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow, RowLimit: limit}
		return testing.AllocsPerRun(20, func() {
			if _, err := e.Read(context.Background(), &spec, buf); err != nil {
				t.Fatal(err)
			}
		})
	}
	few, many := allocs(10), allocs(2000)
	if many > few+20 {
		t.Errorf("10 rows cost %.0f allocations, 2000 rows %.0f", few, many)
	}
}

// TestFewMemtablesAtTheStart: reads look into few memtables also before the first large one is full.
func TestFewMemtablesAtTheStart(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	value := strings.Repeat("v", 64<<10)
	for i := range 448 { // 28 MiB
		Apply(t, e, Insert(TestTable, fmt.Sprint("key ", i), "", 1, value))
		if i%7 == 0 {
			awaitFewMemtables(t, e)
		}
	}
	if files := e.DB.Metrics().Total().TablesCount; files == 0 {
		t.Error("nothing was flushed")
	}
}

// awaitFewMemtables lets the flush have its turn: on a busy machine the writer runs ahead of it.
func awaitFewMemtables(t *testing.T, e *storage.Engine) {
	t.Helper()
	for end := time.Now().Add(time.Minute); e.DB.Metrics().MemTable.Count > core.RampMemTables+1; runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("%d memtables", e.DB.Metrics().MemTable.Count)
		}
	}
}
