package storage

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// TestMemTablesLeaveRoomForBlocks reads one row again and again while the memtables are larger than the block cache.
// Open scans hold memtables that were flushed since, as slow background jobs do.
func TestMemTablesLeaveRoomForBlocks(t *testing.T) { synctest.Test(t, memTablesLeaveRoomForBlocks) }

func memTablesLeaveRoomForBlocks(t *testing.T) {
	const cacheBytes = 2 << 20
	e := openTest(t, disk.Crashable(), func(o *Options) { o.CacheBytes, o.RowBytes, o.shrink = cacheBytes, -1, 16 })
	defer func() { check(t, e.Close()) }()
	apply(t, e, insert(testTable, "large", "", 1, strings.Repeat("x", cacheBytes)), insert(testTable, "k", "", 1, "v"))
	check(t, e.db.Flush())
	var scans []io.Closer
	for range 5 {
		scan, err := e.db.NewIter(nil)
		check(t, err)
		scans = append(scans, scan)
		for range 8 { // fills a memtable of the full size
			apply(t, e, insert(testTable, "large", "", 1, strings.Repeat("x", cacheBytes/4)))
		}
		check(t, e.db.Flush())
	}
	time.Sleep(2 * paceSecondLook)
	readAll(t, e, partition(testTable, "k"))
	before := e.db.Metrics()
	if before.MemTable.Size < cacheBytes {
		t.Fatalf("the memtable has %d bytes: this test shows nothing", before.MemTable.Size)
	}
	for range 10 {
		readAll(t, e, partition(testTable, "k"))
	}
	if misses := e.db.Metrics().BlockCache.Misses - before.BlockCache.Misses; misses > 0 {
		t.Errorf("reading a row again missed the block cache %d times; memtables: %+v", misses, before.MemTable)
	}
	time.Sleep(time.Minute)
	for _, scan := range scans {
		check(t, scan.Close())
	}
	time.Sleep(2 * paceSecondLook)
	synctest.Wait()
	after := e.db.Metrics().MemTable
	if room := e.cache.MaxSize() - e.cacheRoom.reserved - int64(after.Size+after.ZombieSize); room > cacheBytes {
		t.Errorf("after the scans, blocks may take %d bytes", room)
	}
}

func TestBlocksGetHalfToAllOfTheCache(t *testing.T) {
	const memTable = 64 << 20
	for _, size := range []int64{8 << 20, 128 << 20, 256 << 20, 1 << 30} {
		var room cacheRoom
		cache := room.newCache(size, memTable)
		for _, used := range []int64{0, 1 << 20, memTable, 2 * memTable, 9 * memTable, heldMemTables * memTable, 0} {
			room.follow(used)
			if got, want := cache.MaxSize()-room.reserved-used, max(size-used, size/2); got != want {
				t.Errorf("cache of %d, memtables of %d: blocks get %d bytes, want %d", size, used, got, want)
			}
		}
		cache.Unref()
	}
}
