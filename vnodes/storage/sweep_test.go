package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func unpaced(context.Context, int) error { return nil }

// liveCells is what clients see of rows at testNow.
func liveCells(rows []readRow, dropped []row.ColumnID) (cells []string) {
	for _, r := range rows {
		v := row.View(r.row)
		if r.row == "" {
			v = must(row.DecodeHeader([]byte(r.header))).Static
		}
		for i := range v.Len() {
			if c := v.At(i); c.LiveAt(testNow) && !slices.Contains(dropped, c.Column) {
				cells = append(cells, fmt.Sprintf("%q %q %v", r.key, r.clustering, c))
			}
		}
	}
	return cells
}

// A sweep leaves exactly what reads showed before it, and neither changes what is live.
func TestSweepLeavesWhatIsShown(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := openRapid(rt, disk.Crashable())
		defer func() { failRapid(rt, e.Close()) }()
		id := rapid.SampledFrom([]row.StorageID{testTable, memoryTable}).Draw(rt, "table")
		for range 30 {
			m := drawMutation(rt)
			m.Storage = id
			failRapid(rt, applyErr(e, m))
		}
		p := row.Purge{Horizon: rapid.SampledFrom([]int64{0, 3, 6, 9, 12, testNow * 1e6}).Draw(rt, "horizon"), Dropped: rapid.SampledFrom([][]row.ColumnID{nil, {2}}).Draw(rt, "dropped")}
		spec := storeapi.ReadSpec{Storage: id, Range: everything, Now: testNow}
		before := readAll(t, e, spec)
		e.Hide(id, p)
		shown := readAll(t, e, spec)
		census, err := e.Sweep(t.Context(), id, p, p.Horizon, row.Never, unpaced)
		failRapid(rt, err)
		e.Hide(id, row.Purge{Horizon: row.NoDeletion})
		if left := readAll(t, e, spec); !slices.Equal(left, shown) || !slices.Equal(liveCells(left, p.Dropped), liveCells(before, p.Dropped)) {
			rt.Fatalf("before %q\nshown %q\nleft %q", before, shown, left)
		}
		if census.Due <= p.Horizon || census.Waiting > 0 || id == testTable && census.Rows != int64(stored(t, e, id)) {
			rt.Fatalf("%+v, and %d are stored", census, stored(t, e, id))
		}
	})
}

// A table is read again only if that may find something else: after a write, under another horizon, or once something has ended.
func TestAnUnchangedTableIsNotCountedAgain(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := openRapid(rt, disk.Crashable())
		defer func() { failRapid(rt, e.Close()) }()
		id := rapid.SampledFrom([]row.StorageID{testTable, memoryTable}).Draw(rt, "table")
		p, now, limit := row.Purge{Horizon: row.NoDeletion}, int64(testNow-3)*1e6, int64(0)
		count := func() (c storeapi.Census, read bool) {
			c, err := e.Sweep(t.Context(), id, p, now, limit, func(context.Context, int) error { read = true; return nil })
			failRapid(rt, err)
			return c, read
		}
		for range 20 {
			switch rapid.IntRange(0, 3).Draw(rt, "step") {
			case 0:
				now += 1e6
			case 1:
				p.Horizon = max(p.Horizon, rapid.Int64Range(0, 6).Draw(rt, "horizon"))
			default:
				m := drawMutation(rt)
				m.Storage = id
				failRapid(rt, applyErr(e, m))
			}
			limit = rapid.Int64Range(0, 12).Draw(rt, "limit")
			got, _ := count()
			e.Statistics.Forget(id)
			want, _ := count()
			got.Freed = 0
			if again, read := count(); got != want || again != want || read {
				rt.Fatalf("%+v, then %+v (read: %t); a walk finds %+v", got, again, read, want)
			}
		}
	})
}

