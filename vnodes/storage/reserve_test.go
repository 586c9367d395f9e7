package storage

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// tightDisk charges SSTables against its free space.
type tightDisk struct {
	disk.FS
	mu          sync.Mutex
	free, least int64
	linked      bool // hard links keep the space of removed files
}

type tightFile struct {
	vfs.File
	disk *tightDisk
}

func (f tightFile) Write(p []byte) (int, error) {
	f.disk.add(-int64(len(p)))
	return f.File.Write(p)
}

func (d *tightDisk) add(n int64) (free, least int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n < 0 || !d.linked {
		d.free += n
	}
	d.least = min(d.least, d.free)
	return d.free, d.least
}

func (d *tightDisk) set(free int64, linked bool) {
	d.mu.Lock()
	d.free, d.least, d.linked = free, free, linked
	d.mu.Unlock()
	<-time.After(2 * spacePeriod)
}

func (d *tightDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	if err == nil && storefile.IsData(name) {
		f = tightFile{f, d}
	}
	return f, err
}

func (d *tightDisk) Remove(name string) error {
	if info, err := d.Stat(name); err == nil && storefile.IsData(name) {
		d.add(info.Size())
	}
	return d.FS.Remove(name)
}

func (d *tightDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free, _ := d.add(0)
	return vfs.DiskUsage{AvailBytes: uint64(max(0, free)), TotalBytes: 1 << 30}, nil
}

const tightFloor, tightRows = 4 << 20, 1200

// halfDeleted returns a full store with a table of three times its reserve. Every other row is deleted, and those
// tombstones are in so many SSTables. Pebble compacts nothing by itself.
func halfDeleted(t *testing.T, files int) (*Engine, *tightDisk) {
	fs := &tightDisk{FS: disk.Crashable(), free: 1 << 30}
	e := openTest(t, fs, func(o *Options) { o.DiskFloor, o.Still = tightFloor, true })
	t.Cleanup(func() { check(t, e.Close()) })
	value, random := make([]byte, 10<<10), rand.NewChaCha8([32]byte{})
	for n := range tightRows {
		must(random.Read(value))
		if apply(t, e, spread(n, row.Cell{Column: 1, Timestamp: 1, Value: value})); n%100 == 99 {
			check(t, e.CompactTable(t.Context(), testTable))
		}
	}
	synctest.Wait()
	fs.set(tightFloor-1, false)
	for n := 1; n < tightRows; n += 2 {
		if apply(t, e, spread(n, row.Cell{Column: 1, Timestamp: 2, Kind: row.Tombstone})); (n+1)%(tightRows/files) == 0 {
			check(t, e.Flush(t.Context()))
		}
	}
	return e, fs
}

func sweepOnly(t *testing.T, e *Engine) {
	must(e.Sweep(t.Context(), testTable, row.Purge{Horizon: row.NoDeletion}, 3, 3, unpaced))
}

func TestCompactionStopsWhileItFreesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, fs := halfDeleted(t, 12)
		fs.set(tightFloor-1, true)
		for range 4 {
			sweepOnly(t, e)
			if err := e.CompactTable(t.Context(), testTable); !errors.Is(err, storeapi.ErrDiskFull) {
				t.Errorf("got %v, want ErrDiskFull", err)
			}
		}
		if free, _ := fs.add(0); free < tightFloor*5/8 {
			t.Errorf("only %d bytes are free", free)
		}
		fs.set(tightFloor-1, false)
		sweepOnly(t, e)
		synctest.Wait()
		apply(t, e, fresh(0))
		if size := must(e.Size(testTable, everything)); size > 7<<20 || stored(t, e, testTable) != tightRows {
			t.Errorf("%d bytes and %d rows are left", size, stored(t, e, testTable))
		}
	})
}

func TestCompactionLeavesRoomForTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, fs := halfDeleted(t, 1)
		if err := e.CompactTable(t.Context(), testTable); !errors.Is(err, storeapi.ErrDiskFull) {
			t.Errorf("got %v, want ErrDiskFull", err)
		}
		if free, least := fs.add(0); least < tightFloor/4-storefile.TableWriteBytes || free < tightFloor*7/8 {
			t.Errorf("%d bytes are free, and %d were", free, least)
		}
		if n := stored(t, e, testTable); n != tightRows {
			t.Errorf("%d rows are left", n)
		}
	})
}

func TestFullDiskAcceptsDeletesAndSweeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &tightDisk{FS: disk.Crashable(), free: 1 << 30}
		e := openTest(t, fs)
		defer func() { check(t, e.Close()) }()
		value, deletion := insert(testTable, "k", "a", 1, "v"), headerMutation(testTable, "k", row.Header{Deletion: 2})
		refused := func(ms ...row.Mutation) {
			t.Helper()
			if err := applyErr(e, ms...); !errors.Is(err, storeapi.ErrDiskFull) {
				t.Errorf("got %v, want ErrDiskFull", err)
			}
		}
		apply(t, e, value)
		fs.set(defaultDiskFloor-1, false)
		refused(deletion, value)
		refused(headerMutation(testTable, "k", row.Header{Static: value.Rows[0].Fragment}))
		apply(t, e, deletion)
		fs.set(defaultDiskFloor*9/16, false)
		refused(deletion)
		if sweepOnly(t, e); stored(t, e, testTable) != 1 {
			t.Error("the deleted row is still stored")
		}
	})
}
