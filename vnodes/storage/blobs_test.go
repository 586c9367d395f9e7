package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const blobRowBytes = 10_000

var (
	withBlobs   = map[row.StorageID]TableKind{testTable: InBlobFiles, otherTable: OnDisk}
	allBlobRows = storeapi.ReadSpec{Storage: testTable, Range: everything}
)

func openBlobs(t *testing.T, fs disk.FS, change ...func(*Options)) *Engine {
	t.Helper()
	o := Options{FS: fs, Dir: "data", CacheBytes: 8 << 20, Fatal: func(err error) { t.Errorf("fatal: %v", err) }}
	for _, c := range change {
		c(&o)
	}
	e := must(Open(o))
	check(t, e.SetTables(withBlobs, 10))
	return e
}

// blobRow is a large row with a token of its own. Consecutive rows are far apart.
func blobRow(i int) row.Mutation {
	m := insert(testTable, fmt.Sprint(i), "", 1, strings.Repeat(fmt.Sprintf("%10d", i), blobRowBytes/10))
	m.Token = vnodes.PartitionToken(m.Key)
	return m
}

func blobTombstone(i int) row.Mutation {
	var b row.Builder
	b.Delete(2)
	m := blobRow(i)
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

// writeBlobs writes rows, and flushes after each 20.
func writeBlobs(t *testing.T, e *Engine, rows int) {
	for i := range rows {
		if apply(t, e, blobRow(i)); i%20 == 19 {
			check(t, e.Flush(t.Context()))
		}
	}
}

// wantBlobRows checks that the blob files have the size of so many rows, and that the SSTables hold none.
func wantBlobRows(t *testing.T, e *Engine, rows int) {
	t.Helper()
	m := e.db.Metrics()
	if got := int(m.BlobFiles.ValueSize) / blobRowBytes; got != rows || m.Total().TablesSize > 3*blobRowBytes {
		t.Errorf("blob files hold %d rows, want %d; SSTables have %d bytes", got, rows, m.Total().TablesSize)
	}
}

func settleBlobs() {
	time.Sleep(3 * reclaimPause)
	synctest.Wait()
}

func TestBlobRowsAreWrittenOnceAndBypassTheCache(t *testing.T) {
	synctest.Test(t, blobRowsAreWrittenOnce)
}

func blobRowsAreWrittenOnce(t *testing.T) {
	fs := disk.Crashable()
	e := openBlobs(t, fs)
	writeBlobs(t, e, 200)
	apply(t, e, insert(otherTable, "k", "", 1, strings.Repeat("x", 5*blobRowBytes)))
	check(t, errors.Join(e.CompactTable(t.Context(), testTable), e.CompactTable(t.Context(), otherTable)))
	wantBlobRows(t, e, 200)
	if all := e.db.Metrics().Total(); all.BlobBytesCompacted > all.BlobBytesFlushed || e.Blobs.relocated.Load() > 0 {
		t.Errorf("rows were written again: %d, %d", all.BlobBytesCompacted, e.Blobs.relocated.Load())
	}
	apply(t, e, blobRow(200))
	check(t, e.Close())

	e = must(Open(Options{FS: fs, Dir: "data"}))
	defer func() { check(t, e.Close()) }()
	check(t, e.db.Compact(t.Context(), []byte{0}, []byte{1}, false)) // before the tables are known
	wantBlobRows(t, e, 201)
	check(t, e.SetTables(withBlobs, 10))
	synctest.Wait() // for the recompression of the files that were written without the table's codec
	if copied := e.db.Metrics().Total().BlobBytesCompacted; copied > 2*blobRowBytes {
		t.Errorf("recompressing the keys copied %d bytes of rows", copied)
	}
	if u := e.Usage(); u.Data < 201*blobRowBytes || u.Total < u.Data || e.FileBytes() != u.Data {
		t.Errorf("after a restart the usage is %+v, and the files have %d bytes", u, e.FileBytes())
	}
	for i := range 201 {
		m := blobRow(i)
		got := readAll(t, e, storeapi.ReadSpec{Storage: testTable, Token: m.Token, Key: m.Key, Slices: []storeapi.Slice{{End: []byte{0}}}})
		if got[1].row != string(m.Rows[0].Fragment) {
			t.Fatalf("row %d differs", i)
		}
	}
	rows, cached := values(readAll(t, e, allBlobRows)), e.db.Metrics().BlockCache.Size
	if len(rows) != 201 || direct.Enabled() && cached > 10*blobRowBytes {
		t.Errorf("%d rows left %d bytes in the block cache", len(rows), cached)
	}
}

func TestBlobRowNeverErasesItsTombstone(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := openBlobs(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	apply(t, e, blobTombstone(0), blobRow(0), blobTombstone(1))
	check(t, e.Flush(t.Context()))
	apply(t, e, blobRow(1))
	for i := 2; i < 3000; i++ {
		var both sync.WaitGroup
		for _, m := range []row.Mutation{blobRow(i), blobTombstone(i)} {
			both.Go(func() { apply(t, e, m) })
		}
		both.Wait()
	}
	if live := values(readAll(t, e, allBlobRows)); len(live) > 0 {
		t.Errorf("%d deleted rows are back", len(live))
	}
}

func TestSpaceOfDeletedBlobRowsReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openBlobs(t, fs)
		defer func() { check(t, e.Close()) }()
		writeBlobs(t, e, 80)
		settleBlobs()
		for i := range 35 { // all of the first file, and most of the second
			apply(t, e, blobTombstone(i))
		}
		apply(t, e, blobTombstone(40), blobRow(60)) // a replayed hint
		want := readAll(t, e, allBlobRows)
		settleBlobs()
		wantBlobRows(t, e, 5+20+20+1)
		check(t, e.CompactTable(t.Context(), testTable))
		wantBlobRows(t, e, 44)
		if !slices.Equal(readAll(t, e, allBlobRows), want) {
			t.Error("the rows have changed")
		}

		check(t, e.DeleteRange(testTable, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken / 4 * 3}))
		settleBlobs()
		if live, stored := len(values(readAll(t, e, allBlobRows))), e.db.Metrics().BlobFiles.ValueSize; int(stored) > 2*live*blobRowBytes {
			t.Errorf("%d rows take %d bytes after a cleanup", live, stored)
		}

		for i := range 80 {
			apply(t, e, blobTombstone(i))
		}
		check(t, e.Close())
		e = openBlobs(t, fs)
		settleBlobs()
		wantBlobRows(t, e, 0)
	})
}

func TestDroppedTableLeavesNoBlobFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openBlobs(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		writeBlobs(t, e, 200)
		check(t, e.SetTables(nil, 10))
		settleBlobs()
		wantBlobRows(t, e, 0)
	})
}

func TestRowsMoveIntoBlobFilesAndBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, plain := disk.Crashable(), map[row.StorageID]TableKind{testTable: Uncompressed}
		e := openTest(t, fs)
		check(t, e.SetTables(plain, 10))
		writeBlobs(t, e, 60)
		want := readAll(t, e, allBlobRows)
		check(t, errors.Join(e.CompactTable(t.Context(), testTable), e.Close()))
		before := must(checkFormat(fs, "data"))

		e = openBlobs(t, fs)
		defer func() { check(t, e.Close()) }()
		settleBlobs()
		wantBlobRows(t, e, 60)
		check(t, e.Checkpoint("copy", []row.StorageID{testTable}))
		if got := []int{before, must(checkFormat(fs, "data")), must(checkFormat(fs, "copy"))}; !slices.Equal(got, []int{1, 3, 3}) {
			t.Errorf("the formats are %v", got)
		}

		check(t, e.SetTables(map[row.StorageID]TableKind{testTable: Zstd}, 10))
		settleBlobs()
		wantBlobRows(t, e, 0)
		copied := openTest(t, fs, func(o *Options) { o.Dir, o.Still = "copy", true })
		defer func() { check(t, copied.Close()) }()
		if !slices.Equal(readAll(t, e, allBlobRows), want) || !slices.Equal(readAll(t, copied, allBlobRows), want) {
			t.Error("the rows have changed")
		}
	})
}

func TestStreamedRowsGoToBlobFiles(t *testing.T) {
	source, target := openBlobs(t, disk.Crashable()), openBlobs(t, disk.Crashable())
	defer func() { check(t, errors.Join(source.Close(), target.Close())) }()
	writeBlobs(t, source, 40)
	in := target.NewIngest(testTable, everything, 0)
	for _, file := range sortedFiles(source, 10*blobRowBytes) {
		check(t, in.Add(file))
	}
	check(t, errors.Join(in.Commit(), target.Flush(t.Context())))
	wantBlobRows(t, target, 40)
	if !slices.Equal(readAll(t, source, allBlobRows), readAll(t, target, allBlobRows)) {
		t.Error("the rows have changed")
	}
}

func TestBlobFilesMoveToTheirTablespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		check(t, errors.Join(disk.MakeDir(fs, "/cold"), tablespace.Attach(fs, "/data", coldDisk)))
		e := openBlobs(t, tablespace.Over(fs, "/data", coldDisk), func(o *Options) { o.Dir = "/data/store" })
		defer func() { check(t, e.Close()) }()
		writeBlobs(t, e, 40)
		want := readAll(t, e, allBlobRows)
		for i, placed := range []map[row.StorageID]Placement{toCold, nil} {
			e.Tablespaces.Place(placed)
			settleMoves()
			u := e.Tablespaces.Usage()
			if u[1-i].Bytes < 40*blobRowBytes || u[i].Bytes > blobRowBytes || !slices.Equal(readAll(t, e, allBlobRows), want) {
				t.Errorf("the usage is %+v, or the rows have changed", u)
			}
		}
	})
}

// Every state that a power loss can leave has the acknowledged rows, from the new format to the end of a relocation.
func TestPowerLossAtEachStepOfBlobFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	type crash struct {
		fs    *disk.MemFS
		acked int
	}
	var crashes []crash
	var mu sync.Mutex
	var acked atomic.Int64
	mem := disk.Crashable()
	check(t, openTest(t, mem).Close())
	e := openBlobs(t, disk.Watch(mem, func(disk.Op) error {
		mu.Lock()
		defer mu.Unlock()
		n := int(acked.Load())
		crashes = append(crashes, crash{must(disk.Cut{}.Clone(mem)), n})
		return nil
	}))
	for i := range 4 {
		apply(t, e, blobRow(i), blobRow(100+i))
		acked.Add(1)
	}
	check(t, e.Flush(t.Context()))
	apply(t, e, blobTombstone(100), blobTombstone(101))
	check(t, errors.Join(e.CompactTable(t.Context(), testTable), e.Close()))
	for step, c := range crashes {
		e := openBlobs(t, c.fs)
		rows := readAll(t, e, allBlobRows)
		for i := range c.acked {
			if !slices.Contains(rows, readRow{key: fmt.Sprint(i), row: string(blobRow(i).Rows[0].Fragment)}) {
				t.Errorf("step %d of %d lost row %d", step, len(crashes), i)
			}
		}
		check(t, e.Close())
	}
}

func blobDamages(r *rand.Rand) []func([]byte) []byte {
	return []func([]byte) []byte{
		func(b []byte) []byte { b[r.IntN(len(b)*9/10)] ^= 4; return b },
		func(b []byte) []byte { b[len(b)-1-r.IntN(38)] ^= 4; return b },  // the footer
		func(b []byte) []byte { b[len(b)-40-r.IntN(20)] ^= 4; return b }, // the index
		func(b []byte) []byte { return b[:r.IntN(len(b))] },
		func([]byte) []byte { return nil },
	}
}

func TestDamagedBlobFileStopsTheEngine(t *testing.T) {
	for kind, how := range blobDamages(rand.New(rand.NewPCG(1, 0))) {
		for _, meets := range []string{"a read", "a merge", "a compaction"} {
			var f fatals
			fs := disk.Crashable()
			ctx, stop := context.WithCancel(t.Context())
			e := openBlobs(t, fs, func(o *Options) { o.Fatal = func(err error) { f.call(err); stop() } })
			writeBlobs(t, e, 20)
			number := allBlobs(must(e.files()))[0]
			spoil(t, fs, e.blobPath(number), how)
			for i := 0; meets != "a read" && i < 20; i++ {
				_ = applyErr(e, blobTombstone(i)) // the engine may have stopped already
			}
			if meets == "a compaction" {
				_ = e.db.Compact(ctx, []byte{0}, []byte{1}, false)
			}
			_, err := e.Read(t.Context(), &allBlobRows, nil)
			if !errors.Is(err, storeapi.ErrCorrupt) || !strings.Contains(err.Error(), fmt.Sprintf("%06d", number)) {
				t.Errorf("damage %d, %s: %v", kind, meets, err)
			}
			if err := e.Close(); !errors.Is(err, storeapi.ErrCorrupt) || f.count.Load() != 1 {
				t.Errorf("damage %d, %s: %d calls of Fatal: %v", kind, meets, f.count.Load(), err)
			}
		}
	}
}

