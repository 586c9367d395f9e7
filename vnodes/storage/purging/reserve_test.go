package purging_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// halfDeleted returns a full store with a table of three times its reserve. Every other row is deleted, and those
// tombstones are in so many SSTables. Pebble compacts nothing by itself.
func halfDeleted(t *testing.T, files int) (*storage.Engine, *TightDisk) {
	fs := &TightDisk{FS: disk.Crashable(), Free: 1 << 30}
	e := OpenTest(t, fs, func(o *core.Options) { o.DiskFloor, o.Still = TightFloor, true })
	t.Cleanup(func() { Check(t, e.Close()) })
	value, random := make([]byte, 10<<10), rand.NewChaCha8([32]byte{})
	for n := range TightRows {
		Must(random.Read(value))
		if Apply(t, e, Spread(n, row.Cell{Column: 1, Timestamp: 1, Value: value})); n%100 == 99 {
			Check(t, e.CompactTable(t.Context(), TestTable))
		}
	}
	synctest.Wait()
	fs.Set(TightFloor-1, false)
	for n := 1; n < TightRows; n += 2 {
		if Apply(t, e, Spread(n, row.Cell{Column: 1, Timestamp: 2, Kind: row.Tombstone})); (n+1)%(TightRows/files) == 0 {
			Check(t, e.Flush(t.Context()))
		}
	}
	return e, fs
}

func TestCompactionStopsWhileItFreesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, fs := halfDeleted(t, 12)
		fs.Set(TightFloor-1, true)
		for range 4 {
			SweepOnly(t, e)
			if err := e.CompactTable(t.Context(), TestTable); !errors.Is(err, storeapi.ErrDiskFull) {
				t.Errorf("got %v, want ErrDiskFull", err)
			}
		}
		if free, _ := fs.Add(0); free < TightFloor*5/8 {
			t.Errorf("only %d bytes are free", free)
		}
		fs.Set(TightFloor-1, false)
		SweepOnly(t, e)
		synctest.Wait()
		Apply(t, e, Fresh(0))
		if size := Must(e.Size(TestTable, Everything)); size > 7<<20 || Stored(t, e, TestTable) != TightRows {
			t.Errorf("%d bytes and %d rows are left", size, Stored(t, e, TestTable))
		}
	})
}

func TestCompactionLeavesRoomForTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, fs := halfDeleted(t, 1)
		if err := e.CompactTable(t.Context(), TestTable); !errors.Is(err, storeapi.ErrDiskFull) {
			t.Errorf("got %v, want ErrDiskFull", err)
		}
		if free, least := fs.Add(0); least < TightFloor/4-storefile.TableWriteBytes || free < TightFloor*7/8 {
			t.Errorf("%d bytes are free, and %d were", free, least)
		}
		if n := Stored(t, e, TestTable); n != TightRows {
			t.Errorf("%d rows are left", n)
		}
	})
}

func TestFullDiskAcceptsDeletesAndSweeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &TightDisk{FS: disk.Crashable(), Free: 1 << 30}
		e := OpenTest(t, fs)
		defer func() { Check(t, e.Close()) }()
		value, deletion := Insert(TestTable, "k", "a", 1, "v"), HeaderMutation(TestTable, "k", row.Header{Deletion: 2})
		refused := func(ms ...row.Mutation) {
			t.Helper()
			if err := ApplyErr(e, ms...); !errors.Is(err, storeapi.ErrDiskFull) {
				t.Errorf("got %v, want ErrDiskFull", err)
			}
		}
		Apply(t, e, value)
		fs.Set(space.DefaultFloor-1, false)
		refused(deletion, value)
		refused(HeaderMutation(TestTable, "k", row.Header{Static: value.Rows[0].Fragment}))
		Apply(t, e, deletion)
		fs.Set(space.DefaultFloor*9/16, false)
		refused(deletion)
		if SweepOnly(t, e); Stored(t, e, TestTable) != 1 {
			t.Error("the deleted row is still stored")
		}
	})
}
