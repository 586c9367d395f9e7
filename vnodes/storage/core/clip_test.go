package core_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// clipKeys is the number of clustering keys in the random tests.
const clipKeys = 600

func keysBetween(from, to int) storeapi.Slice {
	return storeapi.Slice{Start: []byte(Uint32Key(from)), End: []byte(Uint32Key(to))}
}

// rangeDeletes deletes some slices of a partition.
func rangeDeletes(key string, timestamp int64, spans ...storeapi.Slice) row.Mutation {
	h := row.EmptyHeader
	for _, s := range spans {
		h.Ranges = append(h.Ranges, row.RangeDeletion{Start: s.Start, End: s.End, Timestamp: timestamp})
	}
	return HeaderMutation(TestTable, key, h)
}

// evenKeys returns a slice for each of the first n even keys.
func evenKeys(n int) (spans []storeapi.Slice) {
	for i := range n {
		spans = append(spans, keysBetween(2*i, 2*i+1))
	}
	return spans
}

// someIntervals returns ascending, disjoint intervals. They may touch, and may be unbounded at either end.
func someIntervals(rng *rand.Rand, width int) (out []storeapi.Slice) {
	for at := rng.IntN(2) * rng.IntN(width); at < clipKeys; at += rng.IntN(2) * rng.IntN(width) {
		end := at + 1 + rng.IntN(width)
		s := keysBetween(at, end)
		if at == 0 {
			s.Start = nil
		}
		if at = end; at >= clipKeys {
			s.End = nil
		}
		out = append(out, s)
	}
	return out
}

// clippedByKeys returns what Clip must make of an unclipped page of one partition. It tries every key.
func clippedByKeys(t *testing.T, spec *storeapi.ReadSpec, page []byte) []byte {
	ms, stop, err := row.PageMutations(TestTable, page)
	if Check(t, err); len(ms) == 0 {
		return page
	}
	m, h := &ms[0], Must(row.DecodeHeader(ms[0].Header))
	beyond := storeapi.ReadSpec{After: stop, Reverse: spec.Reverse}
	if n := len(m.Rows); spec.PartitionRows > 0 && n == spec.PartitionRows {
		beyond.After = &row.Position{Key: m.Key, Clustering: m.Rows[n-1].Clustering}
	}
	var kept []row.RangeDeletion
	for i, rest := -1, h.Ranges; i <= 2*clipKeys+1; i++ {
		key := []byte{}
		if i >= 0 {
			key = []byte(Uint32Key(i/2) + "\x01"[:i%2]) // also a key between two rows
		}
		for len(rest) > 0 && !storeapi.EndsAfter(rest[0].End, key) {
			rest = rest[1:]
		}
		covered := spec.Selects(m.Key, key) && (beyond.After == nil || !beyond.Selects(m.Key, key))
		if covered && len(rest) > 0 && bytes.Compare(rest[0].Start, key) <= 0 {
			kept, rest = append(kept, rest[0]), rest[1:]
		}
	}
	h.Ranges = kept
	if m.Header = h.Append(nil); spec.Reverse {
		slices.Reverse(m.Rows)
	}
	return spec.PageOf(ms, stop)
}

// changeRanges changes a partition in one of the ways that the header cache has to notice.
func changeRanges(t *testing.T, e *storage.Engine, rng *rand.Rand, now int64) {
	stamp := now + rng.Int64N(200)
	switch n := rng.IntN(200); {
	case n == 0:
		Check(t, e.DeleteRange(TestTable, Everything))
	case n < 3:
		in := e.NewIngest(TestTable, Everything, 0)
		m := rangeDeletes("p", stamp, someIntervals(rng, 9)...)
		Check(t, errors.Join(in.Add(Must(e.AppendSortedFile(context.Background(), nil, []row.Mutation{m}))), in.Commit()))
	case n < 6:
		Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: now - 1}, 0, row.Never, Unpaced))
	case n < 12:
		static := Insert(TestTable, "p", "", stamp, "static").Rows[0].Fragment
		Apply(t, e, HeaderMutation(TestTable, "p", row.Header{Deletion: stamp - 150, Static: static}))
	case n < 18:
		Apply(t, e, rangeDeletes("p", stamp-100, someIntervals(rng, 4)...))
	case n < 90:
		some := someIntervals(rng, 1<<rng.IntN(8))
		Apply(t, e, rangeDeletes("p", stamp-100, some[rng.IntN(len(some))]))
	default:
		Apply(t, e, Insert(TestTable, "p", Uint32Key(10*rng.IntN(clipKeys/10)), stamp, "v"))
	}
}