func TestStoreThatLacksABlobFileIsRefused(t *testing.T) {
	fs := disk.Crashable()
	e := openBlobs(t, fs)
	writeBlobs(t, e, 20)
	number := allBlobs(must(e.files()))[0]
	check(t, errors.Join(e.Close(), fs.Remove(e.blobPath(number))))
	if _, err := Open(Options{FS: fs, Dir: "data"}); !errors.Is(err, storeapi.ErrCorrupt) ||
		!strings.Contains(err.Error(), storefile.BlobName(number)) {
		t.Error(err)
	}
}

func TestNoCompactionStartsBesideAMissingBlobFile(t *testing.T) {
	fs := disk.Crashable()
	e := openBlobs(t, fs, uncompacted)
	writeBlobs(t, e, 20)
	number := allBlobs(must(e.files()))[0]
	for range 8 { // enough for a compaction, which has to merge these with the rows
		for i := range 20 {
			apply(t, e, blobTombstone(i))
		}
		check(t, e.db.Flush())
	}
	check(t, errors.Join(e.Close(), fs.Remove(e.blobPath(number))))
	if _, err := Open(Options{FS: fs, Dir: "data", Heal: true}); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Error(err)
	}
}

func TestRepairOfBlobFilesLosesOnlyWhatItNames(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range 60 {
		fs, r := disk.Crashable(), rand.New(rand.NewPCG(uint64(seed), 0))
		e := openBlobs(t, fs, func(o *Options) { o.scrubbing = true })
		writeBlobs(t, e, 80)
		if seed%2 == 0 {
			check(t, e.CompactTable(t.Context(), testTable))
		}
		for range 10 {
			apply(t, e, blobTombstone(r.IntN(80)))
		}
		before, files := readAll(t, e, allBlobRows), must(e.files())
		check(t, e.Close())
		kind, blobs, hit, most := seed%5, allBlobs(files), 2, 40
		for _, i := range r.Perm(len(blobs))[:hit] {
			spoil(t, fs, e.blobPath(blobs[i]), blobDamages(r)[kind])
		}
		if kind == 0 {
			most = hit
		}
		if f := &files[len(files)-1]; seed%3 == 0 {
			spoil(t, fs, e.pathOf(f), func(b []byte) []byte { b[r.IntN(len(b))] ^= 4; return b })
			hit, most = hit+1, 80
		}
		e = must(OpenToScrub(Options{FS: fs, Dir: e.dir}))
		damage := scrubbed(t, e)
		if err := errors.Join(e.Integrity.CutOutDamage(t.Context(), damage), e.Close()); len(damage) != hit || err != nil {
			t.Fatalf("seed %d: %d damaged files, want %d: %v", seed, len(damage), hit, err)
		}
		e = openBlobs(t, fs, func(o *Options) { o.Still = true }) // which shows what is left of the lost spans
		lost := must(e.Lost())
		want := slices.DeleteFunc(before, func(r readRow) bool {
			token := vnodes.PartitionToken([]byte(r.key))
			return slices.ContainsFunc(lost, func(s Span) bool { return s.First <= token && token <= s.Last })
		})
		if got := readAll(t, e, allBlobRows); !slices.Equal(got, want) || len(got)/2 < 80-most || len(scrubbed(t, e)) > 0 {
			t.Fatalf("seed %d: %d rows are left, want %d; %v", seed, len(got)/2, len(want)/2, scrubbed(t, e))
		}
		check(t, e.Close())
	}
}

func TestBlobWritesWaitForASlowFlush(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e := openBlobs(t, disk.Watch(disk.Memory(), func(op disk.Op) error {
			if op.Phase == disk.Inside && strings.HasSuffix(op.Name, storefile.BlobSuffix) {
				time.Sleep(time.Millisecond)
			}
			return nil
		}))
		defer func() { check(t, e.Close()) }()
		value := strings.Repeat("x", 1<<20)
		for i := range int(5 * e.memTable >> 20) {
			apply(t, e, insert(testTable, fmt.Sprint(i), "", 1, value))
			synctest.Wait()
			if size := e.db.Metrics().MemTable.Size; int64(i)<<20 > 3*e.memTable && int64(size) > 2*e.memTable {
				t.Fatalf("memtables take %d MiB after %d MiB", size>>20, i)
			}
		}
	})
}