// deletedPartition has rows of 1 KB that don't compress, under a deletion at 2.
func deletedPartition(t *testing.T, rows int) *Engine {
	e := openTest(t, disk.Crashable())
	t.Cleanup(func() { check(t, e.Close()) })
	ms, value, random := []row.Mutation{headerMutation(testTable, "k", row.Header{Deletion: 2})}, make([]byte, 1000), rand.NewChaCha8([32]byte{})
	for i := range rows {
		must(random.Read(value))
		ms = append(ms, insert(testTable, "k", fmt.Sprint(i), 1, string(value)))
	}
	apply(t, e, ms...)
	return e
}

func TestSweepThatIsCutOffUncoversNothing(t *testing.T) {
	e, cut := deletedPartition(t, 300), errors.New("cut off")
	for steps := 0; stored(t, e, testTable) > 0; steps++ {
		_, err := e.Sweep(t.Context(), testTable, row.Purge{Horizon: 2}, 2, row.Never, func(context.Context, int) error { return cut })
		if live := liveCells(readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything}), nil); !errors.Is(err, cut) || len(live) > 0 || steps > 10 {
			t.Fatalf("after %d steps %d cells are back: %v", steps, len(live), err)
		}
	}
}

func TestSweepKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	e := deletedPartition(t, 3)
	defer must(fault.Enable(sweepLooked.Name(), func() error { return applyErr(e, insert(testTable, "k", "1", 3, "new")) }))()
	must(e.Sweep(t.Context(), testTable, row.Purge{Horizon: 2}, 2, row.Never, unpaced))
	if live := liveCells(readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything}), nil); len(live) != 2 || stored(t, e, testTable) != 1 {
		t.Errorf("%v of %d keys", live, stored(t, e, testTable))
	}
}

func TestSweepBesideTheCollapseOfALargeRow(t *testing.T) {
	e := deletedPartition(t, 1)
	defer must(fault.Enable(collapseRead.Name(), func() error {
		must(e.Sweep(t.Context(), testTable, row.Purge{Horizon: 2}, 2, row.Never, unpaced))
		return nil
	}))()
	check(t, e.lookAtKey(&hotKey{step: collapseLarge, key: append(keys.AppendPrefix(nil, testTable, tokenOf([]byte("k")), []byte("k")), keys.MarkerRow, '0')}))
	if n := stored(t, e, testTable); n > 0 {
		t.Errorf("%d keys are back", n)
	}
}

func TestSweepFreesTheDisk(t *testing.T) {
	e := deletedPartition(t, 3000)
	check(t, e.db.Flush())
	before := must(e.Size(testTable, everything))
	census := must(e.Sweep(t.Context(), testTable, row.Purge{Horizon: 2}, 2, row.Never, unpaced))
	if after := must(e.Size(testTable, everything)); before < 3e6 || after > before/50 || census.Freed < 3e6 {
		t.Errorf("%d bytes, then %d: %+v", before, after, census)
	}
}

func TestADropFreesTheDiskAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := deletedPartition(t, 3000)
		check(t, e.db.Flush())
		check(t, e.SetTables(nil, testTable))
		synctest.Wait()
		if size := must(e.db.EstimateDiskUsage(keys.TableSpan(testTable))); size > 10_000 {
			t.Errorf("%d bytes are left", size)
		}
	})
}

func TestADropFreesFilesThatOtherTablesShare(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		check(t, e.SetTables(map[row.StorageID]TableKind{1: OnDisk, 2: OnDisk, 3: OnDisk}, 10))
		writeProse(t, e, 1, 2, 3)
		lower, _ := keys.TableSpan(1)
		_, upper := keys.TableSpan(3)
		check(t, e.db.Compact(t.Context(), lower, upper, false))
		before := must(e.db.EstimateDiskUsage(keys.TableSpan(2)))
		check(t, e.SetTables(map[row.StorageID]TableKind{1: OnDisk, 3: OnDisk}, 10))
		<-time.After(time.Second)
		if size := must(e.db.EstimateDiskUsage(keys.TableSpan(2))); size > before/10 || stored(t, e, 1)+stored(t, e, 3) != 10_000 {
			t.Errorf("%d of %d bytes are left", size, before)
		}
	})
}
