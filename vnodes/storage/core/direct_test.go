package core_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// directCache is a block cache that the stores of these tests outgrow.
const directCache = 16 << 10

func smallCache(o *core.Options) { o.CacheBytes, o.RowBytes = directCache, -1 }

// numberedRow is a write to row n. Most partitions have one row and their own token; some share a token, and one has
// rows for several blocks.
func numberedRow(n int, timestamp int64, value string) row.Mutation {
	key, clustering, token := n, "", n
	switch {
	case n < 400:
		key, clustering, token = 0, strconv.Itoa(n), 0
	case n < 800:
		token = n / 20
	}
	m := Insert(TestTable, Uint32Key(key), clustering, timestamp, value)
	m.Token = vnodes.Token(uint64(token) * 0x9E3779B97F4A7C15)
	return m
}

func numberedKey(n int) []byte {
	m := numberedRow(n, 0, "")
	return append(append(keys.AppendPrefix(nil, m.Storage, m.Token, m.Key), keys.MarkerRow), m.Rows[0].Clustering...)
}

func numberedSpec(n int) *storeapi.ReadSpec {
	m := numberedRow(n, 0, "")
	at := m.Rows[0].Clustering
	return &storeapi.ReadSpec{Storage: m.Storage, Token: m.Token, Key: m.Key, Now: TestNow,
		Slices: []storeapi.Slice{{Start: at, End: append(bytes.Clone(at), 0)}}}
}

func noisyText(r *rand.Rand) string {
	return fmt.Sprintf("%x%x%060d", r.Uint64(), r.Uint64(), r.Uint64())
}

// fillNumbered writes the rows below n into an SSTable.
func fillNumbered(t *testing.T, e *storage.Engine, r *rand.Rand, n int) {
	t.Helper()
	var ms []row.Mutation
	for i := range n {
		ms = append(ms, numberedRow(i, 1, noisyText(r)))
	}
	Apply(t, e, ms...)
	Check(t, e.DB.Flush())
}

// changeNumbered changes a store in one of the ways that Pebble knows. Pebble is used itself, so that a wrong order of
// two entries shows: merging rows alone is commutative.
func changeNumbered(t *testing.T, e *storage.Engine, r *rand.Rand, rows int) {
	t.Helper()
	b := e.DB.NewBatch()
	for range r.IntN(rows / 2) {
		n := r.IntN(rows)
		value := numberedRow(n, r.Int64N(100), noisyText(r)).Rows[0].Fragment
		switch r.IntN(5) {
		case 0:
			Check(t, b.Set(numberedKey(n), value, nil))
		case 1:
			Check(t, b.Delete(numberedKey(n), nil))
		default:
			Check(t, b.Merge(numberedKey(n), value, nil))
		}
	}
	if r.IntN(5) == 0 {
		n := r.IntN(rows)
		Check(t, b.Merge(numberedKey(n), numberedRow(n, 100, strings.Repeat("x", 8*core.BlockBytes)).Rows[0].Fragment, nil))
	}
	if token := numberedRow(r.IntN(rows), 0, "").Token / 2; r.IntN(4) == 0 {
		Check(t, b.DeleteRange(keys.AppendToken(nil, TestTable, token), keys.AppendToken(nil, TestTable, token+1<<59), nil))
	}
	Check(t, errors.Join(b.Commit(pebble.NoSync), b.Close()))
	lower, upper := keys.TableSpan(TestTable)
	switch n := r.IntN(10); {
	case n < 6:
		Check(t, e.DB.Flush())
	case n == 6:
		Check(t, e.DB.Compact(context.Background(), lower, upper, false))
	case n == 7:
		from := keys.AppendToken(nil, TestTable, vnodes.Token(r.Int64()/2))
		Check(t, e.DB.Excise(context.Background(), pebble.KeyRange{Start: from, End: keys.AppendToken(nil, TestTable, 1<<62)}))
	}
}

