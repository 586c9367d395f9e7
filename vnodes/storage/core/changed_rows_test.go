package core_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func firstRowOf(m row.Mutation) rowkey.Interval {
	return rowkey.PartitionOf(m.Token, m.Key).Row(m.Rows[0].Clustering).Only()
}

// noteRows notes a write to each of some rows of a partition, and waits for the merger.
func noteRows(e *storage.Engine, id row.StorageID, key string, from, to int) {
	for i := from; i < to; i++ {
		e.Seals.NoteChanges(e.Tables.Load(), []row.Mutation{Insert(id, key, Uint32Key(i), 1, "v")})
	}
	synctest.Wait()
}

func TestAReplacedRangeIsUnknownAndThenChanged(t *testing.T) {
	file, e := OneFile(t)
	version, wrapping := versionNow(e), vnodes.Range{Start: 20, End: 10}
	end := e.Seals.BeginReplacing(e.Table(TestTable), wrapping)
	_, _, beside := e.Changed(TestTable, version, rowkey.OfTokens(vnodes.Range{Start: 10, End: 20}))
	if !beside || isKnown(e, version) {
		t.Error("only the range must be unknown")
	}
	end()
	var got []vnodes.Range
	for _, in := range ChangedSince(t, e, TestTable, version) {
		got = append(got, in.Tokens())
	}
	if !slices.Equal(got, keys.Unwrap(wrapping)) {
		t.Errorf("changed: %v", got)
	}
	version, in := versionNow(e), e.NewIngest(TestTable, Everything, 0)
	Check(t, errors.Join(in.Add(file), in.Commit()))
	if got := ChangedSince(t, e, TestTable, version); !CoversKeys(got, AllRowKeys) {
		t.Errorf("changed by an ingest: %q", got)
	}
}

func TestABatchIsOneChange(t *testing.T) {
	WithVirtualTime(t, func(t *testing.T, e *storage.Engine) {
		_, memory, _ := e.Changed(MemoryTable, 0, AllRowKeys)
		version, m := versionNow(e), Insert(MemoryTable, "a", "c", 1, "v")
		Apply(t, e, Insert(TestTable, "a", "c", 1, "v"), m, Insert(TestTable, "a", "d", 1, "v"))
		if got := ChangedSince(t, e, TestTable, version); len(got) != 2 || versionNow(e) != version+1 {
			t.Errorf("%d versions for %q", versionNow(e)-version, got)
		}
		if got := ChangedSince(t, e, MemoryTable, memory); !CoversKeys(got, rowkey.PartitionOf(m.Token, m.Key).Whole()) {
			t.Errorf("changed in memory: %q", got)
		}
	})
}

func TestChangedRowsStayWithinTheirMemory(t *testing.T) {
	WithVirtualTime(t, func(t *testing.T, e *storage.Engine) {
		const limit = 128 << 10
		e.LimitChangedRows(limit)
		old := versionNow(e)
		for range 1000 {
			noteRows(e, TestTable, "a", 0, 20)
		}
		size := e.Seals.Merger().Bytes()
		if rows := len(ChangedSince(t, e, TestTable, old)); rows != 20 || size > changed.PendingBytes+2<<10 {
			t.Errorf("20 rows take %d bytes, and count as %d", size, rows)
		}
		for i := 1000; i < 9000; i += 500 {
			recent := versionNow(e)
			noteRows(e, TestTable, "a", i, i+500)
			noteRows(e, TestTable, "b", i, i+500)
			size := e.Seals.Merger().Bytes()
			if rows := len(ChangedSince(t, e, TestTable, recent)); rows != 1000 || size > limit*9/8 {
				t.Fatalf("%d bytes; the last 1,000 rows count as %d", size, rows)
			}
		}
		list := ChangedSince(t, e, TestTable, old)
		for i, want := range map[int]bool{0: true, 500: false, 1000: true, 8999: true, 9000: false} {
			if CoversKeys(list, firstRowOf(Insert(TestTable, "a", Uint32Key(i), 1, "v"))) != want {
				t.Errorf("row %d has changed: %v", i, !want)
			}
		}
	})
}

