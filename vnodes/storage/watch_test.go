package storage

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// onFirstHit runs do when a fault point is hit for the first time.
func onFirstHit(t *testing.T, name string, do func() error) {
	var hit atomic.Bool
	t.Cleanup(must(fault.Enable(name, func() error {
		if !hit.Swap(true) {
			if err := do(); err != nil {
				t.Error(err)
			}
		}
		return nil
	})))
}

func wantMergeOf(t *testing.T, e *Engine, ms ...row.Mutation) {
	t.Helper()
	model := twin{}
	for _, m := range ms {
		model.apply(m)
	}
	wantTwin(t, e, model)
}

// Each write has a column of its own, so any that a Set erases is missed. Writes and collapses pause at random between
// their checks and their commits.
func TestRacingSetsAndCollapsesLoseNothing(t *testing.T) {
	for seed := range testscale.Count[uint64](4, 8, 400) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { raceSetsAndCollapses(t, seed) })
	}
}

func raceSetsAndCollapses(t *testing.T, seed uint64) {
	const writers, rounds = 4, 60
	fs, open := disk.Crashable(), openWithRowBlobs
	if seed%2 == 1 {
		open = func(t *testing.T, fs disk.FS) *Engine { return openBlobs(t, fs) }
	}
	e, r := open(t, fs), rand.New(rand.NewPCG(seed, 0))
	pauses, hits := r.Perm(64), new(atomic.Int32)
	for _, name := range []string{beforeVisible.Name(), collapseRead.Name()} {
		t.Cleanup(must(fault.Enable(name, func() error {
			for range pauses[int(hits.Add(1))%len(pauses)] {
				runtime.Gosched()
			}
			return nil
		})))
	}
	var all []row.Mutation
	for round := range rounds {
		var running sync.WaitGroup
		for writer := range writers {
			var ms []row.Mutation
			for _, key := range []int{-1, 6*round + r.IntN(8), 6*round + r.IntN(8), 6*round + r.IntN(8)} {
				ms = append(ms, largeCell(uint32Key(key), row.ColumnID(1+len(all)+len(ms)), r.IntN(3*eagerTestBytes)))
			}
			all = append(all, ms...)
			if writer == writers-1 && r.IntN(30) == 0 {
				ingestMutations(t, e, ms...)
				continue
			}
			running.Go(func() {
				if err := applyErr(e, ms...); err != nil {
					t.Error(err)
				}
			})
		}
		if r.IntN(20) == 0 {
			check(t, e.Flush(t.Context()))
		}
		running.Wait()
	}
	crashed := open(t, must(disk.Cut{}.Clone(fs)))
	for _, e := range []*Engine{e, crashed} {
		defer func() { check(t, e.Close()) }()
		wantMergeOf(t, e, all...)
	}
}

// While a write is about to become visible, writes of other keys pass, and a write of its key is not erased.
func TestANewRowHoldsUpOnlyItsOwnKey(t *testing.T) {
	for _, sizes := range [][2]int{{100, 1}, {1, 100}, {100, 100}} {
		synctest.Test(t, func(t *testing.T) {
			e := openWithRowBlobs(t, disk.Memory())
			defer func() { check(t, e.Close()) }()
			ms := []row.Mutation{largeCell("loads the filters", 1, 100), largeCell("k", 1, sizes[0]), largeCell("k", 2, sizes[1])}
			for i := range 4 * stripeCount {
				ms = append(ms, largeCell(uint32Key(i), 1, 1))
			}
			apply(t, e, ms[0])
			awaitCollapses()
			rival := make(chan error, 1)
			onFirstHit(t, beforeVisible.Name(), func() error {
				go e.Apply(ms[2:3], func(err error) { rival <- err })
				synctest.Wait()
				return applyErr(e, ms[3:]...)
			})
			apply(t, e, ms[1])
			check(t, <-rival)
			wantMergeOf(t, e, ms...)
		})
	}
}

func TestCollapseKeepsABatchOfOverHalfAMemTable(t *testing.T) {
	e := openTest(t, disk.Memory(), func(o *Options) { o.shrink = 256 })
	defer func() { check(t, e.Close()) }()
	ms := []row.Mutation{largeCell("k", 1, 1), largeCell("k", 2, 1), insert(testTable, "other", "", 1, strings.Repeat("v", int(e.memTable)))}
	apply(t, e, ms[0])
	onFirstHit(t, collapseRead.Name(), func() error { return applyErr(e, ms[1:]...) })
	check(t, e.lookAtKey(&hotKey{step: collapseLarge, key: append(keys.AppendPrefix(nil, testTable, ms[0].Token, ms[0].Key), keys.MarkerRow)}))
	if n := row.View(readAll(t, e, partition(testTable, "k"))[1].row).Len(); n != 2 {
		t.Errorf("the row has %d cells, want 2", n)
	}
}

