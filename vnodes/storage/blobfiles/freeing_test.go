package blobfiles_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// halfExpiring is a KilobyteRow. Every other one expires at second 100.
func halfExpiring(i int) row.Mutation {
	m := KilobyteRow(i)
	cell, _ := row.View(m.Rows[0].Fragment).Find(1)
	if i%2 == 1 {
		cell.Expiry, cell.TTL = 100, 100
	}
	var b row.Builder
	b.Add(cell)
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

func expireHalf(t *testing.T, e *storage.Engine, _ *TightDisk) {
	Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: row.NoDeletion, FreeUpTo: TestNow}, TestNow*1e6, TestNow*1e6, Unpaced))
}

// Each blob file keeps half of its rows, so none can simply be deleted.
func TestSpaceOfRowsInBlobFilesReturns(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const files, rowsEach, bytes = 12, 300, 12 * 300 * 1000
	lowerHalf := vnodes.Range{Start: vnodes.MinToken, End: 0}
	for name, removeHalf := range map[string]func(*testing.T, *storage.Engine, *TightDisk){
		"expiry": expireHalf,
		"expiry on a full disk": func(t *testing.T, e *storage.Engine, fs *TightDisk) {
			fs.Set(TightFloor-1, false)
			expireHalf(t, e, fs)
		},
		"cleanup": func(t *testing.T, e *storage.Engine, _ *TightDisk) {
			Check(t, e.DeleteRange(TestTable, lowerHalf))
			SweepOnly(t, e)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := &TightDisk{FS: disk.Memory(), Free: 1 << 30}
			e := OpenSeparated(t, fs, func(o *core.Options) { o.DiskFloor = TightFloor })
			defer func() { Check(t, e.Close()) }()
			for i := range files {
				FlushEach(t, e, e.DB.Set, i*rowsEach, (i+1)*rowsEach, halfExpiring)
			}
			settleBlobs()
			if size := Must(e.Size(TestTable, lowerHalf)); size < bytes*4/10 || size > bytes*7/10 || len(storefile.AllBlobs(Must(e.SSTables()))) < files {
				t.Errorf("half of %d bytes are estimated as %d, or are not in blob files", bytes, size)
			}
			removeHalf(t, e, fs)
			time.Sleep(time.Minute)
			synctest.Wait()
			if size := e.FileBytes(); size < bytes*45/100 || size > bytes*65/100 {
				t.Errorf("%s: %d of %d bytes are left", name, size, bytes)
			}
		})
	}
}

// Blob files of the last level are up to half as large as the reserve, and deletions may have used a part of it.
func TestAFullDiskFreesLargeBlobFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, c := range map[string]struct {
		files, rowsEach int
		free            int64
		snapshot        bool
	}{
		"large files":             {files: 2, rowsEach: 2000, free: TightFloor - 1},
		"little of the reserve":   {files: 12, rowsEach: 300, free: TightFloor * 9 / 16},
		"nearly enough to resume": {files: 12, rowsEach: 300, free: TightFloor * 6 / 5},
		"a snapshot keeps files":  {files: 24, rowsEach: 300, free: TightFloor - 1, snapshot: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := &TightDisk{FS: disk.Memory(), Free: 1 << 30}
			e := OpenSeparated(t, fs, func(o *core.Options) { o.DiskFloor = TightFloor })
			defer func() { Check(t, e.Close()) }()
			for i := range c.files {
				FlushEach(t, e, e.DB.Set, i*c.rowsEach, (i+1)*c.rowsEach, halfExpiring)
			}
			settleBlobs()
			before := e.FileBytes()
			fs.Set(TightFloor-1, false)
			fs.Set(c.free, c.snapshot)
			expireHalf(t, e, fs)
			settleBlobs()
			free, least := fs.Add(0)
			if least < TightFloor/8*space.EighthsForLogs || free < TightFloor/8*space.EighthsToSweep {
				t.Errorf("%s: %d bytes are free, and only %d were", name, free, least)
			}
			if copied := e.Blobs.Rewriter().Rewritten().Load() + e.Blobs.Relocated().Load(); copied > before {
				t.Errorf("%s: %d bytes were rewritten, in a table of %d", name, copied, before)
			}
			if size := e.FileBytes(); !c.snapshot && (size < before*45/100 || size > before*65/100) {
				t.Errorf("%s: %d of %d bytes are left", name, size, before)
			}
		})
	}
}