func someClippedRead(rng *rand.Rand) storeapi.ReadSpec {
	spec := oneRowOf(TestTable, "p", Uint32Key(100*rng.IntN(3)))
	if rng.IntN(3) == 0 {
		return spec
	}
	spec.Slices, spec.Reverse = someIntervals(rng, 300), rng.IntN(2) == 0
	spec.RowLimit, spec.PartitionRows = 7*rng.IntN(3), 5*rng.IntN(2)
	if rng.IntN(3) == 0 {
		spec.Slices = nil
	}
	if rng.IntN(3) == 0 {
		spec.After = &row.Position{Token: spec.Token, Key: spec.Key, Clustering: []byte(Uint32Key(rng.IntN(clipKeys)))}
	}
	return spec
}

// A Snapshot uses no cache, so it stands for a replica with the same data whose caches are empty.
func TestClippedPagesDependOnlyOnData(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	rng, cached, steps := rand.New(rand.NewPCG(2, 2)), 0, testscale.Count(400, 1500, 50_000)
	for step := range steps {
		atPin := e.NewPin(nil).(*core.Pin)
		changeRanges(t, e, rng, int64(step))
		snapshot := e.NewSnapshot()
		for range 3 {
			spec := someClippedRead(rng)
			same := func(what string, got, want []byte) {
				if !bytes.Equal(row.Comparable(got), row.Comparable(want)) {
					t.Fatalf("step %d, %s, %+v:\ngot  %x\nwant %x", step, what, spec, got, want)
				}
			}
			whole := Must(snapshot.Read(t.Context(), &spec, nil))
			same("unclipped", Must(e.Read(t.Context(), &spec, nil)), whole)
			spec.Clip = true
			same("clipped", Must(e.Read(t.Context(), &spec, nil)), clippedByKeys(t, &spec, whole))
			spec.OmitDead = []int{1 + rng.IntN(150), storeapi.AllDead}[rng.IntN(2)]
			same("omitting", Must(e.Read(t.Context(), &spec, nil)), Must(snapshot.Read(t.Context(), &spec, nil)))
			same("pinned", Must(atPin.Read(t.Context(), &spec, nil)), Must(atPin.Snapshot.Read(t.Context(), &spec, nil)))
		}
		Check(t, errors.Join(atPin.Close(), snapshot.Close()))
		if step >= steps/2 { // before that, only sweeps remove tombstones
			e.Hide(TestTable, row.Purge{Horizon: int64(step)})
			e.Doubt.EndEntries([]uint16{doubt.SlotOf(TestTable, TokenOf([]byte("p")))}) // the row cache ignores Hide
		}
		if e.HeaderCache.Bytes().Load() > 2*core.HeaderEntryOverhead {
			cached++
		}
	}
	if cached < steps/3 {
		t.Errorf("the header was cached in only %d of %d steps", cached, steps)
	}
}

// Each deletion replaces the one before, so the header stays small, and its old versions lie before the first row.
func TestHeaderWithManyOldVersionsIsCached(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	const deletions = 600
	Apply(t, e, Insert(TestTable, "p", Uint32Key(2*deletions), 1, "v"))
	for i := 1; i <= deletions; i++ {
		Apply(t, e, rangeDeletes("p", int64(i), keysBetween(0, i)))
	}
	spec := Partition(TestTable, "p")
	spec.Clip = true
	if Must(e.Read(t.Context(), &spec, nil)); e.HeaderCache.Bytes().Load() == 0 {
		t.Error("the header is not cached")
	}
}

