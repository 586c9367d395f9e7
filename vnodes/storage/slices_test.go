package storage

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Each kind of work here takes many slices. Whenever it waits for one, it must hold no lock that a write needs.
func TestLongWorkWaitsWithoutLocks(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	check(t, setIndexes(e, plainIndex))
	var ms []row.Mutation
	for i := range 10_000 {
		ms = append(ms, insert(testTable, "k", strconv.Itoa(i), 1, "a"), insert(memoryTable, "k", strconv.Itoa(i), 1, "a"))
	}
	apply(t, e, ms...)
	check(t, e.Flush(t.Context()))
	memory := e.table(memoryTable).memory
	waitsOf := func(work func(ctx context.Context)) int64 {
		var waits atomic.Int64
		s := sched.New(sched.Options{Cores: 1, Yield: func(bool) {
			defer e.hot.lockAll()()
			if waits.Add(1); memory.mu.TryLock() {
				memory.mu.Unlock()
			} else {
				t.Error("a memory table is locked during a wait")
			}
		}})
		s.Served()
		work(s.ForJob(t.Context(), "test"))
		return waits.Load()
	}
	for name, work := range map[string]func(context.Context){
		"sweep": func(ctx context.Context) { must(e.Sweep(ctx, testTable, row.Purge{Horizon: 2}, 2, row.Never, unpaced)) },
		"audit": func(ctx context.Context) {
			check(t, e.Indexes.Audit(ctx, plainIndex.ID, true, func(storeapi.Audited) {}))
		},
	} {
		if waits := waitsOf(work); waits < 2 {
			t.Errorf("the %s waited %d times", name, waits)
		}
	}
	if waitsOf(func(ctx context.Context) { must(e.Integrity.Scrub(ctx, func(*Scrubbed, int) error { return nil })) }) == 0 {
		t.Error("the scrub never waited")
	}
	waitsOf(func(ctx context.Context) {
		must(e.Read(ctx, &storeapi.ReadSpec{Storage: memoryTable, Token: ms[1].Token, Key: ms[1].Key}, nil))
	})
}
