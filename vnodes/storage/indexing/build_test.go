package indexing_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// auditIndex fails the test where a cell has no entry, or a query by the index gives other rows than a scan.
func auditIndex(t *testing.T, where string, e *storage.Engine) {
	t.Helper()
	missing, err := missingEntries(e)
	if Check(t, err); len(missing) > 0 {
		t.Errorf("%s: %d cells without an entry: %q", where, len(missing), missing[:min(5, len(missing))])
	}
	snapshot := e.NewSnapshot()
	defer func() { Check(t, snapshot.Close()) }()
	for value := range 5 {
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow, Match: &storeapi.Match{Index: PlainIndex.ID, Value: []byte(strconv.Itoa(value))}}
		got, err := FindAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return e.Read(context.Background(), spec, nil) }, spec)
		Check(t, err)
		want, err := FindAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return snapshot.Read(context.Background(), spec, nil) }, spec)
		Check(t, err)
		if !slices.Equal(got, want) {
			t.Errorf("%s: value %d: %d rows by the index, %d by a scan", where, value, len(got), len(want))
		}
	}
}

// TestBuildUnderWriters builds an index while rows are written, and crashes inside changes of the disk: each crash goes on with the build, and in the end each cell has its entry.
func TestBuildUnderWriters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const writers, rows, crashes = 4, 4000, 8
	rng := rand.New(rand.NewPCG(*Seed, 5))
	mem := disk.Crashable()
	var left atomic.Int64
	var mu sync.Mutex
	var clones []*disk.MemFS
	crash := func() {
		mu.Lock()
		defer mu.Unlock()
		clones = append(clones, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng}))
		if len(clones) < crashes {
			left.Store(1 + rng.Int64N(40))
		}
	}
	e := OpenTest(t, disk.Watch(mem, func(disk.Op) error {
		if left.Add(-1) == 0 {
			crash()
		}
		return nil
	}))
	var ms []row.Mutation
	for i := range rows {
		ms = append(ms, Insert(TestTable, fmt.Sprint("k", i%50), strconv.Itoa(i), 1, strconv.Itoa(i%5)))
	}
	Apply(t, e, ms...)
	var pages atomic.Int32
	var builders sync.Mutex // setIndexes and the engine both build: neither may finish while the other crashes
	disable, err := fault.Enable("storage/build-page", func() error {
		builders.Lock()
		defer builders.Unlock()
		if pages.Add(1) != 4 {
			return nil
		}
		defer crash() // and from then on inside changes of the disk
		return e.Sync()
	})
	Check(t, err)
	defer disable()
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for w := range writers {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(*Seed, uint64(w)))
			for n := int64(2); ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				i := rng.IntN(rows)
				Check(t, ApplyErr(e, Insert(TestTable, fmt.Sprint("k", i%50), strconv.Itoa(i), n, strconv.Itoa(rng.IntN(5)))))
			}
		})
	}
	Check(t, SetIndexes(e, PlainIndex))
	close(stop)
	wg.Wait()
	auditIndex(t, "built under writers", e)
	left.Store(0)
	Check(t, e.Close())
	disable()
	halfway := 0
	for i, fs := range clones {
		e := OpenTest(t, fs)
		if ready, after := builtSoFar(t, e); !ready && after != nil {
			halfway++
		}
		Check(t, SetIndexes(e, PlainIndex))
		auditIndex(t, fmt.Sprint("crash ", i), e)
		Check(t, e.Close())
	}
	if halfway == 0 {
		t.Errorf("none of %d crashes came in the middle of the build", len(clones))
	}
}

// builtSoFar is what the store says of the index.
func builtSoFar(t *testing.T, e *storage.Engine) (ready bool, after *row.Position) {
	Check(t, e.ScanSpace(keys.SpaceEngine, core.IndexName(PlainIndex.ID), "", func(_ string, value []byte) bool {
		var err error
		ready, after, err = indexing.ParseIndexEntry(slices.Clone(value))
		Check(t, err)
		return false
	}))
	return ready, after
}

// TestAWriteEncodedBeforeAnIndex: between its admission and its commit an index comes, and is built.
func TestAWriteEncodedBeforeAnIndex(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	disable, err := fault.Enable("storage/before-commit", func() error { return SetIndexes(e, PlainIndex) })
	Check(t, err)
	defer disable()
	Apply(t, e, Insert(TestTable, "k", "a", 1, "3"))
	auditIndex(t, "written meanwhile", e)
}

