package core_test

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// heldFlushFS has flushes wait while its lock is held.
type heldFlushFS struct {
	disk.FS
	held *sync.RWMutex
}

func (fs heldFlushFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-memtable-flush" {
		fs.held.RLock()
		defer fs.held.RUnlock()
	}
	return fs.FS.Create(name, category)
}

// awaitedContext signals when somebody begins to wait under it.
type awaitedContext struct {
	context.Context
	awaited chan struct{}
}

func (c awaitedContext) Done() <-chan struct{} {
	background.Signal(c.awaited)
	return c.Context.Done()
}

func TestWritersPassAnIngestThatWaitsForAFlush(t *testing.T) {
	if core.MaxMemTableBytes < core.MemTableBytes {
		t.Skip("so many memtables of the full size would stop all writes")
	}
	file, _ := OneFile(t)
	var flushes sync.RWMutex
	e := OpenTest(t, heldFlushFS{disk.Crashable(), &flushes}, func(o *core.Options) { o.Shrink = 1 })
	defer func() { Check(t, e.Close()) }()
	in := e.NewIngest(TestTable, Everything, 0)
	Check(t, in.Add(file))
	flushes.Lock()
	for range core.StopWritesMemTables - 1 {
		Apply(t, e, Insert(TestTable, "k", "c", 1, "old"))
		Must(e.DB.AsyncFlush())
	}
	ctx, committed := awaitedContext{t.Context(), make(chan struct{}, 1)}, make(chan error)
	go func() { committed <- in.Under(ctx).Commit() }()
	<-ctx.awaited
	Apply(t, e, Insert(TestTable, "k", "d", 1, "beside"))
	flushes.Unlock()
	Check(t, <-committed)
	if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); !slices.Equal(got, []string{"k/c=new", "k/d=beside"}) {
		t.Errorf("got %v", got)
	}
}
