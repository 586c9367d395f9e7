package core_test

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// TestMemTablesLeaveRoomForBlocks reads one row again and again while the memtables are larger than the block cache.
// Open scans hold memtables that were flushed since, as slow background jobs do.
func TestMemTablesLeaveRoomForBlocks(t *testing.T) { synctest.Test(t, memTablesLeaveRoomForBlocks) }

func memTablesLeaveRoomForBlocks(t *testing.T) {
	const cacheBytes = 2 << 20
	e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.CacheBytes, o.RowBytes, o.Shrink = cacheBytes, -1, 16 })
	defer func() { Check(t, e.Close()) }()
	Apply(t, e, Insert(TestTable, "large", "", 1, strings.Repeat("x", cacheBytes)), Insert(TestTable, "k", "", 1, "v"))
	Check(t, e.DB.Flush())
	var scans []io.Closer
	for range 5 {
		scan, err := e.DB.NewIter(nil)
		Check(t, err)
		scans = append(scans, scan)
		for range 8 { // fills a memtable of the full size
			Apply(t, e, Insert(TestTable, "large", "", 1, strings.Repeat("x", cacheBytes/4)))
		}
		Check(t, e.DB.Flush())
	}
	time.Sleep(2 * core.PaceSecondLook)
	ReadAll(t, e, Partition(TestTable, "k"))
	before := e.DB.Metrics()
	if before.MemTable.Size < cacheBytes {
		t.Fatalf("the memtable has %d bytes: this test shows nothing", before.MemTable.Size)
	}
	for range 10 {
		ReadAll(t, e, Partition(TestTable, "k"))
	}
	if misses := e.DB.Metrics().BlockCache.Misses - before.BlockCache.Misses; misses > 0 {
		t.Errorf("reading a row again missed the block cache %d times; memtables: %+v", misses, before.MemTable)
	}
	time.Sleep(time.Minute)
	for _, scan := range scans {
		Check(t, scan.Close())
	}
	time.Sleep(2 * core.PaceSecondLook)
	synctest.Wait()
	after := e.DB.Metrics().MemTable
	if room := e.Cache().MaxSize() - e.CacheRoom().Reserved() - int64(after.Size+after.ZombieSize); room > cacheBytes {
		t.Errorf("after the scans, blocks may take %d bytes", room)
	}
}

func TestBlocksGetHalfToAllOfTheCache(t *testing.T) {
	const memTable = 64 << 20
	for _, size := range []int64{8 << 20, 128 << 20, 256 << 20, 1 << 30} {
		var room core.CacheRoom
		cache := room.NewCache(size, memTable)
		for _, used := range []int64{0, 1 << 20, memTable, 2 * memTable, 9 * memTable, core.HeldMemTables * memTable, 0} {
			room.Follow(used)
			if got, want := cache.MaxSize()-room.Reserved()-used, max(size-used, size/2); got != want {
				t.Errorf("cache of %d, memtables of %d: blocks get %d bytes, want %d", size, used, got, want)
			}
		}
		cache.Unref()
	}
}
