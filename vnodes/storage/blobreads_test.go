package storage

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

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// openSeparated opens a store whose test table has its large rows in blob files.
func openSeparated(t *testing.T, fs disk.FS, change ...func(*Options)) *Engine {
	e := openTest(t, fs, append(change, func(o *Options) { o.EagerBlobBytes = largeRowBytes })...)
	e.AllowRowBlobs()
	return e
}

// kilobyteRow is an incompressible row with a token of its own.
func kilobyteRow(i int) row.Mutation {
	value := make([]byte, 1000)
	must(rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)}).Read(value))
	m := insert(testTable, fmt.Sprint(i), "", 1, string(value))
	m.Token = vnodes.PartitionToken(m.Key)
	return m
}

// laterCell adds a small cell to a kilobyteRow.
func laterCell(i int) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: 2, Timestamp: 2, Value: []byte("later")})
	m := kilobyteRow(i)
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

func onlyKey(m *row.Mutation) []byte {
	return append(keys.AppendPrefix(nil, m.Storage, m.Token, m.Key), keys.MarkerRow)
}

// flushEach writes rows with Pebble's Set or Merge, so that no background job decides which of them reach a blob file.
func flushEach(t *testing.T, e *Engine, write func(k, v []byte, o *pebble.WriteOptions) error, from, to int, of func(int) row.Mutation) {
	for i := from; i < to; i++ {
		m := of(i)
		check(t, write(onlyKey(&m), m.Rows[0].Fragment, pebble.NoSync))
	}
	check(t, e.Flush(t.Context()))
}

// interleave writes blob files that each have rows from all of the ring, and compacts their keys.
func interleave(t *testing.T, e *Engine, files, rowsEach int) {
	for i := range files {
		flushEach(t, e, e.db.Set, i*rowsEach, (i+1)*rowsEach, kilobyteRow)
	}
	lower, upper := keys.TableSpan(testTable)
	check(t, e.db.Compact(t.Context(), lower, upper, false))
	if n := len(allBlobs(must(e.files()))); n < files {
		t.Fatalf("%d blob files, want %d", n, files)
	}
}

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

func readKilobyteRows(t *testing.T, e *Engine, rows int) {
	for i := range rows {
		m := kilobyteRow(i)
		if got := valueOrNil(t, e.direct, onlyKey(&m)); !bytes.Equal(got, m.Rows[0].Fragment) {
			t.Errorf("row %d differs", i)
			return
		}
	}
}

func TestScanReadsEachBlockOfBlobFilesOnce(t *testing.T) {
	needsDirect(t)
	const files, rowsEach, rowsPerBlock = 20, 210, 7
	fs := &readCounts{FS: disk.Memory()}
	e := openSeparated(t, fs, uncompacted, func(o *Options) { o.CacheBytes = 256 << 10 })
	defer func() { check(t, e.Close()) }()
	interleave(t, e, files, rowsEach)
	spec := allBlobRows
	spec.ByteLimit = 10_000 // fewer rows than there are files, so blocks have to outlast their pages
	rows, reads := len(values(readAll(t, e, spec))), int(fs.blobReads.Load())
	if most := rows/rowsPerBlock + 2*files; rows != files*rowsEach || reads > most {
		t.Errorf("%d rows took %d reads, want %d", rows, reads, most)
	}
	if waited := reads - int(fs.prefetched.Load()); waited > 5*files {
		t.Errorf("%d of %d reads were not announced to the kernel", waited, reads)
	}
	t.Logf("%d rows took %d reads, of which %d were announced", rows, reads, fs.prefetched.Load())
}

func TestCompactionReadsEachBlockOfBlobFilesOnce(t *testing.T) {
	needsDirect(t)
	const files, rowsEach, rowsPerBlock = 20, 70, 7
	compressible := func(i int) row.Mutation {
		return scattered(insert(testTable, fmt.Sprint(i), "", 1, strings.Repeat(fmt.Sprintf("%5d", i), 200)))
	}
	for name, of := range map[string]func(int) row.Mutation{"random": kilobyteRow, "compressible": compressible} {
		e := openSeparated(t, disk.Memory(), uncompacted, func(o *Options) { o.CacheBytes = 256 << 20 })
		check(t, e.SetTables(map[row.StorageID]TableKind{testTable: Snappy}, 10))
		for i := range files {
			flushEach(t, e, e.db.Set, i*rowsEach, (i+1)*rowsEach, of)
		}
		lower, upper := keys.TableSpan(testTable)
		e.Blobs.want(pebble.KeyRange{Start: lower, End: upper})
		check(t, e.db.Compact(t.Context(), lower, upper, false))
		reads, left := e.direct.Blobs.Reads(), len(allBlobs(must(e.files())))
		if most := uint64(files*rowsEach/rowsPerBlock + 2*files); reads > most || left != 1 {
			t.Errorf("%s: %d reads, want %d; %d blob files are left", name, reads, most, left)
		}
		for i := range files * rowsEach {
			if m := of(i); !bytes.Equal(valueOrNil(t, e.direct, onlyKey(&m)), m.Rows[0].Fragment) {
				t.Fatalf("%s: row %d differs", name, i)
			}
		}
		check(t, e.Close())
	}
}

