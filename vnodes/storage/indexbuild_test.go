package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var plainIndex = storeapi.Index{ID: 20, Table: testTable, Column: 1, Term: func(dst, value []byte) []byte { return append(dst, value...) }}

// auditIndex fails the test where a cell has no entry, or a query by the index gives other rows than a scan.
func auditIndex(t *testing.T, where string, e *Engine) {
	t.Helper()
	missing, err := missingEntries(e)
	if check(t, err); len(missing) > 0 {
		t.Errorf("%s: %d cells without an entry: %q", where, len(missing), missing[:min(5, len(missing))])
	}
	snapshot := e.NewSnapshot()
	defer func() { check(t, snapshot.Close()) }()
	for value := range 5 {
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow, Match: &storeapi.Match{Index: plainIndex.ID, Value: []byte(strconv.Itoa(value))}}
		got, err := findAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return e.Read(context.Background(), spec, nil) }, spec)
		check(t, err)
		want, err := findAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return snapshot.Read(context.Background(), spec, nil) }, spec)
		check(t, err)
		if !slices.Equal(got, want) {
			t.Errorf("%s: value %d: %d rows by the index, %d by a scan", where, value, len(got), len(want))
		}
	}
}

// TestBuildUnderWriters builds an index while rows are written, and crashes inside changes of the disk: each crash goes on with the build, and in the end each cell has its entry.
func TestBuildUnderWriters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const writers, rows, crashes = 4, 4000, 8
	rng := rand.New(rand.NewPCG(*seed, 5))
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
	e := openTest(t, disk.Watch(mem, func(disk.Op) error {
		if left.Add(-1) == 0 {
			crash()
		}
		return nil
	}))
	var ms []row.Mutation
	for i := range rows {
		ms = append(ms, insert(testTable, fmt.Sprint("k", i%50), strconv.Itoa(i), 1, strconv.Itoa(i%5)))
	}
	apply(t, e, ms...)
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
	check(t, err)
	defer disable()
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for w := range writers {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(*seed, uint64(w)))
			for n := int64(2); ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				i := rng.IntN(rows)
				check(t, applyErr(e, insert(testTable, fmt.Sprint("k", i%50), strconv.Itoa(i), n, strconv.Itoa(rng.IntN(5)))))
			}
		})
	}
	check(t, setIndexes(e, plainIndex))
	close(stop)
	wg.Wait()
	auditIndex(t, "built under writers", e)
	left.Store(0)
	check(t, e.Close())
	disable()
	halfway := 0
	for i, fs := range clones {
		e := openTest(t, fs)
		if ready, after := builtSoFar(t, e); !ready && after != nil {
			halfway++
		}
		check(t, setIndexes(e, plainIndex))
		auditIndex(t, fmt.Sprint("crash ", i), e)
		check(t, e.Close())
	}
	if halfway == 0 {
		t.Errorf("none of %d crashes came in the middle of the build", len(clones))
	}
}

// builtSoFar is what the store says of the index.
func builtSoFar(t *testing.T, e *Engine) (ready bool, after *row.Position) {
	check(t, e.scanSpace(keys.SpaceEngine, indexName(plainIndex.ID), "", func(_ string, value []byte) bool {
		var err error
		ready, after, err = parseIndexEntry(slices.Clone(value))
		check(t, err)
		return false
	}))
	return ready, after
}

// TestAWriteEncodedBeforeAnIndex: between its admission and its commit an index comes, and is built.
func TestAWriteEncodedBeforeAnIndex(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	disable, err := fault.Enable("storage/before-commit", func() error { return setIndexes(e, plainIndex) })
	check(t, err)
	defer disable()
	apply(t, e, insert(testTable, "k", "a", 1, "3"))
	auditIndex(t, "written meanwhile", e)
}

