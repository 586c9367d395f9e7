package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var allRowKeys = rowkey.OfTokens(allTokens)

func changedSince(tb testing.TB, e *Engine, id row.StorageID, version uint64) []rowkey.Interval {
	tb.Helper()
	list, _, known := e.Changed(id, version, allRowKeys)
	if !known {
		tb.Fatal("the version is unknown")
	}
	return list
}

func coversKeys(list []rowkey.Interval, parts ...rowkey.Interval) bool {
	return slices.Equal(rowkey.Intersect(list, parts), parts)
}

func firstRowOf(m row.Mutation) rowkey.Interval {
	return rowkey.PartitionOf(m.Token, m.Key).Row(m.Rows[0].Clustering).Only()
}

// withVirtualTime runs a test in which synctest.Wait lets the merger finish.
func withVirtualTime(t *testing.T, test func(*testing.T, *Engine)) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		test(t, e)
	})
}

// noteRows notes a write to each of some rows of a partition, and waits for the merger.
func noteRows(e *Engine, id row.StorageID, key string, from, to int) {
	for i := from; i < to; i++ {
		e.seals.noteChanges(e.tables.Load(), []row.Mutation{insert(id, key, uint32Key(i), 1, "v")})
	}
	synctest.Wait()
}

func TestAReplacedRangeIsUnknownAndThenChanged(t *testing.T) {
	file, e := oneFile(t)
	version, wrapping := versionNow(e), vnodes.Range{Start: 20, End: 10}
	end := e.seals.beginReplacing(e.table(testTable), wrapping)
	_, _, beside := e.Changed(testTable, version, rowkey.OfTokens(vnodes.Range{Start: 10, End: 20}))
	if !beside || isKnown(e, version) {
		t.Error("only the range must be unknown")
	}
	end()
	var got []vnodes.Range
	for _, in := range changedSince(t, e, testTable, version) {
		got = append(got, in.Tokens())
	}
	if !slices.Equal(got, keys.Unwrap(wrapping)) {
		t.Errorf("changed: %v", got)
	}
	version, in := versionNow(e), e.NewIngest(testTable, everything, 0)
	check(t, errors.Join(in.Add(file), in.Commit()))
	if got := changedSince(t, e, testTable, version); !coversKeys(got, allRowKeys) {
		t.Errorf("changed by an ingest: %q", got)
	}
}

func TestABatchIsOneChange(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, e *Engine) {
		_, memory, _ := e.Changed(memoryTable, 0, allRowKeys)
		version, m := versionNow(e), insert(memoryTable, "a", "c", 1, "v")
		apply(t, e, insert(testTable, "a", "c", 1, "v"), m, insert(testTable, "a", "d", 1, "v"))
		if got := changedSince(t, e, testTable, version); len(got) != 2 || versionNow(e) != version+1 {
			t.Errorf("%d versions for %q", versionNow(e)-version, got)
		}
		if got := changedSince(t, e, memoryTable, memory); !coversKeys(got, rowkey.PartitionOf(m.Token, m.Key).Whole()) {
			t.Errorf("changed in memory: %q", got)
		}
	})
}

func TestChangedRowsStayWithinTheirMemory(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, e *Engine) {
		const limit = 128 << 10
		e.seals.merger.limit = limit
		old := versionNow(e)
		for range 1000 {
			noteRows(e, testTable, "a", 0, 20)
		}
		size := e.seals.merger.bytes()
		if rows := len(changedSince(t, e, testTable, old)); rows != 20 || size > changed.PendingBytes+2<<10 {
			t.Errorf("20 rows take %d bytes, and count as %d", size, rows)
		}
		for i := 1000; i < 9000; i += 500 {
			recent := versionNow(e)
			noteRows(e, testTable, "a", i, i+500)
			noteRows(e, testTable, "b", i, i+500)
			size := e.seals.merger.bytes()
			if rows := len(changedSince(t, e, testTable, recent)); rows != 1000 || size > limit*9/8 {
				t.Fatalf("%d bytes; the last 1,000 rows count as %d", size, rows)
			}
		}
		list := changedSince(t, e, testTable, old)
		for i, want := range map[int]bool{0: true, 500: false, 1000: true, 8999: true, 9000: false} {
			if coversKeys(list, firstRowOf(insert(testTable, "a", uint32Key(i), 1, "v"))) != want {
				t.Errorf("row %d has changed: %v", i, !want)
			}
		}
	})
}