func TestRowInABlobFileIsOneRead(t *testing.T) {
	needsDirect(t)
	const files, rowsEach, descriptors = 30, 50, 16
	synctest.Test(t, func(t *testing.T) {
		fs := &readCounts{FS: disk.Memory()}
		e := openSeparated(t, fs, uncompacted, func(o *Options) { o.CacheBytes, o.OpenTables = 1<<20, descriptors })
		defer func() { check(t, e.Close()) }()
		interleave(t, e, files, rowsEach)
		readKilobyteRows(t, e, files*rowsEach)
		fs.blobReads.Store(0)
		fs.tableReads.Store(0)
		direct := e.direct.Reads()
		readKilobyteRows(t, e, files*rowsEach)
		got := []int64{int64(e.direct.Reads() - direct), fs.blobReads.Load(), fs.tableReads.Load()}
		if want := []int64{files * rowsEach, files * rowsEach, 0}; !slices.Equal(got, want) {
			t.Errorf("direct reads, reads of blob files and of SSTables: %v, want %v", got, want)
		}
		if n := fs.openBlobs.Load(); n > descriptors {
			t.Errorf("%d blob files are open", n)
		}
		check(t, e.SetTables(nil, 10))
		settleBlobs()
		check(t, e.db.Compact(t.Context(), []byte{0}, []byte{1}, false))
		settleBlobs()
		if n := fs.openBlobs.Load(); n > 0 {
			t.Errorf("%d deleted blob files are open, and keep their disk space", n)
		}
	})
}

// The caches are so small that each reader evicts what the others are using.
func TestConcurrentReadsOfBlobFiles(t *testing.T) {
	fs := &readCounts{FS: disk.Memory()}
	e := openSeparated(t, fs, uncompacted, func(o *Options) { o.CacheBytes, o.OpenTables = 32<<10, 4 })
	interleave(t, e, 8, 200)
	want := readAll(t, e, allBlobRows)
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() { readKilobyteRows(t, e, 1600) })
		readers.Go(func() {
			if !slices.Equal(readAll(t, e, allBlobRows), want) {
				t.Error("a scan differs")
			}
		})
	}
	readers.Wait()
	if check(t, e.Close()); fs.openBlobs.Load() != 0 {
		t.Errorf("%d blob files are still open", fs.openBlobs.Load())
	}
}

// damagedUnderUpdates returns a closed store of 600 updated rows. damage spoils a blob file with 200 of them.
func damagedUnderUpdates(t *testing.T, how func([]byte) []byte) (fs disk.FS, damage func()) {
	fs = disk.Crashable()
	e := openSeparated(t, fs, uncompacted)
	interleave(t, e, 3, 200)
	flushEach(t, e, e.db.Merge, 0, 600, laterCell)
	path := e.blobPath(allBlobs(must(e.files()))[1])
	check(t, e.Close())
	return fs, func() { spoil(t, fs, path, how) }
}

// countCells returns how many rows have their large cell, and how many the later one.
func countCells(t *testing.T, e *Engine) (large, later int) {
	for _, r := range readAll(t, e, allBlobRows) {
		large, later = large+len(r.row)/1000, later+strings.Count(r.row, "later")
	}
	return large, later
}

// No replica is asked here, so whatever is there in the end was salvaged.
func TestBlobFileHealsAfterAMergeMetItsDamage(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for kind, how := range blobDamages(rand.New(rand.NewPCG(1, 0))) {
		synctest.Test(t, func(t *testing.T) {
			fs, damage := damagedUnderUpdates(t, how)
			e := openSeparated(t, fs, healing, uncompacted)
			defer func() { check(t, e.Close()) }()
			e.Integrity.offline = false
			damage()
			if _, err := e.Read(t.Context(), &allBlobRows, nil); !errors.Is(err, storeapi.ErrDamaged) {
				t.Fatalf("damage %d, a read: %v", kind, err)
			}
			if err := e.db.Compact(t.Context(), []byte{0}, []byte{1}, false); !errors.Is(err, storeapi.ErrDamaged) {
				t.Fatalf("damage %d, a compaction: %v", kind, err)
			}
			cutOutSuspects(t, e)
			if n := len(e.Loss().Spans); n > maxBlobSpans {
				t.Errorf("damage %d: %d spans are lost", kind, n)
			}
			regainFrom(t, e, nil)
			if large, later := countCells(t, e); later != 600 || large < 400 || kind == 0 && large < 590 {
				t.Errorf("damage %d: %d large cells and %d later ones are left", kind, large, later)
			}
		})
	}
}

func TestRepairOfALostBlobFileKeepsTheRowsBetween(t *testing.T) {
	fs, damage := damagedUnderUpdates(t, func([]byte) []byte { return nil })
	damage()
	e := must(OpenToScrub(Options{FS: fs, Dir: "data"}))
	check(t, errors.Join(e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)), e.Close()))
	e = openSeparated(t, fs, func(o *Options) { o.Still = true })
	defer func() { check(t, e.Close()) }()
	if large, _ := countCells(t, e); large != 400 || len(scrubbed(t, e)) > 0 || len(must(e.Lost())) != 1 {
		t.Errorf("%d rows are left; damage: %v; lost: %v", large, scrubbed(t, e), must(e.Lost()))
	}
}