// TestAnIndexIsDropped while it is built, and while it is read: nothing of it stays, and no row is missing.
func TestAnIndexIsDropped(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	for i := range 50 {
		Apply(t, e, Insert(TestTable, "k", strconv.Itoa(i), 1, "3"))
	}
	// The engine's own builder reaches the fault too, perhaps late. It must not drop the second index.
	drop := sync.OnceValue(func() error { return errors.Join(setTablesOnly(e), e.Dropper.DropAbsent()) })
	var reached atomic.Bool
	disable, err := fault.Enable("storage/build-page", func() error {
		reached.Store(true)
		return drop()
	})
	Check(t, err)
	Check(t, SetIndexes(e, PlainIndex))
	disable()
	if !reached.Load() {
		t.Fatal("the index was not dropped during its build")
	}
	Check(t, drop())
	if n := Stored(t, e, PlainIndex.ID); n != 0 {
		t.Errorf("%d entries are left of an index that was dropped while it was built", n)
	}
	again := PlainIndex
	again.ID = e.Tables.Load().Highest + 1 // a lower ID would count as dropped until now
	Check(t, SetIndexes(e, again))
	if n := Stored(t, e, again.ID); n != 50 {
		t.Fatalf("%d entries, want 50", n)
	}
	x := e.Tables.Load().Indexes[again.ID]
	Check(t, setTablesOnly(e))
	Check(t, e.Dropper.DropAbsent())
	if n := Stored(t, e, again.ID); n != 0 || !x.Gone.Load() {
		t.Errorf("%d entries are left, gone: %v", n, x.Gone.Load())
	}
	spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow, Match: &storeapi.Match{Index: again.ID, Value: []byte("4")}}
	if rows := ReadAll(t, e, spec); len(rows) != 51 {
		t.Errorf("without its index a read gives %d rows, want all 50 and their header", len(rows))
	}
}

func setTablesOnly(e *storage.Engine) error {
	return e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, MemoryTable: core.InMemory}, e.Tables.Load().Highest)
}

// TestAnIndexShowsOnlyWhatIsDurable: a read by an index waits where a row that it led to is in doubt, and only there.
func TestAnIndexShowsOnlyWhatIsDurable(t *testing.T) {
	e, _ := HeldSync(t)
	Check(t, SetIndexes(e, PlainIndex))
	spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: PlainIndex.ID, Value: []byte("none")}}
	if _, err := e.Read(Brief(t), &spec, nil); err != nil {
		t.Errorf("nothing was found, and what isn't known to be durable is elsewhere: %v", err)
	}
	spec.Match.Value = []byte("v")
	if page, err := e.Read(Brief(t), &spec, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read before the sync gave %d bytes, %v", len(page), err)
	}
}

// TestABuiltIndexWaitsForNoOther: after a restart one index is there at once, while the build of another can't go on.
func TestABuiltIndexWaitsForNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := OpenTest(t, fs)
		Apply(t, e, Insert(TestTable, "k", "a", 1, "3"))
		Check(t, SetIndexes(e, PlainIndex))
		Check(t, e.Close())
		disable, err := fault.Enable("storage/build-page", func() error { return errors.New("not now") })
		Check(t, err)
		defer disable()
		e = OpenTest(t, fs)
		set := []storeapi.Index{PlainIndex}
		for i := range row.StorageID(8) {
			other := PlainIndex
			other.ID += 1 + i
			set = append(set, other)
		}
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, 40, set...))
		synctest.Wait()
		if e.Indexes.Building() != 8 || !e.Tables.Load().Indexes[PlainIndex.ID].Ready.Load() {
			t.Errorf("%d of 9 indexes are being built, want all but the first", e.Indexes.Building())
		}
		disable()
		time.Sleep(time.Minute)
		if n := e.Indexes.Building(); n != 0 {
			t.Errorf("%d indexes are still being built", n)
		}
		Check(t, e.Close())
	})
}

func TestABuildSaysHowFarItIs(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	for i := range core.BuildRows + 1 {
		m := Insert(TestTable, "k", fmt.Sprint(i), 1, "v")
		m.Token = 0 // the middle of the ring
		Apply(t, e, m)
	}
	shares := make(chan float64, 2)
	disable, err := fault.Enable("storage/build-page", func() error {
		shares <- e.Indexes.BuiltShare(PlainIndex.ID)
		return nil
	})
	Check(t, err)
	defer disable()
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, PlainIndex.ID, PlainIndex))
	if first, second := <-shares, <-shares; first != 0 || second != 0.5 {
		t.Errorf("%v, then %v; want 0, then 0.5", first, second)
	}
}
