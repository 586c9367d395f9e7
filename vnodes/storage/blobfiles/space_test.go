package blobfiles_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func blobFilesIn(fs disk.FS, dir string) []string {
	return slices.DeleteFunc(Must(fs.List(dir)), func(name string) bool { return !strings.HasSuffix(name, storefile.BlobSuffix) })
}

func TestFlushIsRetriedWhenABlobFileFindsNoSpace(t *testing.T) {
	for _, size := range []int{4 * storefile.TableWriteBytes, BlobRowBytes} { // the write fails amid the file, or at its end
		var writes atomic.Int64
		e := OpenBlobs(t, disk.Watch(disk.Crashable(), func(op disk.Op) error {
			if op.Phase == disk.Inside && strings.HasSuffix(op.Name, storefile.BlobSuffix) && writes.Add(1) <= 3 {
				return syscall.ENOSPC
			}
			return nil
		}))
		Apply(t, e, Insert(TestTable, "k", "", 1, strings.Repeat("x", size)))
		want := ReadAll(t, e, AllBlobRows)
		Check(t, e.Flush(t.Context()))
		if !slices.Equal(ReadAll(t, e, AllBlobRows), want) {
			t.Error("the row has changed")
		}
		Check(t, e.Close())
		if names := blobFilesIn(e.FS, e.Dir); len(names) != 1 {
			t.Errorf("a row of %d bytes has left the files %v", size, names)
		}
	}
}

// noDescriptors fails to open blob files so many times.
type noDescriptors struct {
	disk.FS
	failures atomic.Int64
}

func (f *noDescriptors) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, storefile.BlobSuffix) && f.failures.Add(-1) >= 0 {
		return nil, syscall.EMFILE
	}
	return f.FS.Open(name, options...)
}

func TestTooManyOpenFilesAreNoDamageToBlobFiles(t *testing.T) {
	fs := &noDescriptors{FS: disk.Crashable()}
	e := OpenBlobs(t, fs)
	defer func() { Check(t, e.Close()) }()
	WriteBlobs(t, e, 20)
	Apply(t, e, blobTombstone(0))
	fs.failures.Store(1)
	if err := e.CompactTable(t.Context(), TestTable); err != nil && !errors.Is(err, syscall.EMFILE) {
		t.Errorf("the compaction gave %v", err)
	}
	Check(t, e.CompactTable(t.Context(), TestTable))
	wantBlobRows(t, e, 19)
}

func TestFullDiskGetsTheSpaceOfBlobRowsBackAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := disk.Crashable()
		e := OpenBlobs(t, mem)
		WriteBlobs(t, e, 41) // the last row is replayed into an SSTable
		for i := range 40 {
			Apply(t, e, blobTombstone(i))
		}
		fs := &SmallDisk{FS: Must(disk.Cut{}.Clone(mem))}
		Check(t, e.Close())
		fs.Free.Store(space.DefaultFloor - 1)
		e = OpenBlobs(t, fs)
		defer func() { Check(t, e.Close()) }()
		settleBlobs()
		wantBlobRows(t, e, 0)
	})
}

// blobDisk has room for so many bytes of blob files above the reserve.
type blobDisk struct {
	disk.FS
	room int64
}

func (f blobDisk) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	free := space.DefaultFloor + f.room
	for _, name := range blobFilesIn(f, dir) {
		if info, err := f.Stat(f.PathJoin(dir, name)); err == nil {
			free -= info.Size()
		}
	}
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: 1 << 30}, nil
}

func TestRelocationNeverFillsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := blobDisk{disk.Crashable(), 240 * BlobRowBytes}
		e := OpenBlobs(t, blobDisk{disk.Watch(fs, func(op disk.Op) error {
			if op.Kind == "sync" && strings.HasSuffix(op.Name, storefile.BlobSuffix) &&
				Must(fs.GetDiskUsage("data")).AvailBytes < space.DefaultFloor {
				t.Errorf("%s takes from the reserve", op.Name)
			}
			return nil
		}), fs.room})
		defer func() { Check(t, e.Close()) }()
		WriteBlobs(t, e, 200)
		for i := range 200 {
			if i%5 < 3 {
				Apply(t, e, blobTombstone(i))
			}
		}
		settleBlobs()
		wantBlobRows(t, e, 80)
	})
}

func TestRaisingTheFormatWaitsForSpace(t *testing.T) {
	for _, kind := range []string{"create", "write", "rename"} {
		synctest.Test(t, func(t *testing.T) {
			var failures atomic.Int64
			fs := disk.Watch(disk.Crashable(), func(op disk.Op) error {
				if op.Kind == kind && op.Phase == disk.Before && strings.Contains(op.Name, storefile.FormatFile) && failures.Add(-1) >= 0 {
					return syscall.ENOSPC
				}
				return nil
			})
			e := Must(storage.Open(core.Options{FS: fs, Dir: "data"}))
			defer func() { Check(t, e.Close()) }()
			wantFormat := func(want int, err error) {
				if got := Must(storefile.CheckFormat(fs, "data")); got != want || err != nil {
					t.Errorf("after a failed %s the format is %d, want %d: %v", kind, got, want, err)
				}
			}
			failures.Store(3)
			wantFormat(storefile.SeriesFormat, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: Gauges()}))
			failures.Store(3)
			wantFormat(storefile.BlobFormat, e.SetTables(WithBlobs, 10))
		})
	}
}