func TestALogThatNobodyAsksForIsDropped(t *testing.T) {
	WithVirtualTime(t, func(t *testing.T, e *storage.Engine) {
		version := versionNow(e)
		for _, thirds := range []int{2, 2, 2, 4} {
			for range thirds {
				time.Sleep(changed.Idle / 3)
				Apply(t, e, Insert(TestTable, "a", "c", 1, "v"))
				noteRows(e, TestTable, "a", 0, 500)
			}
			if isKnown(e, version) != (thirds < 3) {
				t.Fatalf("wrong after %d thirds of the time", thirds)
			}
		}
	})
}

// The write is held between becoming visible and being noted.
func TestAPinnedReadWaitsUntilItsWritesAreNoted(t *testing.T) {
	for _, mode := range []core.SyncMode{core.SyncBatch, core.SyncPeriodic} {
		for _, spec := range []storeapi.ReadSpec{Partition(TestTable, "a"), {Storage: TestTable, Range: core.AllTokens}} {
			e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Sync = mode })
			version, written, seen := versionNow(e), make(chan error, 1), make(chan int, 1)
			memory := e.Table(MemoryTable).Memory
			memory.Mu().Lock()
			go func() {
				written <- ApplyErr(e, Insert(TestTable, "a", "c", 1, "v"), Insert(MemoryTable, "a", "c", 1, "v"))
			}()
			for peek := spec; ; runtime.Gosched() {
				if peek.Local.Unsynced = new(storeapi.Unsynced); len(ReadAll(t, e, peek)) > 0 {
					break
				}
			}
			go func() {
				pin := e.NewPin([]row.StorageID{TestTable})
				_, err := pin.Read(t.Context(), &spec, nil)
				list, _, _ := e.Changed(TestTable, version, AllRowKeys)
				if err = errors.Join(err, pin.Close()); err != nil {
					t.Error(err)
				}
				seen <- len(list)
			}()
			for len(seen) == 0 && e.Order.TryRLock() { // The read waits for the lock, by way of awaitEnds.
				e.Order.RUnlock()
				runtime.Gosched()
			}
			if memory.Mu().Unlock(); <-seen != 1 {
				t.Errorf("mode %d: the read has returned first", mode)
			}
			Check(t, errors.Join(<-written, e.Close()))
		}
	}
}

func TestOnlyLastingSnapshotsKeepDroppedData(t *testing.T) {
	WithVirtualTime(t, func(t *testing.T, e *storage.Engine) {
		e.Mu().Lock() // as during a schema change
		defer e.Mu().Unlock()
		brief, dropped := e.NewPin(nil), time.Now()
		time.AfterFunc(core.BriefSnapshot/2, func() { e.NewPin(nil); _ = brief.Close() })
		if !e.Snapshots().Outwait(t.Context(), dropped) || e.Snapshots().Outwait(t.Context(), time.Now()) {
			t.Error("only the second pin must count, and only for a later drop")
		}
	})
}

func BenchmarkChangedRows(b *testing.B) {
	e := OpenTest(b, disk.Crashable())
	defer func() { Check(b, e.Close()) }()
	e.LimitChangedRows(64 << 20)
	ms := []row.Mutation{Insert(TestTable, "12345678", "1234", 1, "v")}
	write := func() {
		ms[0].Token = vnodes.Token(rand.Uint64())
		e.Seals.NoteChanges(e.Tables.Load(), ms)
	}
	run := func(name string, step func()) {
		b.Run(name, func(b *testing.B) {
			for b.ReportAllocs(); b.Loop(); {
				step()
			}
		})
	}
	run("write without a log", write)
	versionNow(e)
	run("write", func() {
		if write(); ms[0].Token%128 == 0 {
			runtime.Gosched() // With -cpu 1, the time includes the merger's.
		}
	})
	now, block := versionNow(e), rowkey.OfTokens(vnodes.Range{End: 1 << 55})
	for _, writes := range []uint64{0, 2000} {
		run(fmt.Sprint("ask after ", writes), func() { e.Changed(TestTable, now-writes, block) })
	}
	run("pin", func() { _ = e.NewPin([]row.StorageID{TestTable}).Close() })
}