func TestDirectReadsEqualPebbles(t *testing.T) {
	NeedsDirect(t)
	testscale.Require(t, testscale.CI)
	const rows, steps = 2000, 16
	for i, kind := range []core.TableKind{core.OnDisk, core.Uncompressed, core.Snappy, core.Zstd} {
		r := rand.New(rand.NewPCG(uint64(i), 1))
		e := OpenTest(t, disk.Crashable(), smallCache, func(o *core.Options) { o.Still, o.CacheBytes = true, 2*directCache })
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: kind}, 10))
		fillNumbered(t, e, r, rows)
		for step := range steps {
			if step%8 == 3 { // several entries of a key stay in one file
				snapshot := e.DB.NewSnapshot()
				changeNumbered(t, e, r, rows)
				changeNumbered(t, e, r, rows)
				Check(t, snapshot.Close())
			}
			for range rows / 4 {
				n := r.IntN(rows + rows/10)
				if got, want := ValueOrNil(t, e.Direct, numberedKey(n)), ValueOrNil(t, e.DB, numberedKey(n)); !bytes.Equal(got, want) {
					t.Fatalf("kind %v, step %d, row %d: got %.200q, want %.200q", kind, step, n, got, want)
				}
			}
			changeNumbered(t, e, r, rows)
		}
		if n := e.Direct.Reads(); n < steps*rows/4/10 {
			t.Errorf("kind %v: only %d reads were direct", kind, n)
		}
		t.Logf("kind %v: %d of %d reads were direct", kind, e.Direct.Reads(), steps*rows/4)
		Check(t, e.Close())
		if held := e.Direct.IndexBytes(); held != 0 {
			t.Errorf("%d bytes of indexes are held after the files were closed", held)
		}
	}
}

// TestDirectReadsWithHeadersEqualIterators compares pages with those of a snapshot, which only Pebble reads.
func TestDirectReadsWithHeadersEqualIterators(t *testing.T) {
	testscale.Require(t, testscale.CI)
	NeedsDirect(t)
	const rows, steps = 2000, 8
	r := rand.New(rand.NewPCG(1, 1))
	e := OpenTest(t, disk.Crashable(), smallCache, func(o *core.Options) { o.Still, o.CacheBytes = true, 2*directCache })
	defer func() { Check(t, e.Close()) }()
	fillNumbered(t, e, r, rows)
	for step := range int64(steps) {
		for range 1 + step*step {
			m := numberedRow(r.IntN(rows+rows/10), r.Int64N(100), noisyText(r))
			h, at := row.EmptyHeader, m.Rows[0].Clustering
			switch r.IntN(3) {
			case 0:
				h.Deletion = 1 + step
			case 1:
				var b row.Builder
				b.Add(row.Cell{Column: 1, Timestamp: 10 + step, Value: make([]byte, 1<<r.IntN(14))})
				h.Static = b.Append(nil)
			default:
				h.Ranges = []row.RangeDeletion{{Start: at, End: append(bytes.Clone(at), '5'), Timestamp: 50}}
			}
			m.Header, m.Rows = h.Append(nil), nil
			Apply(t, e, m)
		}
		changeNumbered(t, e, r, rows)
		snapshot := e.DB.NewSnapshot()
		for range rows / 2 {
			spec := numberedSpec(r.IntN(rows + rows/10))
			spec.Clip, spec.OmitDead, spec.RowLimit = r.IntN(2) == 0, r.IntN(3), r.IntN(4)
			got, want := Must(e.Read(t.Context(), spec, nil)), Must(e.ReadSource(t.Context(), snapshot, spec, nil))
			if !bytes.Equal(got, want) {
				t.Fatalf("step %d, %+v: got %.200q, want %.200q", step, spec, got, want)
			}
		}
		Check(t, snapshot.Close())
	}
	if n := e.Direct.Reads(); n < rows {
		t.Errorf("only %d reads were direct", n)
	}
}

