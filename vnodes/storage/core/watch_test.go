package core_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func wantMergeOf(t *testing.T, e *storage.Engine, ms ...row.Mutation) {
	t.Helper()
	model := Twin{}
	for _, m := range ms {
		model.Apply(m)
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
		open = func(t *testing.T, fs disk.FS) *storage.Engine { return OpenBlobs(t, fs) }
	}
	e, r := open(t, fs), rand.New(rand.NewPCG(seed, 0))
	pauses, hits := r.Perm(64), new(atomic.Int32)
	for _, name := range []string{core.BeforeVisible.Name(), core.CollapseRead.Name()} {
		t.Cleanup(Must(fault.Enable(name, func() error {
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
				ms = append(ms, largeCell(Uint32Key(key), row.ColumnID(1+len(all)+len(ms)), r.IntN(3*eagerTestBytes)))
			}
			all = append(all, ms...)
			if writer == writers-1 && r.IntN(30) == 0 {
				IngestMutations(t, e, ms...)
				continue
			}
			running.Go(func() {
				if err := ApplyErr(e, ms...); err != nil {
					t.Error(err)
				}
			})
		}
		if r.IntN(20) == 0 {
			Check(t, e.Flush(t.Context()))
		}
		running.Wait()
	}
	crashed := open(t, Must(disk.Cut{}.Clone(fs)))
	for _, e := range []*storage.Engine{e, crashed} {
		defer func() { Check(t, e.Close()) }()
		wantMergeOf(t, e, all...)
	}
}

// While a write is about to become visible, writes of other keys pass, and a write of its key is not erased.
func TestANewRowHoldsUpOnlyItsOwnKey(t *testing.T) {
	for _, sizes := range [][2]int{{100, 1}, {1, 100}, {100, 100}} {
		synctest.Test(t, func(t *testing.T) {
			e := openWithRowBlobs(t, disk.Memory())
			defer func() { Check(t, e.Close()) }()
			ms := []row.Mutation{largeCell("loads the filters", 1, 100), largeCell("k", 1, sizes[0]), largeCell("k", 2, sizes[1])}
			for i := range 4 * stripes.Count {
				ms = append(ms, largeCell(Uint32Key(i), 1, 1))
			}
			Apply(t, e, ms[0])
			awaitCollapses()
			rival := make(chan error, 1)
			OnFirstHit(t, core.BeforeVisible.Name(), func() error {
				go e.Apply(ms[2:3], func(err error) { rival <- err })
				synctest.Wait()
				return ApplyErr(e, ms[3:]...)
			})
			Apply(t, e, ms[1])
			Check(t, <-rival)
			wantMergeOf(t, e, ms...)
		})
	}
}

func TestCollapseKeepsABatchOfOverHalfAMemTable(t *testing.T) {
	e := OpenTest(t, disk.Memory(), func(o *core.Options) { o.Shrink = 256 })
	defer func() { Check(t, e.Close()) }()
	ms := []row.Mutation{largeCell("k", 1, 1), largeCell("k", 2, 1), Insert(TestTable, "other", "", 1, strings.Repeat("v", int(e.MemTableSize)))}
	Apply(t, e, ms[0])
	OnFirstHit(t, core.CollapseRead.Name(), func() error { return ApplyErr(e, ms[1:]...) })
	Check(t, e.CollapseLarge(append(keys.AppendPrefix(nil, TestTable, ms[0].Token, ms[0].Key), keys.MarkerRow)))
	if n := row.View(ReadAll(t, e, Partition(TestTable, "k"))[1].Row).Len(); n != 2 {
		t.Errorf("the row has %d cells, want 2", n)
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
			e := OpenTest(t, fs)
			switch cause {
			case "chunk":
				Check(t, e.Close())
				e = OpenBlobs(t, fs, func(o *core.Options) { o.Dir = "chunks" })
			case "sorted index":
				x := PairIndex // The other writes take their turns, but need nothing from the slow SSTable.
				x.Decides = func(v row.View) bool {
					_, found := v.Find(2)
					return found
				}
				Check(t, SetIndexes(e, x))
			}
			defer func() { Check(t, e.Close()) }()
			hot := slices.Repeat([]row.Mutation{largeCell("k", 1, 1)}, stripes.HotWrites)
			Apply(t, e, hot...)
			awaitCollapses()
			Check(t, e.Flush(t.Context()))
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
			for i := range 4 * stripes.Count {
				others = append(others, Scattered(largeCell(Uint32Key(i), 2, 1)))
			}
			if Apply(t, e, others...); time.Since(begun) >= time.Second {
				t.Errorf("%s: other partitions waited for its read", cause)
			}
			Check(t, <-slow)
		})
	}
}

func TestWritesOfAnIndexedRowTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Memory())
		defer func() { Check(t, e.Close()) }()
		Check(t, SetIndexes(e, PairIndex))
		rival := make(chan error, 1)
		OnFirstHit(t, core.BeforeVisible.Name(), func() error {
			go e.Apply([]row.Mutation{largeCell("k", 2, 1)}, func(err error) { rival <- err })
			synctest.Wait()
			return nil
		})
		Apply(t, e, largeCell("k", 1, 1))
		Check(t, <-rival)
		Check(t, e.Indexes.Audit(t.Context(), PairIndex.ID, false, func(found storeapi.Audited) {
			if found.Missing != nil {
				t.Errorf("rows without their entry: %v", found.Missing)
			}
		}))
	})
}
