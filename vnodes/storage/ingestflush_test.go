package storage

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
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
	if maxMemTableBytes < memTableBytes {
		t.Skip("so many memtables of the full size would stop all writes")
	}
	file, _ := oneFile(t)
	var flushes sync.RWMutex
	e := openTest(t, heldFlushFS{disk.Crashable(), &flushes}, func(o *Options) { o.shrink = 1 })
	defer func() { check(t, e.Close()) }()
	in := e.NewIngest(testTable, everything, 0)
	check(t, in.Add(file))
	flushes.Lock()
	for range stopWritesMemTables - 1 {
		apply(t, e, insert(testTable, "k", "c", 1, "old"))
		must(e.db.AsyncFlush())
	}
	ctx, committed := awaitedContext{t.Context(), make(chan struct{}, 1)}, make(chan error)
	go func() { committed <- in.Under(ctx).Commit() }()
	<-ctx.awaited
	apply(t, e, insert(testTable, "k", "d", 1, "beside"))
	flushes.Unlock()
	check(t, <-committed)
	if got := values(readAll(t, e, partition(testTable, "k"))); !slices.Equal(got, []string{"k/c=new", "k/d=beside"}) {
		t.Errorf("got %v", got)
	}
}
