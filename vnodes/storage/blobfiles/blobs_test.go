package blobfiles_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/tablespaces"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func blobTombstone(i int) row.Mutation {
	var b row.Builder
	b.Delete(2)
	m := BlobRow(i)
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

// wantBlobRows checks that the blob files have the size of so many rows, and that the SSTables hold none.
func wantBlobRows(t *testing.T, e *storage.Engine, rows int) {
	t.Helper()
	m := e.DB.Metrics()
	if got := int(m.BlobFiles.ValueSize) / BlobRowBytes; got != rows || m.Total().TablesSize > 3*BlobRowBytes {
		t.Errorf("blob files hold %d rows, want %d; SSTables have %d bytes", got, rows, m.Total().TablesSize)
	}
}

func settleBlobs() {
	time.Sleep(3 * blobfiles.ReclaimPause)
	synctest.Wait()
}

func TestBlobRowsAreWrittenOnceAndBypassTheCache(t *testing.T) {
	synctest.Test(t, blobRowsAreWrittenOnce)
}

func blobRowsAreWrittenOnce(t *testing.T) {
	fs := disk.Crashable()
	e := OpenBlobs(t, fs)
	WriteBlobs(t, e, 200)
	Apply(t, e, Insert(OtherTable, "k", "", 1, strings.Repeat("x", 5*BlobRowBytes)))
	Check(t, errors.Join(e.CompactTable(t.Context(), TestTable), e.CompactTable(t.Context(), OtherTable)))
	wantBlobRows(t, e, 200)
	if all := e.DB.Metrics().Total(); all.BlobBytesCompacted > all.BlobBytesFlushed || e.Blobs.Relocated().Load() > 0 {
		t.Errorf("rows were written again: %d, %d", all.BlobBytesCompacted, e.Blobs.Relocated().Load())
	}
	Apply(t, e, BlobRow(200))
	Check(t, e.Close())

	e = Must(storage.Open(core.Options{FS: fs, Dir: "data"}))
	defer func() { Check(t, e.Close()) }()
	Check(t, e.DB.Compact(t.Context(), []byte{0}, []byte{1}, false)) // before the tables are known
	wantBlobRows(t, e, 201)
	Check(t, e.SetTables(WithBlobs, 10))
	synctest.Wait() // for the recompression of the files that were written without the table's codec
	if copied := e.DB.Metrics().Total().BlobBytesCompacted; copied > 2*BlobRowBytes {
		t.Errorf("recompressing the keys copied %d bytes of rows", copied)
	}
	if u := e.Usage(); u.Data < 201*BlobRowBytes || u.Total < u.Data || e.FileBytes() != u.Data {
		t.Errorf("after a restart the usage is %+v, and the files have %d bytes", u, e.FileBytes())
	}
	for i := range 201 {
		m := BlobRow(i)
		got := ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Token: m.Token, Key: m.Key, Slices: []storeapi.Slice{{End: []byte{0}}}})
		if got[1].Row != string(m.Rows[0].Fragment) {
			t.Fatalf("row %d differs", i)
		}
	}
	rows, cached := Values(ReadAll(t, e, AllBlobRows)), e.DB.Metrics().BlockCache.Size
	if len(rows) != 201 || direct.Enabled() && cached > 10*BlobRowBytes {
		t.Errorf("%d rows left %d bytes in the block cache", len(rows), cached)
	}
}

