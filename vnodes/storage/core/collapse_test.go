package core_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestHotRowLosesNothing has many writers write cells of one row, and its header, while collapses run.
func TestHotRowLosesNothing(t *testing.T) {
	const writers, each = 8, 200
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				column := row.ColumnID(1 + w*each + i)
				var b row.Builder
				b.Add(row.Cell{Column: column, Timestamp: int64(i + 1), Value: []byte{byte(w)}})
				m := RowMutation(TestTable, "k", "a", b.Append(nil))
				h := row.EmptyHeader
				h.Static = b.Append(nil)
				m.Header = h.Append(nil)
				if err := ApplyErr(e, m); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	Settle(e)
	rows := ReadAll(t, e, Partition(TestTable, "k"))
	if len(rows) != 2 {
		t.Fatalf("got %d entries, want a header and a row", len(rows))
	}
	h, err := row.DecodeHeader([]byte(rows[0].Header))
	Check(t, err)
	if n, s := row.View(rows[1].Row).Len(), h.Static.Len(); n != writers*each || s != writers*each {
		t.Errorf("the row has %d cells, the static row %d, want %d", n, s, writers*each)
	}
	if n := e.Counts.Collapses().Load(); int(n) < 2*writers*each/stripes.HotWrites/2 {
		t.Errorf("only %d collapses", n)
	}
}

// TestHotRowChainIsBounded looks at what lies in the memtable: a read of a row written a thousand times merges few
// operands.
func TestHotRowChainIsBounded(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	for i := range 1000 {
		Apply(t, e, Insert(TestTable, "k", "a", int64(i+1), fmt.Sprint(i)))
	}
	Settle(e)
	if n := e.Counts.Collapses().Load(); int(n) < 1000/stripes.HotWrites-1 {
		t.Errorf("%d collapses of 1000 writes", n)
	}
	if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) != 1 || got[0] != "k/a=999" {
		t.Errorf("got %q", got)
	}
}

// TestDeletedRangeStaysDeletedUnderCollapses: a collapse that read before a DeleteRange must not put its value after
// it.
func TestDeletedRangeStaysDeletedUnderCollapses(t *testing.T) {
	for _, known := range []bool{false, true} { // its size, and so that it is small
		t.Run(fmt.Sprint(known), func(t *testing.T) { testDeletedRange(t, known) })
	}
}

func testDeletedRange(t *testing.T, known bool) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	if known {
		for i := range stripes.HotWrites {
			Apply(t, e, Insert(TestTable, "k", "a", int64(i+1), "v"))
		}
		Settle(e)
	}
	token := TokenOf([]byte("k"))
	deleted := make(chan error, 1)
	disable, err := fault.Enable("storage/collapse-read", func() error {
		deleted <- e.DeleteRange(TestTable, vnodes.Range{Start: token - 1, End: token})
		return nil
	})
	Check(t, err)
	defer disable()
	for i := range stripes.HotWrites {
		Apply(t, e, Insert(TestTable, "k", "a", int64(i+1), "v"))
	}
	Check(t, <-deleted)
	Settle(e)
	if rows := ReadAll(t, e, Partition(TestTable, "k")); len(rows) != 0 {
		t.Errorf("a deleted row is back: %q", rows)
	}
}

// TestAWriteAdmittedBeforeADropIsRefused: between its admission and its commit its table goes.
func TestAWriteAdmittedBeforeADropIsRefused(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	disable, err := fault.Enable("storage/before-commit", func() error {
		return errors.Join(e.SetTables(nil, 10), e.Dropper.DropAbsent())
	})
	Check(t, err)
	defer disable()
	if err := ApplyErr(e, Insert(TestTable, "k", "a", 1, "v")); !errors.Is(err, storeapi.ErrDropped) {
		t.Errorf("the write gave %v", err)
	}
	if n := Stored(t, e, TestTable); n != 0 {
		t.Errorf("%d keys are left of a dropped table", n)
	}
}

func TestRunBesideTheCollapseOfALargeRow(t *testing.T) {
	e := ExpiredTable(t, 1000, 1000)
	defer Must(fault.Enable(core.CollapseRead.Name(), func() error {
		Must(e.Sweep(t.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, Unpaced))
		return nil
	}))()
	m := Fresh(500)
	Check(t, e.CollapseLarge(append(append(keys.AppendPrefix(nil, TestTable, m.Token, m.Key), keys.MarkerRow), m.Rows[0].Clustering...)))
	if n := Stored(t, e, TestTable); n > 0 {
		t.Errorf("%d keys are back", n)
	}
}

func TestSweepBesideTheCollapseOfALargeRow(t *testing.T) {
	e := DeletedPartition(t, 1)
	defer Must(fault.Enable(core.CollapseRead.Name(), func() error {
		Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, row.Never, Unpaced))
		return nil
	}))()
	Check(t, e.CollapseLarge(append(keys.AppendPrefix(nil, TestTable, TokenOf([]byte("k")), []byte("k")), keys.MarkerRow, '0')))
	if n := Stored(t, e, TestTable); n > 0 {
		t.Errorf("%d keys are back", n)
	}
}
