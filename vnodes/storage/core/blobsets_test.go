package core_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const eagerTestBytes = 64

func openWithRowBlobs(t *testing.T, fs disk.FS) *storage.Engine {
	e := OpenTest(t, fs, func(o *core.Options) { o.EagerBlobBytes, o.BlobDepth, o.Shrink = eagerTestBytes, 4, 256 })
	e.AllowRowBlobs()
	return e
}

func awaitCollapses() {
	time.Sleep(16 * core.CollapsePause)
	synctest.Wait()
}

// largeCell writes one column of a row.
func largeCell(key string, column row.ColumnID, size int) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: column, Timestamp: 1, Value: make([]byte, size)})
	return RowMutation(TestTable, key, "", b.Append(nil))
}

// randomCell writes or deletes a cell, at a timestamp that has nothing to do with the order of writes.
func randomCell(r *rand.Rand, key int) row.Mutation {
	c := row.Cell{Column: row.ColumnID(1 + r.IntN(2)), Timestamp: 1 + r.Int64N(100)}
	c.Value = bytes.Repeat([]byte{byte(r.Uint32())}, r.IntN(4*eagerTestBytes))
	switch r.IntN(6) {
	case 0:
		c.Kind, c.Value = row.Tombstone, nil
	case 1:
		c.TTL, c.Expiry = 10, TestNow-5+r.Int64N(10)
	}
	var b row.Builder
	b.Add(c)
	return RowMutation(TestTable, Uint32Key(key), "", b.Append(nil))
}

func wantTwin(t *testing.T, e *storage.Engine, model Twin) {
	t.Helper()
	spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}
	want, _ := ParsePage(t, model.Read(WithLargePages(spec)))
	if got := ReadAll(t, e, spec); !slices.Equal(got, want) {
		t.Fatalf("the table differs from the merge of its writes:\n got %q\nwant %q", got, want)
	}
}

func TestLargeRowsAreTheMergeOfTheirWrites(t *testing.T) {
	var fresh, collapsed uint64
	for seed := range testscale.Count[uint64](2, 4, 100) {
		synctest.Test(t, func(t *testing.T) {
			t.Log("seed", seed)
			r, fs, model := rand.New(rand.NewPCG(seed, 0)), disk.Crashable(), Twin{}
			e := openWithRowBlobs(t, fs)
			stop := func() {
				fresh, collapsed = fresh+e.BlobSets.Fresh.Load(), collapsed+e.BlobSets.Collapsed.Load()
				Check(t, e.Close())
			}
			defer stop()
			for step := range 200 {
				batch := func() (ms []row.Mutation) {
					for range 1 + r.IntN(4) {
						ms = append(ms, randomCell(r, step+r.IntN(6)))
						model.Apply(ms[len(ms)-1])
					}
					return ms
				}
				switch r.IntN(30) {
				case 0, 1, 2:
					Check(t, e.Flush(t.Context()))
				case 3, 4:
					IngestMutations(t, e, batch()...)
				case 5:
					Check(t, e.CompactTable(t.Context(), TestTable))
				case 6:
					fs = Must(disk.Cut{}.Clone(fs))
					stop()
					e = openWithRowBlobs(t, fs)
				case 7:
					tokens := TokenRangeOf(Uint32Key(step))
					Check(t, e.DeleteRange(TestTable, tokens))
					model.DeleteRange(tokens)
				case 8, 9, 10:
					time.Sleep(core.CollapsePause) // the next step races with the collapses
				default:
					Apply(t, e, batch()...)
					synctest.Wait()
				}
			}
			awaitCollapses()
			wantTwin(t, e, model)
		})
	}
	if sizes.Current() == "" && (direct.Enabled() && fresh == 0 || collapsed == 0) {
		t.Errorf("%d rows were known to be new, and %d were collapsed", fresh, collapsed)
	}
}

func TestLongBatchOfNewAndOldRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows = 200
		e, model := OpenSeparated(t, disk.Memory()), Twin{}
		defer func() { Check(t, e.Close()) }()
		first, second := []row.Mutation{largeCell("loads the filters", 1, core.LargeRowBytes)}, []row.Mutation{}
		for i := range rows {
			if second = append(second, largeCell(Uint32Key(i), 2, core.LargeRowBytes)); i%5 == 0 {
				first = append(first, largeCell(Uint32Key(i), 1, 1))
			}
		}
		Apply(t, e, first...)
		awaitCollapses()
		before := e.BlobSets.Fresh.Load()
		Apply(t, e, second...)
		if n := e.BlobSets.Fresh.Load() - before; direct.Enabled() && n != rows-rows/5 {
			t.Errorf("%d rows were known to be new, want %d", n, rows-rows/5)
		}
		for _, m := range slices.Concat(first, second) {
			model.Apply(m)
		}
		wantTwin(t, e, model)
	})
}

// A file that overlaps no memtable is ingested without a flush.
func TestIngestedRowIsNotTakenForNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, model := openWithRowBlobs(t, disk.Memory()), Twin{}
		defer func() { Check(t, e.Close()) }()
		ms := []row.Mutation{largeCell("other", 1, 100), largeCell("k", 1, 100), largeCell("k", 2, 100)}
		Apply(t, e, ms[0])
		awaitCollapses()
		IngestMutations(t, e, ms[1])
		Apply(t, e, ms[2])
		for _, m := range ms {
			model.Apply(m)
		}
		wantTwin(t, e, model)
	})
}

func TestBackgroundCollapseKeepsAWriteDuringItsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, model := openWithRowBlobs(t, disk.Memory()), Twin{}
		defer func() { Check(t, e.Close()) }()
		first, second := largeCell("k", 1, 100), largeCell("k", 2, 1)
		var raced atomic.Bool
		defer Must(fault.Enable(core.CollapseRead.Name(), func() error {
			if raced.Swap(true) {
				return nil
			}
			return ApplyErr(e, second)
		}))()
		Apply(t, e, first, first)
		awaitCollapses()
		model.Apply(first)
		model.Apply(second)
		wantTwin(t, e, model)
	})
}

// stuckBlobs is a disk on which no blob file opens until released is closed.
type stuckBlobs struct {
	disk.FS
	released chan struct{}
	waiting  atomic.Int32
}

func (f *stuckBlobs) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, storefile.BlobSuffix) {
		f.waiting.Add(1)
		<-f.released
	}
	return f.FS.Open(name, options...)
}

func TestOverwriteWaitsForNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &stuckBlobs{FS: disk.Memory(), released: make(chan struct{})}
		e := openWithRowBlobs(t, fs)
		defer func() { Check(t, e.Close()) }()
		defer close(fs.released)
		for i := range 3 {
			Apply(t, e, largeCell("k", 1, 100))
			if awaitCollapses(); i == 0 {
				Check(t, e.Flush(t.Context()))
			}
		}
		if fs.waiting.Load() == 0 {
			t.Error("the old row was never read")
		}
	})
}
