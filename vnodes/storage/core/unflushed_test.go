package core_test

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestUnflushedBytesMoveToTheSizeAtAFlush(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	const value = 1000
	for round := range 2 {
		Apply(t, e, Insert(TestTable, "k", Uint32Key(round), 1, strings.Repeat("v", value)), Insert(MemoryTable, "k", "", 1, "v"))
		if got := e.UnflushedBytes(TestTable); got < value || got > 2*value || e.Usage().Unflushed != got {
			t.Errorf("round %d: the table has %d unflushed bytes, and the store %d", round, got, e.Usage().Unflushed)
		}
		Check(t, e.Flush(t.Context()))
		if left, size := e.Usage().Unflushed, Must(e.Size(TestTable, vnodes.Range{})); left != 0 || size == 0 {
			t.Errorf("round %d: after a flush, %d bytes are unflushed, and %d are in files", round, left, size)
		}
	}
}

func TestATableHasNoneOfItsNeighboursBytes(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{1: core.OnDisk, 2: core.OnDisk, 3: core.OnDisk}, 10))
	Apply(t, e, Insert(1, "k", "", 1, "v"))
	for i := range 20 {
		Apply(t, e, Insert(3, Uint32Key(i), "", 1, "v"))
	}
	Check(t, e.Flush(t.Context()))
	Apply(t, e, Insert(2, "k", "", 1, "not flushed"))
	if Must(e.Size(2, Everything)) == 0 {
		t.Fatal("the tables share no block")
	}
	small, empty, larger := Must(e.TableBytes(1)), Must(e.TableBytes(2)), Must(e.TableBytes(3))
	if small == 0 || small > 100 || empty != 0 || larger <= small {
		t.Errorf("1, 0 and 20 rows have %d, %d and %d bytes", small, empty, larger)
	}
}
