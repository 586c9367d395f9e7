package blobfiles_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readCounts is a file system that counts the calls on data files.
type readCounts struct {
	vfs.FS
	openBlobs, blobReads, tableReads, prefetched atomic.Int64
}

type countedReads struct {
	vfs.File
	counts *readCounts
	isBlob bool
	ahead  atomic.Int64 // the end of the last Prefetch
}

func (c *readCounts) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.Open(name, options...)
	if err != nil || !storefile.IsData(name) {
		return f, err
	}
	counted := &countedReads{File: f, counts: c, isBlob: strings.HasSuffix(name, storefile.BlobSuffix)}
	if counted.isBlob {
		c.openBlobs.Add(1)
	}
	return counted, nil
}

func (f *countedReads) ReadAt(p []byte, offset int64) (int, error) {
	if !f.isBlob {
		f.counts.tableReads.Add(1)
	} else if f.counts.blobReads.Add(1); offset+int64(len(p)) <= f.ahead.Load() {
		f.counts.prefetched.Add(1)
	}
	return f.File.ReadAt(p, offset)
}

func (f *countedReads) Prefetch(offset, length int64) error {
	f.ahead.Store(offset + length)
	return nil
}

func (f *countedReads) Close() error {
	if f.isBlob {
		f.counts.openBlobs.Add(-1)
	}
	return f.File.Close()
}

func readKilobyteRows(t *testing.T, e *storage.Engine, rows int) {
	for i := range rows {
		m := KilobyteRow(i)
		if got := ValueOrNil(t, e.Direct, OnlyKey(&m)); !bytes.Equal(got, m.Rows[0].Fragment) {
			t.Errorf("row %d differs", i)
			return
		}
	}
}

func TestScanReadsEachBlockOfBlobFilesOnce(t *testing.T) {
	NeedsDirect(t)
	const files, rowsEach, rowsPerBlock = 20, 210, 7
	fs := &readCounts{FS: disk.Memory()}
	e := OpenSeparated(t, fs, Uncompacted, func(o *core.Options) { o.CacheBytes = 256 << 10 })
	defer func() { Check(t, e.Close()) }()
	Interleave(t, e, files, rowsEach)
	spec := AllBlobRows
	spec.ByteLimit = 10_000 // fewer rows than there are files, so blocks have to outlast their pages
	rows, reads := len(Values(ReadAll(t, e, spec))), int(fs.blobReads.Load())
	if most := rows/rowsPerBlock + 2*files; rows != files*rowsEach || reads > most {
		t.Errorf("%d rows took %d reads, want %d", rows, reads, most)
	}
	if waited := reads - int(fs.prefetched.Load()); waited > 5*files {
		t.Errorf("%d of %d reads were not announced to the kernel", waited, reads)
	}
	t.Logf("%d rows took %d reads, of which %d were announced", rows, reads, fs.prefetched.Load())
}

func TestCompactionReadsEachBlockOfBlobFilesOnce(t *testing.T) {
	NeedsDirect(t)
	const files, rowsEach, rowsPerBlock = 20, 70, 7
	compressible := func(i int) row.Mutation {
		return Scattered(Insert(TestTable, fmt.Sprint(i), "", 1, strings.Repeat(fmt.Sprintf("%5d", i), 200)))
	}
	for name, of := range map[string]func(int) row.Mutation{"random": KilobyteRow, "compressible": compressible} {
		e := OpenSeparated(t, disk.Memory(), Uncompacted, func(o *core.Options) { o.CacheBytes = 256 << 20 })
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.Snappy}, 10))
		for i := range files {
			FlushEach(t, e, e.DB.Set, i*rowsEach, (i+1)*rowsEach, of)
		}
		lower, upper := keys.TableSpan(TestTable)
		e.Blobs.Want(pebble.KeyRange{Start: lower, End: upper})
		Check(t, e.DB.Compact(t.Context(), lower, upper, false))
		reads, left := e.Direct.Blobs.Reads(), len(storefile.AllBlobs(Must(e.SSTables())))
		if most := uint64(files*rowsEach/rowsPerBlock + 2*files); reads > most || left != 1 {
			t.Errorf("%s: %d reads, want %d; %d blob files are left", name, reads, most, left)
		}
		for i := range files * rowsEach {
			if m := of(i); !bytes.Equal(ValueOrNil(t, e.Direct, OnlyKey(&m)), m.Rows[0].Fragment) {
				t.Fatalf("%s: row %d differs", name, i)
			}
		}
		Check(t, e.Close())
	}
}