func TestBlobRowNeverErasesItsTombstone(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := OpenBlobs(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Apply(t, e, blobTombstone(0), BlobRow(0), blobTombstone(1))
	Check(t, e.Flush(t.Context()))
	Apply(t, e, BlobRow(1))
	for i := 2; i < 3000; i++ {
		var both sync.WaitGroup
		for _, m := range []row.Mutation{BlobRow(i), blobTombstone(i)} {
			both.Go(func() { Apply(t, e, m) })
		}
		both.Wait()
	}
	if live := Values(ReadAll(t, e, AllBlobRows)); len(live) > 0 {
		t.Errorf("%d deleted rows are back", len(live))
	}
}

func TestSpaceOfDeletedBlobRowsReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := OpenBlobs(t, fs)
		defer func() { Check(t, e.Close()) }()
		WriteBlobs(t, e, 80)
		settleBlobs()
		for i := range 35 { // all of the first file, and most of the second
			Apply(t, e, blobTombstone(i))
		}
		Apply(t, e, blobTombstone(40), BlobRow(60)) // a replayed hint
		want := ReadAll(t, e, AllBlobRows)
		settleBlobs()
		wantBlobRows(t, e, 5+20+20+1)
		Check(t, e.CompactTable(t.Context(), TestTable))
		wantBlobRows(t, e, 44)
		if !slices.Equal(ReadAll(t, e, AllBlobRows), want) {
			t.Error("the rows have changed")
		}

		Check(t, e.DeleteRange(TestTable, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken / 4 * 3}))
		settleBlobs()
		if live, stored := len(Values(ReadAll(t, e, AllBlobRows))), e.DB.Metrics().BlobFiles.ValueSize; int(stored) > 2*live*BlobRowBytes {
			t.Errorf("%d rows take %d bytes after a cleanup", live, stored)
		}

		for i := range 80 {
			Apply(t, e, blobTombstone(i))
		}
		Check(t, e.Close())
		e = OpenBlobs(t, fs)
		settleBlobs()
		wantBlobRows(t, e, 0)
	})
}

func TestDroppedTableLeavesNoBlobFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenBlobs(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		WriteBlobs(t, e, 200)
		Check(t, e.SetTables(nil, 10))
		settleBlobs()
		wantBlobRows(t, e, 0)
	})
}

func TestRowsMoveIntoBlobFilesAndBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, plain := disk.Crashable(), map[row.StorageID]core.TableKind{TestTable: core.Uncompressed}
		e := OpenTest(t, fs)
		Check(t, e.SetTables(plain, 10))
		WriteBlobs(t, e, 60)
		want := ReadAll(t, e, AllBlobRows)
		Check(t, errors.Join(e.CompactTable(t.Context(), TestTable), e.Close()))
		before := Must(storefile.CheckFormat(fs, "data"))

		e = OpenBlobs(t, fs)
		defer func() { Check(t, e.Close()) }()
		settleBlobs()
		wantBlobRows(t, e, 60)
		Check(t, e.Checkpoint("copy", []row.StorageID{TestTable}))
		if got := []int{before, Must(storefile.CheckFormat(fs, "data")), Must(storefile.CheckFormat(fs, "copy"))}; !slices.Equal(got, []int{1, 3, 3}) {
			t.Errorf("the formats are %v", got)
		}

		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.Zstd}, 10))
		settleBlobs()
		wantBlobRows(t, e, 0)
		copied := OpenTest(t, fs, func(o *core.Options) { o.Dir, o.Still = "copy", true })
		defer func() { Check(t, copied.Close()) }()
		if !slices.Equal(ReadAll(t, e, AllBlobRows), want) || !slices.Equal(ReadAll(t, copied, AllBlobRows), want) {
			t.Error("the rows have changed")
		}
	})
}

func TestStreamedRowsGoToBlobFiles(t *testing.T) {
	source, target := OpenBlobs(t, disk.Crashable()), OpenBlobs(t, disk.Crashable())
	defer func() { Check(t, errors.Join(source.Close(), target.Close())) }()
	WriteBlobs(t, source, 40)
	in := target.NewIngest(TestTable, Everything, 0)
	for _, file := range SortedFiles(source, 10*BlobRowBytes) {
		Check(t, in.Add(file))
	}
	Check(t, errors.Join(in.Commit(), target.Flush(t.Context())))
	wantBlobRows(t, target, 40)
	if !slices.Equal(ReadAll(t, source, AllBlobRows), ReadAll(t, target, AllBlobRows)) {
		t.Error("the rows have changed")
	}
}

func TestBlobFilesMoveToTheirTablespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		Check(t, errors.Join(disk.MakeDir(fs, "/cold"), tablespace.Attach(fs, "/data", ColdDisk)))
		e := OpenBlobs(t, tablespace.Over(fs, "/data", ColdDisk), func(o *core.Options) { o.Dir = "/data/store" })
		defer func() { Check(t, e.Close()) }()
		WriteBlobs(t, e, 40)
		want := ReadAll(t, e, AllBlobRows)
		for i, placed := range []map[row.StorageID]tablespaces.Placement{ToCold, nil} {
			e.Tablespaces.Place(placed)
			SettleMoves()
			u := e.Tablespaces.Usage()
			if u[1-i].Bytes < 40*BlobRowBytes || u[i].Bytes > BlobRowBytes || !slices.Equal(ReadAll(t, e, AllBlobRows), want) {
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
	Check(t, OpenTest(t, mem).Close())
	e := OpenBlobs(t, disk.Watch(mem, func(disk.Op) error {
		mu.Lock()
		defer mu.Unlock()
		n := int(acked.Load())
		crashes = append(crashes, crash{Must(disk.Cut{}.Clone(mem)), n})
		return nil
	}))
	for i := range 4 {
		Apply(t, e, BlobRow(i), BlobRow(100+i))
		acked.Add(1)
	}
	Check(t, e.Flush(t.Context()))
	Apply(t, e, blobTombstone(100), blobTombstone(101))
	Check(t, errors.Join(e.CompactTable(t.Context(), TestTable), e.Close()))
	for step, c := range crashes {
		e := OpenBlobs(t, c.fs)
		rows := ReadAll(t, e, AllBlobRows)
		for i := range c.acked {
			if !slices.Contains(rows, ReadRow{Key: fmt.Sprint(i), Row: string(BlobRow(i).Rows[0].Fragment)}) {
				t.Errorf("step %d of %d lost row %d", step, len(crashes), i)
			}
		}
		Check(t, e.Close())
	}
}

func TestDamagedBlobFileStopsTheEngine(t *testing.T) {
	for kind, how := range BlobDamages(rand.New(rand.NewPCG(1, 0))) {
		for _, meets := range []string{"a read", "a merge", "a compaction"} {
			var f Fatals
			fs := disk.Crashable()
			ctx, stop := context.WithCancel(t.Context())
			e := OpenBlobs(t, fs, func(o *core.Options) { o.Fatal = func(err error) { f.Call(err); stop() } })
			WriteBlobs(t, e, 20)
			number := storefile.AllBlobs(Must(e.SSTables()))[0]
			Spoil(t, fs, e.BlobPath(number), how)
			for i := 0; meets != "a read" && i < 20; i++ {
				_ = ApplyErr(e, blobTombstone(i)) // the engine may have stopped already
			}
			if meets == "a compaction" {
				_ = e.DB.Compact(ctx, []byte{0}, []byte{1}, false)
			}
			_, err := e.Read(t.Context(), &AllBlobRows, nil)
			if !errors.Is(err, storeapi.ErrCorrupt) || !strings.Contains(err.Error(), fmt.Sprintf("%06d", number)) {
				t.Errorf("damage %d, %s: %v", kind, meets, err)
			}
			if err := e.Close(); !errors.Is(err, storeapi.ErrCorrupt) || f.Count.Load() != 1 {
				t.Errorf("damage %d, %s: %d calls of Fatal: %v", kind, meets, f.Count.Load(), err)
			}
		}
	}
}

func TestStoreThatLacksABlobFileIsRefused(t *testing.T) {
	fs := disk.Crashable()
	e := OpenBlobs(t, fs)
	WriteBlobs(t, e, 20)
	number := storefile.AllBlobs(Must(e.SSTables()))[0]
	Check(t, errors.Join(e.Close(), fs.Remove(e.BlobPath(number))))
	if _, err := storage.Open(core.Options{FS: fs, Dir: "data"}); !errors.Is(err, storeapi.ErrCorrupt) ||
		!strings.Contains(err.Error(), storefile.BlobName(number)) {
		t.Error(err)
	}
}

func TestNoCompactionStartsBesideAMissingBlobFile(t *testing.T) {
	fs := disk.Crashable()
	e := OpenBlobs(t, fs, Uncompacted)
	WriteBlobs(t, e, 20)
	number := storefile.AllBlobs(Must(e.SSTables()))[0]
	for range 8 { // enough for a compaction, which has to merge these with the rows
		for i := range 20 {
			Apply(t, e, blobTombstone(i))
		}
		Check(t, e.DB.Flush())
	}
	Check(t, errors.Join(e.Close(), fs.Remove(e.BlobPath(number))))
	if _, err := storage.Open(core.Options{FS: fs, Dir: "data", Heal: true}); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Error(err)
	}
}