func TestDirectReadsSeeDeletedRanges(t *testing.T) {
	key := numberedKey(1000)
	start, end := key[:keys.Split(key)], keys.AppendPrefixEnd(nil, key[:keys.Split(key)])
	deleteRange := func(db *pebble.DB) error { return db.DeleteRange(start, end, pebble.NoSync) }
	for name, remove := range map[string]func(*pebble.DB) error{
		"in a memtable": deleteRange,
		"in a file":     func(db *pebble.DB) error { return errors.Join(deleteRange(db), db.Flush()) },
		"excised":       func(db *pebble.DB) error { return db.Excise(t.Context(), pebble.KeyRange{Start: start, End: end}) },
	} {
		e := OpenTest(t, disk.Crashable(), smallCache, func(o *core.Options) { o.Still = true })
		fillNumbered(t, e, rand.New(rand.NewPCG(1, 1)), 2000)
		for _, there := range []bool{true, false} {
			for range 24 { // several times what it takes to list the files again
				if got := ValueOrNil(t, e.Direct, key); got != nil != there {
					t.Fatalf("%s: got %q, want a row: %v", name, got, there)
				}
			}
			if there {
				Check(t, remove(e.DB))
			}
		}
		if direct.Enabled() && e.Direct.Reads() == 0 {
			t.Errorf("%s: no read was direct", name)
		}
		Check(t, e.Close())
	}
}

// Rows of 1 MiB don't displace other blocks from the cache. Larger ones are left to Pebble.
func TestDirectReadsOfLargeRows(t *testing.T) {
	NeedsDirect(t)
	for size, wantDirect := range map[int]bool{1 << 20: true, 2 << 20: false} {
		e := OpenTest(t, disk.Crashable(), smallCache, func(o *core.Options) { o.Still, o.CacheBytes = true, 1<<20 })
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.Uncompressed}, 10))
		for n := range 4 {
			Apply(t, e, numberedRow(1000+n, 1, strings.Repeat(strconv.Itoa(n), size)))
		}
		Check(t, e.DB.Flush())
		for n := range 8 {
			key := numberedKey(1000 + n%4)
			if got := ValueOrNil(t, e.Direct, key); len(got) < size || !bytes.Equal(got, ValueOrNil(t, e.DB, key)) {
				t.Fatalf("a row of %d bytes differs", size)
			}
		}
		if n := e.Direct.Reads(); n >= 4 != wantDirect {
			t.Errorf("%d reads of %d bytes were direct", n, size)
		}
		Check(t, e.Close())
	}
}

func TestOnlyLargeStoresAreReadDirectly(t *testing.T) {
	NeedsDirect(t)
	for cache, want := range map[int64]bool{directCache / 64: false, directCache: true, 8 << 20: false} {
		e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.CacheBytes, o.RowBytes = cache, -1 })
		fillNumbered(t, e, rand.New(rand.NewPCG(1, 1)), 2000)
		for n := range 100 {
			ReadAll(t, e, *numberedSpec(1000 + n))
		}
		if n := e.Direct.Reads(); n > 0 != want {
			t.Errorf("with a cache of %d bytes, %d reads were direct", cache, n)
		}
		Check(t, e.Close())
	}
}

// TestDirectReadsLeaveRoomForBlocks fills the indexes' share of the block cache while memtables take theirs.
func TestDirectReadsLeaveRoomForBlocks(t *testing.T) {
	NeedsDirect(t)
	synctest.Test(t, directReadsLeaveRoomForBlocks)
}