func TestALogThatNobodyAsksForIsDropped(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, e *Engine) {
		version := versionNow(e)
		for _, thirds := range []int{2, 2, 2, 4} {
			for range thirds {
				time.Sleep(changed.Idle / 3)
				apply(t, e, insert(testTable, "a", "c", 1, "v"))
				noteRows(e, testTable, "a", 0, 500)
			}
			if isKnown(e, version) != (thirds < 3) {
				t.Fatalf("wrong after %d thirds of the time", thirds)
			}
		}
	})
}

// The write is held between becoming visible and being noted.
func TestAPinnedReadWaitsUntilItsWritesAreNoted(t *testing.T) {
	for _, mode := range []SyncMode{SyncBatch, SyncPeriodic} {
		for _, spec := range []storeapi.ReadSpec{partition(testTable, "a"), {Storage: testTable, Range: allTokens}} {
			e := openTest(t, disk.Crashable(), func(o *Options) { o.Sync = mode })
			version, written, seen := versionNow(e), make(chan error, 1), make(chan int, 1)
			memory := e.table(memoryTable).memory
			memory.mu.Lock()
			go func() {
				written <- applyErr(e, insert(testTable, "a", "c", 1, "v"), insert(memoryTable, "a", "c", 1, "v"))
			}()
			for peek := spec; ; runtime.Gosched() {
				if peek.Local.Unsynced = new(storeapi.Unsynced); len(readAll(t, e, peek)) > 0 {
					break
				}
			}
			go func() {
				pin := e.NewPin([]row.StorageID{testTable})
				_, err := pin.Read(t.Context(), &spec, nil)
				list, _, _ := e.Changed(testTable, version, allRowKeys)
				if err = errors.Join(err, pin.Close()); err != nil {
					t.Error(err)
				}
				seen <- len(list)
			}()
			for len(seen) == 0 && e.order.TryRLock() { // The read waits for the lock, by way of awaitEnds.
				e.order.RUnlock()
				runtime.Gosched()
			}
			if memory.mu.Unlock(); <-seen != 1 {
				t.Errorf("mode %d: the read has returned first", mode)
			}
			check(t, errors.Join(<-written, e.Close()))
		}
	}
}

func TestOnlyLastingSnapshotsKeepDroppedData(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, e *Engine) {
		e.mu.Lock() // as during a schema change
		defer e.mu.Unlock()
		brief, dropped := e.NewPin(nil), time.Now()
		time.AfterFunc(briefSnapshot/2, func() { e.NewPin(nil); _ = brief.Close() })
		if !e.snapshots.outwait(t.Context(), dropped) || e.snapshots.outwait(t.Context(), time.Now()) {
			t.Error("only the second pin must count, and only for a later drop")
		}
	})
}

func BenchmarkChangedRows(b *testing.B) {
	e := openTest(b, disk.Crashable())
	defer func() { check(b, e.Close()) }()
	e.seals.merger.limit = 64 << 20
	ms := []row.Mutation{insert(testTable, "12345678", "1234", 1, "v")}
	write := func() {
		ms[0].Token = vnodes.Token(rand.Uint64())
		e.seals.noteChanges(e.tables.Load(), ms)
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
		run(fmt.Sprint("ask after ", writes), func() { e.Changed(testTable, now-writes, block) })
	}
	run("pin", func() { _ = e.NewPin([]row.StorageID{testTable}).Close() })
}