func TestBlobFilesAreFreedSoonAfterTheDiskFillsUp(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		fs := &TightDisk{FS: disk.Memory(), Free: 1 << 30}
		e := OpenSeparated(t, fs, func(o *core.Options) { o.DiskFloor = TightFloor })
		defer func() { Check(t, e.Close()) }()
		FlushEach(t, e, e.DB.Set, 0, 2000, halfExpiring)
		FlushEach(t, e, e.DB.Set, 2000, 4000, halfExpiring)
		settleBlobs()
		before := e.FileBytes()
		fs.Set(TightFloor+TightFloor/16, false) // not full, but without room for any file
		expireHalf(t, e, fs)
		time.Sleep(3 * blobfiles.SurveyPause)
		if size := e.FileBytes(); size < before*9/10 {
			t.Fatalf("only %d of %d bytes are left before the disk is full", size, before)
		}
		fs.Set(TightFloor-1, false)
		time.Sleep(3 * blobfiles.SurveyPause)
		if size := e.FileBytes(); size > before*8/10 {
			t.Errorf("%d of %d bytes are left", size, before)
		}
	})
}

// sparseWithoutRoom returns a store whose blob files are half dead. Its disk is not full, but has no room for any of them.
func sparseWithoutRoom(t *testing.T) (*storage.Engine, *TightDisk) {
	fs := &TightDisk{FS: disk.Memory(), Free: 1 << 30}
	open := func() *storage.Engine {
		return OpenSeparated(t, fs, func(o *core.Options) { o.DiskFloor = TightFloor })
	}
	e := open()
	FlushEach(t, e, e.DB.Set, 0, 2000, halfExpiring)
	FlushEach(t, e, e.DB.Set, 2000, 4000, halfExpiring)
	settleBlobs()
	fs.Set(TightFloor+TightFloor/16, false)
	expireHalf(t, e, fs)
	Check(t, e.Close()) // the restart deletes the recycled logs
	e = open()
	t.Cleanup(func() { Check(t, e.Close()) })
	return e, fs
}

// The piece would seem to lose the space of the relocated rows, and stop the compaction that frees their old files.
func TestRelocationInTheReserveWaitsForOtherCompactions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e, fs := sparseWithoutRoom(t)
		e.Compactor.Turn <- struct{}{}
		fs.Set(TightFloor-1, false)
		settleBlobs()
		if n := e.Blobs.Relocated().Load(); n > 0 {
			t.Errorf("%d bytes were relocated during a piece", n)
		}
		<-e.Compactor.Turn
		settleBlobs()
		Check(t, e.Room())
	})
}

func TestRelocationInTheReserveKeepsLogsSmall(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e, fs := sparseWithoutRoom(t)
		fs.Set(TightFloor-1, false)
		settleBlobs()
		Check(t, e.Room())
		var logs int64
		for _, name := range Must(fs.List(e.Dir)) {
			if strings.HasSuffix(name, ".log") {
				logs += Must(fs.Stat(fs.PathJoin(e.Dir, name))).Size()
			}
		}
		if logs > TightFloor/8 {
			t.Errorf("logs take %d bytes of a reserve of %d", logs, TightFloor)
		}
	})
}

func TestBlobGarbageIsCountedAfterCompression(t *testing.T) {
	var m pebble.Metrics
	if got := storage.BlobGarbageBytes(&m); got != 0 {
		t.Errorf("a store without blob files has %v bytes of garbage", got)
	}
	m.BlobFiles.LiveSize, m.BlobFiles.ValueSize, m.BlobFiles.ReferencedValueSize = 100, 400, 200
	if got := storage.BlobGarbageBytes(&m); got != 50 {
		t.Errorf("half of 100 bytes on disk are counted as %v", got)
	}
}