// Each write deletes the only live row and inserts the next. A header from another moment would show none or two.
func TestCachedHeaderAndRowsAreFromOneMoment(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Apply(t, e, rangeDeletes("p", 1, evenKeys(100)...), Insert(TestTable, "p", Uint32Key(200), 200, "v"))
	var running sync.WaitGroup
	defer running.Wait()
	done := make(chan struct{})
	defer close(done)
	for range 3 {
		running.Go(func() {
			spec := Partition(TestTable, "p")
			for spec.OmitDead = storeapi.AllDead; ; {
				ms, _, err := row.PageMutations(TestTable, Must(e.Read(t.Context(), &spec, nil)))
				if err != nil || len(ms) != 1 || len(ms[0].Rows) != 1 {
					t.Errorf("read %v, %v; want one row", ms, err)
					return
				}
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	for i := 201; i < 2000; i++ {
		Apply(t, e, rangeDeletes("p", int64(i), keysBetween(i-1, i)), Insert(TestTable, "p", Uint32Key(i), int64(i), "v"))
	}
}

// Streaming, repair and backups page through a partition whose header is larger than a page.
func TestLargeHeaderIsNotRepeatedForEachRow(t *testing.T) {
	source, target := OpenTest(t, disk.Crashable()), OpenTest(t, disk.Crashable())
	defer func() { Check(t, errors.Join(source.Close(), target.Close())) }()
	const rows = 500
	m := rangeDeletes("p", 2, evenKeys(testscale.Count(5000, 5000, 1_000_000))...)
	for i := range rows {
		m.Rows = append(m.Rows, Insert(TestTable, "p", Uint32Key(i), 1, "v").Rows...)
	}
	Apply(t, source, m.Split(nil)...)
	files := SortedFiles(source, 1000)
	if len(files) != 2 { // the second only finds the end
		t.Fatalf("%d pages for %d rows", len(files), rows)
	}
	in := target.NewIngest(TestTable, Everything, 0)
	Check(t, errors.Join(in.Add(files[0]), in.Commit()))
	spec := Partition(TestTable, "p")
	if !bytes.Equal(Must(source.Read(t.Context(), &spec, nil)), Must(target.Read(t.Context(), &spec, nil))) {
		t.Error("the streamed partition differs")
	}
	if left := Must(source.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, 2, Unpaced)).Rows; left != rows/2 {
		t.Errorf("the purge left %d entries, want %d", left, rows/2)
	}
}

func TestSeekForFirstRowLoadsNoHeaderBlock(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	m := rangeDeletes("p", 2, evenKeys(20_000)...)
	Apply(t, e, m, Insert(TestTable, "p", Uint32Key(1), 1, "v"))
	Check(t, e.Flush(t.Context()))
	it := Must(e.DB.NewIter(nil))
	found := it.SeekPrefixGE(append(keys.AppendPrefix(nil, m.Storage, m.Token, m.Key), keys.MarkerRow))
	if loaded := it.Stats().InternalStats.BlockBytes; !found || int(loaded) > core.BlockBytes {
		t.Errorf("found a row: %v, in blocks of %d bytes", found, loaded)
	}
	Check(t, it.Close())
}

// Pebble merges the replaced tombstones for each iterator that stops on the header, although few are left of them.
func TestReplacedRangeTombstonesAreNotMergedForEachRead(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Apply(t, e, rangeDeletes("p", 2, evenKeys(1000)...), HeaderMutation(TestTable, "p", row.Header{Deletion: 3}))
	spec := Partition(TestTable, "p")
	spec.Clip = true
	for range 3 {
		e.Counts.Steps.Store(0)
		Must(e.Read(t.Context(), &spec, nil))
	}
	if steps := e.Counts.Steps.Load(); steps > 0 {
		t.Errorf("a warm read passed %d keys", steps)
	}
}