func directReadsLeaveRoomForBlocks(t *testing.T) {
	const cacheBytes, files, rowsPerFile, first = 128 << 10, 8, 400, 1000
	e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.CacheBytes, o.RowBytes, o.Still = cacheBytes, -1, true })
	defer func() { Check(t, e.Close()) }()
	wholeBlock := strings.Repeat("x", core.BlockBytes)
	for file := range files {
		var ms []row.Mutation
		for i := range rowsPerFile {
			ms = append(ms, numberedRow(first+file*rowsPerFile+i, 1, wholeBlock))
		}
		Apply(t, e, ms...)
		Check(t, e.DB.Flush())
	}
	const smallTable = MemoryTable + 1
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, smallTable: core.OnDisk}, 10))
	Apply(t, e, Insert(smallTable, "k", "", 1, "v"))
	Check(t, e.DB.Flush())
	time.Sleep(2 * core.PaceSecondLook)
	for n := range 100 {
		ReadAll(t, e, *numberedSpec(first + n))
	}
	if held := e.Direct.IndexBytes(); held < cacheBytes/8 || held > cacheBytes/4 {
		t.Errorf("indexes take %d bytes of a cache of %d", held, cacheBytes)
	}
	ReadAll(t, e, Partition(smallTable, "k"))
	before := e.DB.Metrics().BlockCache.Misses
	for range 10 {
		ReadAll(t, e, Partition(smallTable, "k"))
	}
	if misses := e.DB.Metrics().BlockCache.Misses - before; misses > 0 {
		t.Errorf("reading a partition again missed the block cache %d times", misses)
	}
}

// TestDirectReadsMissNoAcknowledgedWrite reads rows while they move from memtables into files, and between files.
func TestDirectReadsMissNoAcknowledgedWrite(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows, first, written = 2000, 1000, 200
	e := OpenTest(t, disk.Crashable(), smallCache)
	defer func() { Check(t, e.Close()) }()
	fillNumbered(t, e, rand.New(rand.NewPCG(1, 1)), rows)
	var acknowledged [written]atomic.Int64
	readSome := func() {
		for range 300 {
			i := rand.IntN(written)
			least := acknowledged[i].Load()
			page, err := e.Read(context.Background(), numberedSpec(first+i), nil)
			if err != nil {
				t.Error(err)
				return
			}
			got, _ := ParsePage(t, page)
			if len(got) != 2 {
				t.Errorf("row %d is missing", first+i)
			} else if cell, _ := row.View(got[1].Row).Find(1); cell.Timestamp < least {
				t.Errorf("row %d has the timestamp %d, after %d was acknowledged", first+i, cell.Timestamp, least)
			}
		}
	}
	for round := range int64(20) {
		var readers sync.WaitGroup
		readers.Go(readSome)
		readers.Go(readSome)
		for range 20 {
			i := rand.IntN(written)
			Apply(t, e, numberedRow(first+i, round+2, "v"))
			acknowledged[i].Store(round + 2)
		}
		Check(t, e.DB.Flush())
		readers.Wait()
		readSome()
	}
	if direct.Enabled() && e.Direct.Reads() == 0 {
		t.Error("no read was direct")
	}
}

// rottingFS changes a bit of all that is read from SSTables, once rotten is set.
type rottingFS struct {
	vfs.FS
	rotten atomic.Bool
}

type rottingFile struct {
	vfs.File
	fs *rottingFS
}

func (fs *rottingFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, o...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return rottingFile{f, fs}, nil
}

func (f rottingFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	if f.fs.rotten.Load() && (err == nil || errors.Is(err, io.EOF)) {
		p[n*3/4] ^= 1
	}
	return n, err
}

func TestDirectReadsReportCorruption(t *testing.T) {
	fs, fatal := &rottingFS{FS: disk.Crashable()}, new(Fatals)
	e := OpenTest(t, fs, smallCache, func(o *core.Options) { o.Fatal = fatal.Call })
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.Uncompressed}, 10))
	fillNumbered(t, e, rand.New(rand.NewPCG(1, 1)), 2000)
	for range 100 {
		ReadAll(t, e, *numberedSpec(1000))
	}
	if direct.Enabled() && e.Direct.Reads() == 0 {
		t.Error("no read was direct")
	}
	fs.rotten.Store(true)
	if _, err := e.Read(context.Background(), numberedSpec(1001), nil); !errors.Is(err, storeapi.ErrCorrupt) || fatal.Count.Load() != 1 {
		t.Errorf("got %v and %d fatal errors, want corruption", err, fatal.Count.Load())
	}
	if err := e.Close(); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Errorf("closing: got %v, want corruption", err)
	}
}
