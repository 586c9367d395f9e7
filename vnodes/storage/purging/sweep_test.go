package purging_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/purging"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// liveCells is what clients see of rows at TestNow.
func liveCells(rows []ReadRow, dropped []row.ColumnID) (cells []string) {
	for _, r := range rows {
		v := row.View(r.Row)
		if r.Row == "" {
			v = Must(row.DecodeHeader([]byte(r.Header))).Static
		}
		for i := range v.Len() {
			if c := v.At(i); c.LiveAt(TestNow) && !slices.Contains(dropped, c.Column) {
				cells = append(cells, fmt.Sprintf("%q %q %v", r.Key, r.Clustering, c))
			}
		}
	}
	return cells
}

// A sweep leaves exactly what reads showed before it, and neither changes what is live.
func TestSweepLeavesWhatIsShown(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := OpenRapid(rt, disk.Crashable())
		defer func() { FailRapid(rt, e.Close()) }()
		id := rapid.SampledFrom([]row.StorageID{TestTable, MemoryTable}).Draw(rt, "table")
		for range 30 {
			m := DrawMutation(rt)
			m.Storage = id
			FailRapid(rt, ApplyErr(e, m))
		}
		p := row.Purge{Horizon: rapid.SampledFrom([]int64{0, 3, 6, 9, 12, TestNow * 1e6}).Draw(rt, "horizon"), Dropped: rapid.SampledFrom([][]row.ColumnID{nil, {2}}).Draw(rt, "dropped")}
		spec := storeapi.ReadSpec{Storage: id, Range: Everything, Now: TestNow}
		before := ReadAll(t, e, spec)
		e.Hide(id, p)
		shown := ReadAll(t, e, spec)
		census, err := e.Sweep(t.Context(), id, p, p.Horizon, row.Never, Unpaced)
		FailRapid(rt, err)
		e.Hide(id, row.Purge{Horizon: row.NoDeletion})
		if left := ReadAll(t, e, spec); !slices.Equal(left, shown) || !slices.Equal(liveCells(left, p.Dropped), liveCells(before, p.Dropped)) {
			rt.Fatalf("before %q\nshown %q\nleft %q", before, shown, left)
		}
		if census.Due <= p.Horizon || census.Waiting > 0 || id == TestTable && census.Rows != int64(Stored(t, e, id)) {
			rt.Fatalf("%+v, and %d are stored", census, Stored(t, e, id))
		}
	})
}

// A table is read again only if that may find something else: after a write, under another horizon, or once something has ended.
func TestAnUnchangedTableIsNotCountedAgain(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := OpenRapid(rt, disk.Crashable())
		defer func() { FailRapid(rt, e.Close()) }()
		id := rapid.SampledFrom([]row.StorageID{TestTable, MemoryTable}).Draw(rt, "table")
		p, now, limit := row.Purge{Horizon: row.NoDeletion}, int64(TestNow-3)*1e6, int64(0)
		count := func() (c storeapi.Census, read bool) {
			c, err := e.Sweep(t.Context(), id, p, now, limit, func(context.Context, int) error { read = true; return nil })
			FailRapid(rt, err)
			return c, read
		}
		for range 20 {
			switch rapid.IntRange(0, 3).Draw(rt, "step") {
			case 0:
				now += 1e6
			case 1:
				p.Horizon = max(p.Horizon, rapid.Int64Range(0, 6).Draw(rt, "horizon"))
			default:
				m := DrawMutation(rt)
				m.Storage = id
				FailRapid(rt, ApplyErr(e, m))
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

func TestSweepThatIsCutOffUncoversNothing(t *testing.T) {
	e, cut := DeletedPartition(t, 300), errors.New("cut off")
	for steps := 0; Stored(t, e, TestTable) > 0; steps++ {
		_, err := e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, row.Never, func(context.Context, int) error { return cut })
		if live := liveCells(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}), nil); !errors.Is(err, cut) || len(live) > 0 || steps > 10 {
			t.Fatalf("after %d steps %d cells are back: %v", steps, len(live), err)
		}
	}
}

func TestSweepKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	e := DeletedPartition(t, 3)
	defer Must(fault.Enable(purging.SweepLooked.Name(), func() error { return ApplyErr(e, Insert(TestTable, "k", "1", 3, "new")) }))()
	Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, row.Never, Unpaced))
	if live := liveCells(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}), nil); len(live) != 2 || Stored(t, e, TestTable) != 1 {
		t.Errorf("%v of %d keys", live, Stored(t, e, TestTable))
	}
}

func TestSweepFreesTheDisk(t *testing.T) {
	e := DeletedPartition(t, 3000)
	Check(t, e.DB.Flush())
	before := Must(e.Size(TestTable, Everything))
	census := Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, row.Never, Unpaced))
	if after := Must(e.Size(TestTable, Everything)); before < 3e6 || after > before/50 || census.Freed < 3e6 {
		t.Errorf("%d bytes, then %d: %+v", before, after, census)
	}
}

func TestADropFreesTheDiskAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := DeletedPartition(t, 3000)
		Check(t, e.DB.Flush())
		Check(t, e.SetTables(nil, TestTable))
		synctest.Wait()
		if size := Must(e.DB.EstimateDiskUsage(keys.TableSpan(TestTable))); size > 10_000 {
			t.Errorf("%d bytes are left", size)
		}
	})
}

func TestADropFreesFilesThatOtherTablesShare(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{1: core.OnDisk, 2: core.OnDisk, 3: core.OnDisk}, 10))
		WriteProse(t, e, 1, 2, 3)
		lower, _ := keys.TableSpan(1)
		_, upper := keys.TableSpan(3)
		Check(t, e.DB.Compact(t.Context(), lower, upper, false))
		before := Must(e.DB.EstimateDiskUsage(keys.TableSpan(2)))
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{1: core.OnDisk, 3: core.OnDisk}, 10))
		<-time.After(time.Second)
		if size := Must(e.DB.EstimateDiskUsage(keys.TableSpan(2))); size > before/10 || Stored(t, e, 1)+Stored(t, e, 3) != 10_000 {
			t.Errorf("%d of %d bytes are left", size, before)
		}
	})
}
