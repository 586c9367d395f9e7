package blobfiles_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// tenfoldMemory is the memory of a node with a tenfoldStore.
const tenfoldMemory = 2 << 20

// tenfoldStore has a table of ten times its node's memory, and counts the read calls on its files. Memtables take
// half of its cache, as on a node with 512 MiB.
type tenfoldStore struct {
	*scaleModel
	counts                   *readCounts
	rows, rowBytes, rowsEach int
}

func withTenfoldStore(t *testing.T, rowBytes, rowsEach int, shrink int64, test func(*tenfoldStore)) {
	NeedsDirect(t)
	testscale.Require(t, testscale.CI)
	if sizes.Current() != "" {
		t.Skip("the counts are those of the default sizes")
	}
	synctest.Test(t, func(t *testing.T) {
		const overhead = 40 // of a key and a row's head
		s := &tenfoldStore{counts: &readCounts{FS: disk.Memory()}, rowBytes: rowBytes, rowsEach: rowsEach}
		s.rows = 10 * tenfoldMemory / (rowBytes + overhead) / rowsEach * rowsEach
		s.scaleModel = newScaleModel(t, s.counts, true, func(o *core.Options) {
			o.Shrink, o.CacheBytes, o.RowBytes = shrink, tenfoldMemory/8, -1
		})
		// A store of 5 GiB has about an eighth above its last level. Levels that are to scale would take long to fill.
		old := s.rows - s.rows/8
		if s.load(0, old); !s.BlobSets.Selects(TestTable) {
			lower, upper := keys.TableSpan(TestTable)
			Check(t, s.DB.Compact(t.Context(), lower, upper, false))
		}
		s.load(old, s.rows)
		Check(t, s.Flush(t.Context()))
		time.Sleep(blobfiles.ReclaimPause)
		test(s)
	})
}

func (s *tenfoldStore) mutation(i int) row.Mutation {
	value := make([]byte, s.rowBytes)
	_, _ = s.source.Read(value)
	return Scattered(Insert(TestTable, fmt.Sprintf("%08d", i/s.rowsEach), Uint32Key(i%s.rowsEach), 1, string(value)))
}

func (s *tenfoldStore) load(from, to int) {
	var batch []row.Mutation
	for i := from; i < to; i++ {
		if batch = append(batch, s.mutation(i)); len(batch)*s.rowBytes > 32<<10 || i == to-1 {
			Apply(s.t, s.Engine, batch...)
			batch = batch[:0]
			time.Sleep(50 * time.Millisecond)
		}
	}
	time.Sleep(blobfiles.ReclaimPause)
}

// reads returns the mean number of read calls for a slice of so many rows, after a warm-up.
func (s *tenfoldStore) reads(rows int) float64 {
	const times = 1000
	var before int64
	for i := -times; i < times; i++ {
		if i == 0 {
			before = s.counts.blobReads.Load() + s.counts.tableReads.Load()
		}
		first := s.random.IntN(s.rows) / rows * rows
		m, last := s.mutation(first), Uint32Key(first%s.rowsEach+rows-1)
		spec := storeapi.ReadSpec{Storage: TestTable, Token: m.Token, Key: m.Key, Now: TestNow,
			Slices: []storeapi.Slice{{Start: m.Rows[0].Clustering, End: []byte(last + "\x00")}}}
		if page := Must(s.Read(s.t.Context(), &spec, nil)); len(page) < rows*s.rowBytes {
			s.t.Fatalf("row %d: the page has only %d bytes", first, len(page))
		}
	}
	return float64(s.counts.blobReads.Load()+s.counts.tableReads.Load()-before) / times
}

func (s *tenfoldStore) addHeader() {
	Apply(s.t, s.Engine, HeaderMutation(TestTable, "deleted", row.Header{Deletion: 1}))
}

func TestTenfoldDataOfSmallRows(t *testing.T) {
	withTenfoldStore(t, 100, 1, 8, func(s *tenfoldStore) {
		s.wantAtMost("reads", s.reads(1), 1.2)
		s.addHeader()
		s.wantAtMost("reads with headers", s.reads(1), 1.2)
	})
}

// The filters of these rows don't all fit, and must leave room for the indexes.
func TestTenfoldDataOfTinyRows(t *testing.T) {
	withTenfoldStore(t, 20, 1, 32, func(s *tenfoldStore) {
		s.wantAtMost("reads", s.reads(1), 1.7)
	})
}

