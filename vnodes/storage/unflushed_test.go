package storage

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestUnflushedBytesMoveToTheSizeAtAFlush(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	const value = 1000
	for round := range 2 {
		apply(t, e, insert(testTable, "k", uint32Key(round), 1, strings.Repeat("v", value)), insert(memoryTable, "k", "", 1, "v"))
		if got := e.UnflushedBytes(testTable); got < value || got > 2*value || e.Usage().Unflushed != got {
			t.Errorf("round %d: the table has %d unflushed bytes, and the store %d", round, got, e.Usage().Unflushed)
		}
		check(t, e.Flush(t.Context()))
		if left, size := e.Usage().Unflushed, must(e.Size(testTable, vnodes.Range{})); left != 0 || size == 0 {
			t.Errorf("round %d: after a flush, %d bytes are unflushed, and %d are in files", round, left, size)
		}
	}
}

func TestATableHasNoneOfItsNeighboursBytes(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	check(t, e.SetTables(map[row.StorageID]TableKind{1: OnDisk, 2: OnDisk, 3: OnDisk}, 10))
	apply(t, e, insert(1, "k", "", 1, "v"))
	for i := range 20 {
		apply(t, e, insert(3, uint32Key(i), "", 1, "v"))
	}
	check(t, e.Flush(t.Context()))
	apply(t, e, insert(2, "k", "", 1, "not flushed"))
	if must(e.Size(2, everything)) == 0 {
		t.Fatal("the tables share no block")
	}
	small, empty, larger := must(e.TableBytes(1)), must(e.TableBytes(2)), must(e.TableBytes(3))
	if small == 0 || small > 100 || empty != 0 || larger <= small {
		t.Errorf("1, 0 and 20 rows have %d, %d and %d bytes", small, empty, larger)
	}
}