func TestRowInABlobFileIsOneRead(t *testing.T) {
	NeedsDirect(t)
	const files, rowsEach, descriptors = 30, 50, 16
	synctest.Test(t, func(t *testing.T) {
		fs := &readCounts{FS: disk.Memory()}
		e := OpenSeparated(t, fs, Uncompacted, func(o *core.Options) { o.CacheBytes, o.OpenTables = 1<<20, descriptors })
		defer func() { Check(t, e.Close()) }()
		Interleave(t, e, files, rowsEach)
		readKilobyteRows(t, e, files*rowsEach)
		fs.blobReads.Store(0)
		fs.tableReads.Store(0)
		direct := e.Direct.Reads()
		readKilobyteRows(t, e, files*rowsEach)
		got := []int64{int64(e.Direct.Reads() - direct), fs.blobReads.Load(), fs.tableReads.Load()}
		if want := []int64{files * rowsEach, files * rowsEach, 0}; !slices.Equal(got, want) {
			t.Errorf("direct reads, reads of blob files and of SSTables: %v, want %v", got, want)
		}
		if n := fs.openBlobs.Load(); n > descriptors {
			t.Errorf("%d blob files are open", n)
		}
		Check(t, e.SetTables(nil, 10))
		settleBlobs()
		Check(t, e.DB.Compact(t.Context(), []byte{0}, []byte{1}, false))
		settleBlobs()
		if n := fs.openBlobs.Load(); n > 0 {
			t.Errorf("%d deleted blob files are open, and keep their disk space", n)
		}
	})
}

// The caches are so small that each reader evicts what the others are using.
func TestConcurrentReadsOfBlobFiles(t *testing.T) {
	fs := &readCounts{FS: disk.Memory()}
	e := OpenSeparated(t, fs, Uncompacted, func(o *core.Options) { o.CacheBytes, o.OpenTables = 32<<10, 4 })
	Interleave(t, e, 8, 200)
	want := ReadAll(t, e, AllBlobRows)
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() { readKilobyteRows(t, e, 1600) })
		readers.Go(func() {
			if !slices.Equal(ReadAll(t, e, AllBlobRows), want) {
				t.Error("a scan differs")
			}
		})
	}
	readers.Wait()
	if Check(t, e.Close()); fs.openBlobs.Load() != 0 {
		t.Errorf("%d blob files are still open", fs.openBlobs.Load())
	}
}

// No replica is asked here, so whatever is there in the end was salvaged.
func TestBlobFileHealsAfterAMergeMetItsDamage(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for kind, how := range BlobDamages(rand.New(rand.NewPCG(1, 0))) {
		synctest.Test(t, func(t *testing.T) {
			fs, damage := DamagedUnderUpdates(t, how)
			e := OpenSeparated(t, fs, Healing, Uncompacted)
			defer func() { Check(t, e.Close()) }()
			e.Integrity.Offline = false
			damage()
			if _, err := e.Read(t.Context(), &AllBlobRows, nil); !errors.Is(err, storeapi.ErrDamaged) {
				t.Fatalf("damage %d, a read: %v", kind, err)
			}
			if err := e.DB.Compact(t.Context(), []byte{0}, []byte{1}, false); !errors.Is(err, storeapi.ErrDamaged) {
				t.Fatalf("damage %d, a compaction: %v", kind, err)
			}
			CutOutSuspects(t, e)
			if n := len(e.Loss().Spans); n > integrity.MaxBlobSpans {
				t.Errorf("damage %d: %d spans are lost", kind, n)
			}
			RegainFrom(t, e, nil)
			if large, later := CountCells(t, e); later != 600 || large < 400 || kind == 0 && large < 590 {
				t.Errorf("damage %d: %d large cells and %d later ones are left", kind, large, later)
			}
		})
	}
}

func TestRepairOfALostBlobFileKeepsTheRowsBetween(t *testing.T) {
	fs, damage := DamagedUnderUpdates(t, func([]byte) []byte { return nil })
	damage()
	e := Must(storage.OpenToScrub(core.Options{FS: fs, Dir: "data"}))
	Check(t, errors.Join(e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)), e.Close()))
	e = OpenSeparated(t, fs, func(o *core.Options) { o.Still = true })
	defer func() { Check(t, e.Close()) }()
	if large, _ := CountCells(t, e); large != 400 || len(Scrubbed(t, e)) > 0 || len(Must(e.Lost())) != 1 {
		t.Errorf("%d rows are left; damage: %v; lost: %v", large, Scrubbed(t, e), Must(e.Lost()))
	}
}