func TestTenfoldDataLargeRowsFollowTheWorkload(t *testing.T) {
	withTenfoldStore(t, 1000, 1, 16, func(s *tenfoldStore) {
		s.t.Logf("reads in blob files: %.2f", s.reads(1))
		if time.Sleep(blobfiles.ReclaimPause); s.depth() == 0 || s.Blobs.Rewriter().Rewritten().Load() > 0 {
			s.t.Fatal("a few reads took the rows out of their blob files")
		}
		before := storage.WrittenBytes(s.DB.Metrics())
		s.reads(1)
		s.reads(1)
		time.Sleep(blobfiles.ReclaimPause)
		s.wantAtMost("written for the return", (storage.WrittenBytes(s.DB.Metrics())-before)/(10*tenfoldMemory), 2)
		s.wantAtMost("reads", s.reads(1), 1.2)
		s.addHeader()
		s.wantAtMost("reads with headers", s.reads(1), 1.2)
		if s.load(s.rows, s.rows*3/2); !s.BlobSets.Selects(TestTable) {
			s.t.Error("a bulk load got no blob files")
		}
	})
}

func TestTenfoldDataInWidePartitions(t *testing.T) {
	withTenfoldStore(t, 1000, 100, 8, func(s *tenfoldStore) {
		s.wantAtMost("reads", s.reads(1), 1.2)
		s.wantAtMost("reads for ten rows", s.reads(10), 2.7) // they lie in two or three blocks
		s.addHeader()
		s.wantAtMost("reads with headers", s.reads(1), 1.2)
	})
}

// Nearly every partition lies in two blocks, between which the index doesn't tell.
func TestTenfoldDataInPartitionsOfABlock(t *testing.T) {
	withTenfoldStore(t, 1000, 7, 8, func(s *tenfoldStore) {
		s.wantAtMost("reads", s.reads(1), 1.2)
	})
}

func TestNarrowedStaticsLeaveThePageToTheRows(t *testing.T) {
	e := OpenTest(t, disk.Memory())
	defer func() { Check(t, e.Close()) }()
	var b row.Builder
	for i := range 3000 {
		b.Add(row.Cell{Column: 2, Timestamp: 1, Path: []byte(Uint32Key(i)), Value: []byte("value")})
	}
	Apply(t, e, HeaderMutation(TestTable, "k", row.Header{Deletion: row.NoDeletion, Static: b.Append(nil)}),
		Insert(TestTable, "k", "a", 1, "v"), Insert(TestTable, "k", "b", 1, "v"))
	spec := Partition(TestTable, "k")
	spec.ByteLimit, spec.WorkLimit, spec.Elements = 1000, 1000, []row.Elements{{Column: 2, End: []byte(Uint32Key(1))}}
	if stop := Must(new(row.Joiner).Add(Must(e.Read(t.Context(), &spec, nil)))); stop != nil {
		t.Errorf("the page ends at row %q, so each row costs a read of all statics", stop.Clustering)
	}
}

func TestNarrowedRowIsSmallAndNotCached(t *testing.T) {
	e := OpenTest(t, disk.Memory(), func(o *core.Options) { o.RowBytes = 64 << 20 })
	defer func() { Check(t, e.Close()) }()
	var b row.Builder
	for i := range 3000 {
		b.Add(row.Cell{Column: 1, Timestamp: 1, Path: []byte(Uint32Key(i)), Value: []byte("value")})
	}
	m := RowMutation(TestTable, "k", "", b.Append(nil))
	Apply(t, e, m, HeaderMutation(TestTable, "static", row.Header{Deletion: row.NoDeletion, Static: b.Append(nil)}))
	for _, key := range []string{"k", "static"} {
		whole := Partition(TestTable, key)
		whole.Slices = []storeapi.Slice{{Start: []byte{}, End: []byte{0}}}
		one := whole
		one.Elements = []row.Elements{{Column: 1, Start: []byte(Uint32Key(7)), End: []byte(Uint32Key(8))}}
		small, large := len(Must(e.Read(t.Context(), &one, nil))), len(Must(e.Read(t.Context(), &whole, nil)))
		if small > 100 || large < len(m.Rows[0].Fragment) {
			t.Errorf("%s: an element takes %d bytes, and then the row %d", key, small, large)
		}
	}
}
