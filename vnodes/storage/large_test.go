package storage

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// settle returns when nobody is in the engine: no write waits for its sync, and no hot key to be collapsed.
func settle(e *Engine) {
	for e.active.Load() > 1 {
		runtime.Gosched()
	}
}

// cell is a mutation of row k/a with one cell of a map.
func cell(path, timestamp, size int) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: 1, Timestamp: int64(timestamp), Path: fmt.Appendf(nil, "%08d", path), Value: make([]byte, size)})
	return rowMutation(testTable, "k", "a", b.Append(nil))
}

// While a large row is read to be collapsed, its own writes and others go on, and none of them is lost.
func TestALargeHotRowHoldsUpNobody(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	apply(t, e, cell(0, 1, 2*smallBytes))
	read, goOn := make(chan struct{}, 1), make(chan struct{})
	disable, err := fault.Enable("storage/collapse-read", func() error {
		read <- struct{}{}
		<-goOn
		return nil
	})
	check(t, err)
	defer disable()
	for i := range hotWrites {
		apply(t, e, cell(1+i, 2, 10))
	}
	<-read
	const more = 50 // every apply returns when its write is durable
	for i := range more {
		apply(t, e, cell(1+hotWrites+i, 3, 10))
		apply(t, e, insert(testTable, fmt.Sprint(i), "a", 1, "v"))
	}
	close(goOn)
	settle(e)
	if n := e.counts.collapses.Load(); n != 1 {
		t.Errorf("%d collapses, want 1", n)
	}
	for range 2 {
		rows := readAll(t, e, partition(testTable, "k"))
		if n := row.View(rows[len(rows)-1].row).Len(); n != 1+hotWrites+more {
			t.Fatalf("the row has %d cells, want %d", n, 1+hotWrites+more)
		}
		check(t, e.Close())
		e = openTest(t, fs)
	}
	check(t, e.Close())
}

// A larger key is collapsed after more writes: each costs its share of what is rewritten.
func TestLargeKeysAreCollapsedLessOften(t *testing.T) {
	for _, c := range []struct {
		size, writes int // until it is collapsed
		step         hotStep
	}{
		{0, hotWrites, collapseSmall}, {smallBytes / 2, hotWrites + 16, collapseSmall}, {1 << 20, hotWrites + 512, collapseLarge}, {12 << 20, hotWrites + 4096, collapseLarge},
	} {
		var h hotKeys
		hash := uint64(0x1234_5678_9abc_def0)
		h.count(hash, 10, bytesPerWrite)
		h.learn(hash, c.size)
		writes := 1
		step := leaveKey
		for step == leaveKey && writes < 10_000 {
			step = h.count(hash, 10, bytesPerWrite)
			writes++
		}
		if writes != c.writes || step != c.step {
			t.Errorf("a key of %d bytes: step %d after %d writes, want %d after %d", c.size, step, writes, c.step, c.writes)
		}
	}
}

// What has reached the limit takes no more, until something of it is deleted; other rows do. So it is with rows on disk and in memory, and with a partition's statics.
func TestAFullRowTakesNoMore(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, mutation := range map[string]func(fragment []byte) row.Mutation{
		"row":    func(f []byte) row.Mutation { return rowMutation(testTable, "k", "a", f) },
		"memory": func(f []byte) row.Mutation { return rowMutation(memoryTable, "k", "a", f) },
		"static": func(f []byte) row.Mutation {
			return headerMutation(testTable, "k", row.Header{Deletion: row.NoDeletion, Static: f})
		},
	} {
		t.Run(name, func(t *testing.T) { testFull(t, mutation) })
	}
}

func testFull(t *testing.T, mutation func(fragment []byte) row.Mutation) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	admitted := func(m row.Mutation) error { return e.AdmitGrowth([]row.Mutation{m}) }
	part := func(i, size int) row.Mutation { return mutation(cell(i, 1, size).Rows[0].Fragment) }
	const parts = 3
	for i := range parts {
		check(t, admitted(part(i, limits.Row/parts)))
		apply(t, e, part(i, limits.Row/parts))
		settle(e)
	}
	err := admitted(part(parts, 10))
	if !errors.Is(err, storeapi.ErrFull) || !strings.Contains(err.Error(), fmt.Sprint(limits.Row)) || !strings.Contains(err.Error(), fmt.Sprint(" ", limits.Row/1000)) {
		t.Fatalf("a write where 32 MiB are: %v, want an error with the size and the limit", err)
	}
	check(t, admitted(insert(testTable, "k", "b", 1, "v")))
	var b row.Builder
	b.Add(row.Cell{Column: 1, Kind: row.Tombstone, Timestamp: 2, Path: fmt.Appendf(nil, "%08d", 0)})
	smaller := mutation(b.Append(nil))
	check(t, admitted(smaller))
	apply(t, e, smaller)
	settle(e)
	check(t, admitted(part(parts, 10)))
	if n := e.hot.full.n.Load(); n != 0 {
		t.Errorf("%d keys are full, want none", n)
	}
}
