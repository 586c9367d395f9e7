package core_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Each kind of work here takes many slices. Whenever it waits for one, it must hold no lock that a write needs.
func TestLongWorkWaitsWithoutLocks(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Check(t, SetIndexes(e, PlainIndex))
	var ms []row.Mutation
	for i := range 10_000 {
		ms = append(ms, Insert(TestTable, "k", strconv.Itoa(i), 1, "a"), Insert(MemoryTable, "k", strconv.Itoa(i), 1, "a"))
	}
	Apply(t, e, ms...)
	Check(t, e.Flush(t.Context()))
	memory := e.Table(MemoryTable).Memory
	waitsOf := func(work func(ctx context.Context)) int64 {
		var waits atomic.Int64
		s := sched.New(sched.Options{Cores: 1, Yield: func(bool) {
			defer e.Stripes.LockAll()()
			if waits.Add(1); memory.Mu().TryLock() {
				memory.Mu().Unlock()
			} else {
				t.Error("a memory table is locked during a wait")
			}
		}})
		s.Served()
		work(s.ForJob(t.Context(), "test"))
		return waits.Load()
	}
	for name, work := range map[string]func(context.Context){
		"sweep": func(ctx context.Context) { Must(e.Sweep(ctx, TestTable, row.Purge{Horizon: 2}, 2, row.Never, Unpaced)) },
		"audit": func(ctx context.Context) {
			Check(t, e.Indexes.Audit(ctx, PlainIndex.ID, true, func(storeapi.Audited) {}))
		},
	} {
		if waits := waitsOf(work); waits < 2 {
			t.Errorf("the %s waited %d times", name, waits)
		}
	}
	if waitsOf(func(ctx context.Context) {
		Must(e.Integrity.Scrub(ctx, func(*integrity.Scrubbed, int) error { return nil }))
	}) == 0 {
		t.Error("the scrub never waited")
	}
	waitsOf(func(ctx context.Context) {
		Must(e.Read(ctx, &storeapi.ReadSpec{Storage: MemoryTable, Token: ms[1].Token, Key: ms[1].Key}, nil))
	})
}