func TestRepairOfBlobFilesLosesOnlyWhatItNames(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range 60 {
		fs, r := disk.Crashable(), rand.New(rand.NewPCG(uint64(seed), 0))
		e := OpenBlobs(t, fs, func(o *core.Options) { o.Scrubbing = true })
		WriteBlobs(t, e, 80)
		if seed%2 == 0 {
			Check(t, e.CompactTable(t.Context(), TestTable))
		}
		for range 10 {
			Apply(t, e, blobTombstone(r.IntN(80)))
		}
		before, files := ReadAll(t, e, AllBlobRows), Must(e.SSTables())
		Check(t, e.Close())
		kind, blobs, hit, most := seed%5, storefile.AllBlobs(files), 2, 40
		for _, i := range r.Perm(len(blobs))[:hit] {
			Spoil(t, fs, e.BlobPath(blobs[i]), BlobDamages(r)[kind])
		}
		if kind == 0 {
			most = hit
		}
		if f := &files[len(files)-1]; seed%3 == 0 {
			Spoil(t, fs, e.PathOf(f), func(b []byte) []byte { b[r.IntN(len(b))] ^= 4; return b })
			hit, most = hit+1, 80
		}
		e = Must(storage.OpenToScrub(core.Options{FS: fs, Dir: e.Dir}))
		damage := Scrubbed(t, e)
		if err := errors.Join(e.Integrity.CutOutDamage(t.Context(), damage), e.Close()); len(damage) != hit || err != nil {
			t.Fatalf("seed %d: %d damaged files, want %d: %v", seed, len(damage), hit, err)
		}
		e = OpenBlobs(t, fs, func(o *core.Options) { o.Still = true }) // which shows what is left of the lost spans
		lost := Must(e.Lost())
		want := slices.DeleteFunc(before, func(r ReadRow) bool {
			token := vnodes.PartitionToken([]byte(r.Key))
			return slices.ContainsFunc(lost, func(s lostspan.Span) bool { return s.First <= token && token <= s.Last })
		})
		if got := ReadAll(t, e, AllBlobRows); !slices.Equal(got, want) || len(got)/2 < 80-most || len(Scrubbed(t, e)) > 0 {
			t.Fatalf("seed %d: %d rows are left, want %d; %v", seed, len(got)/2, len(want)/2, Scrubbed(t, e))
		}
		Check(t, e.Close())
	}
}

func TestBlobWritesWaitForASlowFlush(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e := OpenBlobs(t, disk.Watch(disk.Memory(), func(op disk.Op) error {
			if op.Phase == disk.Inside && strings.HasSuffix(op.Name, storefile.BlobSuffix) {
				time.Sleep(time.Millisecond)
			}
			return nil
		}))
		defer func() { Check(t, e.Close()) }()
		value := strings.Repeat("x", 1<<20)
		for i := range int(5 * e.MemTableSize >> 20) {
			Apply(t, e, Insert(TestTable, fmt.Sprint(i), "", 1, value))
			synctest.Wait()
			if size := e.DB.Metrics().MemTable.Size; int64(i)<<20 > 3*e.MemTableSize && int64(size) > 2*e.MemTableSize {
				t.Fatalf("memtables take %d MiB after %d MiB", size>>20, i)
			}
		}
	})
}