// TestAnIndexIsDropped while it is built, and while it is read: nothing of it stays, and no row is missing.
func TestAnIndexIsDropped(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	for i := range 50 {
		apply(t, e, insert(testTable, "k", strconv.Itoa(i), 1, "3"))
	}
	// The engine's own builder reaches the fault too, perhaps late. It must not drop the second index.
	drop := sync.OnceValue(func() error { return errors.Join(setTablesOnly(e), e.Dropper.dropAbsent()) })
	var reached atomic.Bool
	disable, err := fault.Enable("storage/build-page", func() error {
		reached.Store(true)
		return drop()
	})
	check(t, err)
	check(t, setIndexes(e, plainIndex))
	disable()
	if !reached.Load() {
		t.Fatal("the index was not dropped during its build")
	}
	check(t, drop())
	if n := stored(t, e, plainIndex.ID); n != 0 {
		t.Errorf("%d entries are left of an index that was dropped while it was built", n)
	}
	again := plainIndex
	again.ID = e.tables.Load().highest + 1 // a lower ID would count as dropped until now
	check(t, setIndexes(e, again))
	if n := stored(t, e, again.ID); n != 50 {
		t.Fatalf("%d entries, want 50", n)
	}
	x := e.tables.Load().indexes[again.ID]
	check(t, setTablesOnly(e))
	check(t, e.Dropper.dropAbsent())
	if n := stored(t, e, again.ID); n != 0 || !x.gone.Load() {
		t.Errorf("%d entries are left, gone: %v", n, x.gone.Load())
	}
	spec := storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow, Match: &storeapi.Match{Index: again.ID, Value: []byte("4")}}
	if rows := readAll(t, e, spec); len(rows) != 51 {
		t.Errorf("without its index a read gives %d rows, want all 50 and their header", len(rows))
	}
}

func setTablesOnly(e *Engine) error {
	return e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk, memoryTable: InMemory}, e.tables.Load().highest)
}

// TestAnIndexShowsOnlyWhatIsDurable: a read by an index waits where a row that it led to is in doubt, and only there.
func TestAnIndexShowsOnlyWhatIsDurable(t *testing.T) {
	e, _ := heldSync(t)
	check(t, setIndexes(e, plainIndex))
	spec := storeapi.ReadSpec{Storage: testTable, Range: everything, Match: &storeapi.Match{Index: plainIndex.ID, Value: []byte("none")}}
	if _, err := e.Read(brief(t), &spec, nil); err != nil {
		t.Errorf("nothing was found, and what isn't known to be durable is elsewhere: %v", err)
	}
	spec.Match.Value = []byte("v")
	if page, err := e.Read(brief(t), &spec, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read before the sync gave %d bytes, %v", len(page), err)
	}
}

// TestABuiltIndexWaitsForNoOther: after a restart one index is there at once, while the build of another can't go on.
func TestABuiltIndexWaitsForNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openTest(t, fs)
		apply(t, e, insert(testTable, "k", "a", 1, "3"))
		check(t, setIndexes(e, plainIndex))
		check(t, e.Close())
		disable, err := fault.Enable("storage/build-page", func() error { return errors.New("not now") })
		check(t, err)
		defer disable()
		e = openTest(t, fs)
		set := []storeapi.Index{plainIndex}
		for i := range row.StorageID(8) {
			other := plainIndex
			other.ID += 1 + i
			set = append(set, other)
		}
		check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk}, 40, set...))
		synctest.Wait()
		if e.Indexes.building() != 8 || !e.tables.Load().indexes[plainIndex.ID].ready.Load() {
			t.Errorf("%d of 9 indexes are being built, want all but the first", e.Indexes.building())
		}
		disable()
		time.Sleep(time.Minute)
		if n := e.Indexes.building(); n != 0 {
			t.Errorf("%d indexes are still being built", n)
		}
		check(t, e.Close())
	})
}

func TestABuildSaysHowFarItIs(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	for i := range buildRows + 1 {
		m := insert(testTable, "k", fmt.Sprint(i), 1, "v")
		m.Token = 0 // the middle of the ring
		apply(t, e, m)
	}
	shares := make(chan float64, 2)
	disable, err := fault.Enable("storage/build-page", func() error {
		shares <- e.Indexes.BuiltShare(plainIndex.ID)
		return nil
	})
	check(t, err)
	defer disable()
	check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk}, plainIndex.ID, plainIndex))
	if first, second := <-shares, <-shares; first != 0 || second != 0.5 {
		t.Errorf("%v, then %v; want 0, then 0.5", first, second)
	}
}
