package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// heldSync is an engine whose row b of partition k is visible and not synced; what the log's sync answers comes from verdict.
func heldSync(t *testing.T) (e *Engine, verdict chan<- error) {
	t.Helper()
	e = openTest(t, disk.Crashable(), func(o *Options) { o.Fatal = func(error) {} })
	apply(t, e, insert(testTable, "k", "a", 1, "v"), insert(testTable, "other", "a", 1, "v"))
	held := make(chan error, 16)
	disable, err := fault.Enable("storage/wal-sync", func() error { return <-held })
	check(t, err)
	t.Cleanup(func() {
		disable()
		close(held)
		if err := e.Close(); err != nil && !errors.Is(err, ErrFailStop) {
			t.Error(err)
		}
	})
	e.Apply([]row.Mutation{insert(testTable, "k", "b", 1, "v")}, func(error) {})
	return e, held
}

// brief bounds a read that must not be answered.
func brief(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// TestAReadShowsOnlyWhatIsDurable: what a power loss could take back is not shown; reads of other partitions don't wait.
func TestAReadShowsOnlyWhatIsDurable(t *testing.T) {
	e, verdict := heldSync(t)
	specs := map[string]storeapi.ReadSpec{"partition": partition(testTable, "k"), "range": {Storage: testTable, Range: everything}}
	for name, spec := range specs {
		if page, err := e.Read(brief(t), &spec, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: a read before the sync gave %d bytes, %v", name, len(page), err)
		}
	}
	other := partition(testTable, "other")
	if _, err := e.Read(brief(t), &other, nil); err != nil {
		t.Errorf("a partition without writes: %v", err)
	}
	around := storeapi.ReadSpec{Storage: testTable, Range: vnodes.Range{Start: other.Token - 10, End: other.Token + 10}}
	if page, err := e.Read(brief(t), &around, nil); err != nil || !bytes.Contains(page, other.Key) {
		t.Errorf("a range without writes: %q, %v", page, err)
	}
	for range cap(verdict) {
		verdict <- nil
	}
	for name, spec := range specs {
		if got := values(readAll(t, e, spec)); len(got) < 2 {
			t.Errorf("%s: after the sync: %q", name, got)
		}
	}
}

func TestNoReadWaitsForAnotherTable(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	apply(t, e, insert(testTable, "k", "a", 1, "v"))
	busy := []uint16{tableSlot(testTable + 2), doubtSlot(testTable, tokenOf([]byte("k")))} // their partitions collide
	e.doubt.begin(busy, nil)
	defer e.doubt.end(busy)
	for _, spec := range []storeapi.ReadSpec{
		partition(testTable, "k"),
		{Storage: testTable, Range: everything},
		{Storage: testTable, Range: everything, Count: true},
	} {
		if must(e.Read(t.Context(), &spec, nil)); e.counts.doubts.Swap(0) != 0 {
			t.Errorf("%+v has waited", spec)
		}
	}
}

func TestUnsyncedReadsShareOneWait(t *testing.T) {
	for result, want := range map[error]error{nil: nil, syscall.EIO: ErrFailStop} {
		t.Run(fmt.Sprint(result), func(t *testing.T) {
			e, verdict := heldSync(t)
			spec := storeapi.ReadSpec{Storage: testTable, Range: everything, Local: storeapi.LocalOptions{Unsynced: new(storeapi.Unsynced)}}
			for range 3 {
				must(e.Read(t.Context(), &spec, nil))
			}
			if err := spec.Local.Unsynced.Await(brief(t)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("before the sync: %v", err)
			}
			for range cap(verdict) {
				verdict <- result
			}
			if err := spec.Local.Unsynced.Await(t.Context()); !errors.Is(err, want) {
				t.Errorf("after the sync: %v, want %v", err, want)
			}
		})
	}
}

// TestAReadInDoubtSeesAFailedSync: the read waits, the sync fails, and nothing is shown.
func TestAReadInDoubtSeesAFailedSync(t *testing.T) {
	e, verdict := heldSync(t)
	answer := make(chan error, 1)
	go func() {
		spec := partition(testTable, "k")
		_, err := e.Read(context.Background(), &spec, nil)
		answer <- err
	}()
	for range cap(verdict) {
		verdict <- syscall.EIO
	}
	if err := <-answer; !errors.Is(err, ErrFailStop) {
		t.Errorf("the read gave %v", err)
	}
}

// TestDoubtsEnd: once all is synced, none is left, whatever became of the writes.
func TestDoubtsEnd(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	for range 3 {
		apply(t, e, insert(testTable, "k", "a", 1, "v"), insert(memoryTable, "k", "a", 1, "v"), insert(testTable, "l", "a", 1, "v"))
	}
	apply(t, e, insert(memoryTable, "k", "b", 1, "v"))
	disable, err := fault.Enable("storage/before-commit", func() error { return syscall.EINVAL })
	check(t, err)
	if err := applyErr(e, insert(testTable, "k", "b", 1, "v")); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("the refused write gave %v", err)
	}
	disable()
	if n := e.doubt.all.Load() & doubtMask; n != 0 {
		t.Errorf("%d writes are in doubt for ever", n)
	}
	for i := range e.doubt.slots {
		if n := e.doubt.slots[i].word.Load() & doubtMask; n != 0 {
			t.Errorf("slot %d: %d", i, n)
		}
	}
}

// BenchmarkReadWhileWritten reads one row while other goroutines write: its own partition, or others.
func BenchmarkReadWhileWritten(b *testing.B) {
	for name, key := range map[string]string{"same": "k", "others": "w"} {
		b.Run(name, func(b *testing.B) {
			e := openTest(b, disk.Real(), func(o *Options) { o.Dir = b.TempDir() })
			defer func() { check(b, e.Close()) }()
			apply(b, e, insert(testTable, "k", "a", 1, "v"))
			stop, stopped := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(stopped)
				for {
					select {
					case <-stop:
						return
					default:
						apply(b, e, insert(testTable, key, "b", 1, "v"))
					}
				}
			}()
			spec := partition(testTable, "k")
			spec.Slices = []storeapi.Slice{{Start: []byte("a"), End: []byte("a\x00")}}
			for b.Loop() {
				if _, err := e.Read(context.Background(), &spec, nil); err != nil {
					b.Fatal(err)
				}
			}
			close(stop)
			<-stopped
		})
	}
}

// Tables whose ids are tableSlots apart share a counter. That may cost a read a sync, but never spares it one.
func TestTablesThatShareASlot(t *testing.T) {
	const twin, neighbour = testTable + tableSlots, testTable + tableSlots + 1
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk, twin: OnDisk, neighbour: OnDisk}, neighbour))
	wantWaits := func(want map[row.StorageID]bool) {
		t.Helper()
		for id, waits := range want {
			must(e.Read(t.Context(), &storeapi.ReadSpec{Storage: id, Range: everything, Count: true}, nil))
			if got := e.counts.doubts.Swap(0) != 0; got != waits {
				t.Errorf("table %d has waited: %t, want %t", id, got, waits)
			}
		}
	}
	unsynced := []uint16{tableSlot(twin)}
	e.doubt.begin(unsynced, nil)
	// The end of this write, which is counted twice in the slot, must not end the other's doubt.
	apply(t, e, insert(testTable, "k", "a", 1, "v"), insert(twin, "k", "a", 1, "v"), insert(neighbour, "k", "a", 1, "v"))
	wantWaits(map[row.StorageID]bool{testTable: true, twin: true, neighbour: false})
	e.doubt.end(unsynced)
	wantWaits(map[row.StorageID]bool{testTable: false, twin: false, neighbour: false})
}
