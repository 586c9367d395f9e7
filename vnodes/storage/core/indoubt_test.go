package core_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestAReadShowsOnlyWhatIsDurable: what a power loss could take back is not shown; reads of other partitions don't wait.
func TestAReadShowsOnlyWhatIsDurable(t *testing.T) {
	e, verdict := HeldSync(t)
	specs := map[string]storeapi.ReadSpec{"partition": Partition(TestTable, "k"), "range": {Storage: TestTable, Range: Everything}}
	for name, spec := range specs {
		if page, err := e.Read(Brief(t), &spec, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: a read before the sync gave %d bytes, %v", name, len(page), err)
		}
	}
	other := Partition(TestTable, "other")
	if _, err := e.Read(Brief(t), &other, nil); err != nil {
		t.Errorf("a partition without writes: %v", err)
	}
	around := storeapi.ReadSpec{Storage: TestTable, Range: vnodes.Range{Start: other.Token - 10, End: other.Token + 10}}
	if page, err := e.Read(Brief(t), &around, nil); err != nil || !bytes.Contains(page, other.Key) {
		t.Errorf("a range without writes: %q, %v", page, err)
	}
	for range cap(verdict) {
		verdict <- nil
	}
	for name, spec := range specs {
		if got := Values(ReadAll(t, e, spec)); len(got) < 2 {
			t.Errorf("%s: after the sync: %q", name, got)
		}
	}
}

func TestNoReadWaitsForAnotherTable(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
	busy := []uint16{doubt.TableSlot(TestTable + 2), doubt.SlotOf(TestTable, TokenOf([]byte("k")))} // their partitions collide
	e.Doubt.Begin(busy, nil)
	defer e.Doubt.End(busy)
	for _, spec := range []storeapi.ReadSpec{
		Partition(TestTable, "k"),
		{Storage: TestTable, Range: Everything},
		{Storage: TestTable, Range: Everything, Count: true},
	} {
		if Must(e.Read(t.Context(), &spec, nil)); e.Counts.Doubts().Swap(0) != 0 {
			t.Errorf("%+v has waited", spec)
		}
	}
}

func TestUnsyncedReadsShareOneWait(t *testing.T) {
	for result, want := range map[error]error{nil: nil, syscall.EIO: core.ErrFailStop} {
		t.Run(fmt.Sprint(result), func(t *testing.T) {
			e, verdict := HeldSync(t)
			spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Local: storeapi.LocalOptions{Unsynced: new(storeapi.Unsynced)}}
			for range 3 {
				Must(e.Read(t.Context(), &spec, nil))
			}
			if err := spec.Local.Unsynced.Await(Brief(t)); !errors.Is(err, context.DeadlineExceeded) {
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
	e, verdict := HeldSync(t)
	answer := make(chan error, 1)
	go func() {
		spec := Partition(TestTable, "k")
		_, err := e.Read(context.Background(), &spec, nil)
		answer <- err
	}()
	for range cap(verdict) {
		verdict <- syscall.EIO
	}
	if err := <-answer; !errors.Is(err, core.ErrFailStop) {
		t.Errorf("the read gave %v", err)
	}
}

// TestDoubtsEnd: once all is synced, none is left, whatever became of the writes.
func TestDoubtsEnd(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	for range 3 {
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"), Insert(MemoryTable, "k", "a", 1, "v"), Insert(TestTable, "l", "a", 1, "v"))
	}
	Apply(t, e, Insert(MemoryTable, "k", "b", 1, "v"))
	disable, err := fault.Enable("storage/before-commit", func() error { return syscall.EINVAL })
	Check(t, err)
	if err := ApplyErr(e, Insert(TestTable, "k", "b", 1, "v")); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("the refused write gave %v", err)
	}
	disable()
	if n := e.Doubt.All.Load() & doubt.Mask; n != 0 {
		t.Errorf("%d writes are in doubt for ever", n)
	}
	for i := range e.Doubt.Slots {
		if n := e.Doubt.Slots[i].Word.Load() & doubt.Mask; n != 0 {
			t.Errorf("slot %d: %d", i, n)
		}
	}
}

// BenchmarkReadWhileWritten reads one row while other goroutines write: its own partition, or others.
func BenchmarkReadWhileWritten(b *testing.B) {
	for name, key := range map[string]string{"same": "k", "others": "w"} {
		b.Run(name, func(b *testing.B) {
			e := OpenTest(b, disk.Real(), func(o *core.Options) { o.Dir = b.TempDir() })
			defer func() { Check(b, e.Close()) }()
			Apply(b, e, Insert(TestTable, "k", "a", 1, "v"))
			stop, stopped := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(stopped)
				for {
					select {
					case <-stop:
						return
					default:
						Apply(b, e, Insert(TestTable, key, "b", 1, "v"))
					}
				}
			}()
			spec := Partition(TestTable, "k")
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

// Tables whose ids are TableSlots apart share a counter. That may cost a read a sync, but never spares it one.
func TestTablesThatShareASlot(t *testing.T) {
	const twin, neighbour = TestTable + doubt.TableSlots, TestTable + doubt.TableSlots + 1
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, twin: core.OnDisk, neighbour: core.OnDisk}, neighbour))
	wantWaits := func(want map[row.StorageID]bool) {
		t.Helper()
		for id, waits := range want {
			Must(e.Read(t.Context(), &storeapi.ReadSpec{Storage: id, Range: Everything, Count: true}, nil))
			if got := e.Counts.Doubts().Swap(0) != 0; got != waits {
				t.Errorf("table %d has waited: %t, want %t", id, got, waits)
			}
		}
	}
	unsynced := []uint16{doubt.TableSlot(twin)}
	e.Doubt.Begin(unsynced, nil)
	// The end of this write, which is counted twice in the slot, must not end the other's doubt.
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"), Insert(twin, "k", "a", 1, "v"), Insert(neighbour, "k", "a", 1, "v"))
	wantWaits(map[row.StorageID]bool{TestTable: true, twin: true, neighbour: false})
	e.Doubt.End(unsynced)
	wantWaits(map[row.StorageID]bool{TestTable: false, twin: false, neighbour: false})
}
