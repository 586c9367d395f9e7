package core_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
)

// TestMemoryRangeReadsStandStill: a cursor over a range sees what was there when it was made, and keeps nobody out.
func TestMemoryRangeReadsStandStill(t *testing.T) {
	table := core.NewMemTable(new(stripes.FullKeys))
	write := func(n int) {
		table.Apply([]row.Mutation{Insert(MemoryTable, fmt.Sprintf("k%04d", n), "a", 1, "v")}, MemoryTable)
	}
	for n := range 3 * core.MemChunk {
		write(2 * n)
	}
	lower, upper := keys.AppendRangeBounds(nil, nil, MemoryTable, Everything)
	c := core.NewMemCursor(table, lower, upper, false)
	seen := 0
	for ok := c.SeekGE(lower); ok; ok = c.Next() {
		write(2*seen + 1)
		seen++
	}
	Check(t, c.Close())
	if seen != 3*core.MemChunk {
		t.Errorf("the cursor saw %d items, want the %d that were there", seen, 3*core.MemChunk)
	}
}

// TestMemoryWritersWaitForPartitionReads: a page of one partition must not see half a batch.
func TestMemoryWritersWaitForPartitionReads(t *testing.T) {
	table := core.NewMemTable(new(stripes.FullKeys))
	m := Insert(MemoryTable, "k", "a", 1, "v")
	table.Apply([]row.Mutation{m}, MemoryTable)
	prefix := keys.AppendPrefix(nil, MemoryTable, m.Token, m.Key)
	c := core.NewMemCursor(table, prefix, keys.AppendPrefixEnd(nil, prefix), true)
	written := make(chan struct{})
	go func() {
		table.Apply([]row.Mutation{Insert(MemoryTable, "k", "b", 1, "v")}, MemoryTable)
		close(written)
	}()
	for range 1000 { // a writer that does not wait is done before these are over
		runtime.Gosched()
	}
	seen := 0
	for ok := c.SeekGE(prefix); ok; ok = c.Next() {
		seen++
	}
	Check(t, c.Close())
	<-written
	if seen != 1 {
		t.Errorf("the cursor saw %d rows, want the one that was there", seen)
	}
}