func TestSweepKeepsWhatArrivesAfterItsRead(t *testing.T) {
	for _, ingested := range []bool{false, true} {
		t.Run(fmt.Sprint(ingested), func(t *testing.T) {
			e, m := deletedPartition(t, 3), insert(testTable, "k", "1", 3, "new")
			onFirstHit(t, sweepRead.Name(), func() error {
				if !ingested {
					return applyErr(e, m)
				}
				ingestMutations(t, e, m)
				return nil
			})
			must(e.Sweep(t.Context(), testTable, row.Purge{Horizon: 2}, 2, row.Never, unpaced))
			if got := values(readAll(t, e, partition(testTable, "k"))); !slices.Equal(got, []string{"k/1=new"}) {
				t.Errorf("got %q", got)
			}
		})
	}
}

// oneSlowRead is a disk on which the first read of an SSTable after armed is set takes a second.
type oneSlowRead struct {
	disk.FS
	armed atomic.Bool
}

type oneSlowReadFile struct {
	vfs.File
	fs *oneSlowRead
}

func (fs *oneSlowRead) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return oneSlowReadFile{f, fs}, nil
}

func (f oneSlowReadFile) ReadAt(p []byte, at int64) (int, error) {
	if f.fs.armed.Swap(false) {
		time.Sleep(time.Second)
	}
	return f.File.ReadAt(p, at)
}

// A lock that is held during the read stops virtual time, so that the test hangs.
func TestWritesWaitForNoReadOfAnotherPartition(t *testing.T) {
	for _, cause := range []string{"hot row", "chunk", "sorted index"} {
		synctest.Test(t, func(t *testing.T) {
			fs := &oneSlowRead{FS: disk.Memory()}
			e := openTest(t, fs)
			switch cause {
			case "chunk":
				check(t, e.Close())
				e = openBlobs(t, fs, func(o *Options) { o.Dir = "chunks" })
			case "sorted index":
				x := pairIndex // The other writes take their turns, but need nothing from the slow SSTable.
				x.Decides = func(v row.View) bool {
					_, found := v.Find(2)
					return found
				}
				check(t, setIndexes(e, x))
			}
			defer func() { check(t, e.Close()) }()
			hot := slices.Repeat([]row.Mutation{largeCell("k", 1, 1)}, hotWrites)
			apply(t, e, hot...)
			awaitCollapses()
			check(t, e.Flush(t.Context()))
			synctest.Wait()
			if got := e.WriteReads(hot); got != (cause != "hot row") {
				t.Errorf("%s: WriteReads is %t", cause, got)
			}
			fs.armed.Store(true)
			begun, slow := time.Now(), make(chan error, 1)
			go e.Apply(hot, func(err error) { slow <- err })
			if synctest.Wait(); fs.armed.Load() {
				t.Fatalf("%s: nothing was read", cause)
			}
			var others []row.Mutation
			for i := range 4 * stripeCount {
				others = append(others, scattered(largeCell(uint32Key(i), 2, 1)))
			}
			if apply(t, e, others...); time.Since(begun) >= time.Second {
				t.Errorf("%s: other partitions waited for its read", cause)
			}
			check(t, <-slow)
		})
	}
}

func TestWritesOfAnIndexedRowTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Memory())
		defer func() { check(t, e.Close()) }()
		check(t, setIndexes(e, pairIndex))
		rival := make(chan error, 1)
		onFirstHit(t, beforeVisible.Name(), func() error {
			go e.Apply([]row.Mutation{largeCell("k", 2, 1)}, func(err error) { rival <- err })
			synctest.Wait()
			return nil
		})
		apply(t, e, largeCell("k", 1, 1))
		check(t, <-rival)
		check(t, e.Indexes.Audit(t.Context(), pairIndex.ID, false, func(found storeapi.Audited) {
			if found.Missing != nil {
				t.Errorf("rows without their entry: %v", found.Missing)
			}
		}))
	})
}
