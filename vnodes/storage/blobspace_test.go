package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

func blobFilesIn(fs disk.FS, dir string) []string {
	return slices.DeleteFunc(must(fs.List(dir)), func(name string) bool { return !strings.HasSuffix(name, storefile.BlobSuffix) })
}

func TestFlushIsRetriedWhenABlobFileFindsNoSpace(t *testing.T) {
	for _, size := range []int{4 * storefile.TableWriteBytes, blobRowBytes} { // the write fails amid the file, or at its end
		var writes atomic.Int64
		e := openBlobs(t, disk.Watch(disk.Crashable(), func(op disk.Op) error {
			if op.Phase == disk.Inside && strings.HasSuffix(op.Name, storefile.BlobSuffix) && writes.Add(1) <= 3 {
				return syscall.ENOSPC
			}
			return nil
		}))
		apply(t, e, insert(testTable, "k", "", 1, strings.Repeat("x", size)))
		want := readAll(t, e, allBlobRows)
		check(t, e.Flush(t.Context()))
		if !slices.Equal(readAll(t, e, allBlobRows), want) {
			t.Error("the row has changed")
		}
		check(t, e.Close())
		if names := blobFilesIn(e.fs, e.dir); len(names) != 1 {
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
	e := openBlobs(t, fs)
	defer func() { check(t, e.Close()) }()
	writeBlobs(t, e, 20)
	apply(t, e, blobTombstone(0))
	fs.failures.Store(1)
	if err := e.CompactTable(t.Context(), testTable); err != nil && !errors.Is(err, syscall.EMFILE) {
		t.Errorf("the compaction gave %v", err)
	}
	check(t, e.CompactTable(t.Context(), testTable))
	wantBlobRows(t, e, 19)
}

func TestFullDiskGetsTheSpaceOfBlobRowsBackAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := disk.Crashable()
		e := openBlobs(t, mem)
		writeBlobs(t, e, 41) // the last row is replayed into an SSTable
		for i := range 40 {
			apply(t, e, blobTombstone(i))
		}
		fs := &smallDisk{FS: must(disk.Cut{}.Clone(mem))}
		check(t, e.Close())
		fs.free.Store(defaultDiskFloor - 1)
		e = openBlobs(t, fs)
		defer func() { check(t, e.Close()) }()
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
	free := defaultDiskFloor + f.room
	for _, name := range blobFilesIn(f, dir) {
		if info, err := f.Stat(f.PathJoin(dir, name)); err == nil {
			free -= info.Size()
		}
	}
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: 1 << 30}, nil
}

func TestRelocationNeverFillsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := blobDisk{disk.Crashable(), 240 * blobRowBytes}
		e := openBlobs(t, blobDisk{disk.Watch(fs, func(op disk.Op) error {
			if op.Kind == "sync" && strings.HasSuffix(op.Name, storefile.BlobSuffix) &&
				must(fs.GetDiskUsage("data")).AvailBytes < defaultDiskFloor {
				t.Errorf("%s takes from the reserve", op.Name)
			}
			return nil
		}), fs.room})
		defer func() { check(t, e.Close()) }()
		writeBlobs(t, e, 200)
		for i := range 200 {
			if i%5 < 3 {
				apply(t, e, blobTombstone(i))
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
				if op.Kind == kind && op.Phase == disk.Before && strings.Contains(op.Name, formatFile) && failures.Add(-1) >= 0 {
					return syscall.ENOSPC
				}
				return nil
			})
			e := must(Open(Options{FS: fs, Dir: "data"}))
			defer func() { check(t, e.Close()) }()
			wantFormat := func(want int, err error) {
				if got := must(checkFormat(fs, "data")); got != want || err != nil {
					t.Errorf("after a failed %s the format is %d, want %d: %v", kind, got, want, err)
				}
			}
			failures.Store(3)
			wantFormat(seriesFormat, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: gauges()}))
			failures.Store(3)
			wantFormat(blobFormat, e.SetTables(withBlobs, 10))
		})
	}
}
