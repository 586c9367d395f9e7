package core_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// cell is a mutation of row k/a with one cell of a map.
func cell(path, timestamp, size int) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: 1, Timestamp: int64(timestamp), Path: fmt.Appendf(nil, "%08d", path), Value: make([]byte, size)})
	return RowMutation(TestTable, "k", "a", b.Append(nil))
}

// While a large row is read to be collapsed, its own writes and others go on, and none of them is lost.
func TestALargeHotRowHoldsUpNobody(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	Apply(t, e, cell(0, 1, 2*stripes.SmallBytes))
	read, goOn := make(chan struct{}, 1), make(chan struct{})
	disable, err := fault.Enable("storage/collapse-read", func() error {
		read <- struct{}{}
		<-goOn
		return nil
	})
	Check(t, err)
	defer disable()
	for i := range stripes.HotWrites {
		Apply(t, e, cell(1+i, 2, 10))
	}
	<-read
	const more = 50 // every apply returns when its write is durable
	for i := range more {
		Apply(t, e, cell(1+stripes.HotWrites+i, 3, 10))
		Apply(t, e, Insert(TestTable, fmt.Sprint(i), "a", 1, "v"))
	}
	close(goOn)
	Settle(e)
	if n := e.Counts.Collapses().Load(); n != 1 {
		t.Errorf("%d collapses, want 1", n)
	}
	for range 2 {
		rows := ReadAll(t, e, Partition(TestTable, "k"))
		if n := row.View(rows[len(rows)-1].Row).Len(); n != 1+stripes.HotWrites+more {
			t.Fatalf("the row has %d cells, want %d", n, 1+stripes.HotWrites+more)
		}
		Check(t, e.Close())
		e = OpenTest(t, fs)
	}
	Check(t, e.Close())
}

// What has reached the limit takes no more, until something of it is deleted; other rows do. So it is with rows on disk and in memory, and with a partition's statics.
func TestAFullRowTakesNoMore(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, mutation := range map[string]func(fragment []byte) row.Mutation{
		"row":    func(f []byte) row.Mutation { return RowMutation(TestTable, "k", "a", f) },
		"memory": func(f []byte) row.Mutation { return RowMutation(MemoryTable, "k", "a", f) },
		"static": func(f []byte) row.Mutation {
			return HeaderMutation(TestTable, "k", row.Header{Deletion: row.NoDeletion, Static: f})
		},
	} {
		t.Run(name, func(t *testing.T) { testFull(t, mutation) })
	}
}

func testFull(t *testing.T, mutation func(fragment []byte) row.Mutation) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	admitted := func(m row.Mutation) error { return e.AdmitGrowth([]row.Mutation{m}) }
	part := func(i, size int) row.Mutation { return mutation(cell(i, 1, size).Rows[0].Fragment) }
	const parts = 3
	for i := range parts {
		Check(t, admitted(part(i, limits.Row/parts)))
		Apply(t, e, part(i, limits.Row/parts))
		Settle(e)
	}
	err := admitted(part(parts, 10))
	if !errors.Is(err, storeapi.ErrFull) || !strings.Contains(err.Error(), fmt.Sprint(limits.Row)) || !strings.Contains(err.Error(), fmt.Sprint(" ", limits.Row/1000)) {
		t.Fatalf("a write where 32 MiB are: %v, want an error with the size and the limit", err)
	}
	Check(t, admitted(Insert(TestTable, "k", "b", 1, "v")))
	var b row.Builder
	b.Add(row.Cell{Column: 1, Kind: row.Tombstone, Timestamp: 2, Path: fmt.Appendf(nil, "%08d", 0)})
	smaller := mutation(b.Append(nil))
	Check(t, admitted(smaller))
	Apply(t, e, smaller)
	Settle(e)
	Check(t, admitted(part(parts, 10)))
	if e.Stripes.Full.Any() {
		t.Error("a key is still taken for full")
	}
}
