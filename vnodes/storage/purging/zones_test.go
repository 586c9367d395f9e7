package purging_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

func partitionTombstone(n int) row.Mutation {
	m := HeaderMutation(TestTable, Uint32Key(n/10), row.Header{Deletion: 5})
	m.Token = vnodes.Token(n / 10)
	return m
}

var oneZone = int(core.MinZoneBytes) * 3 / 2

func TestZonesSurviveRestarts(t *testing.T) {
	fs := disk.Crashable()
	z := NewZonedTable(t, fs)
	for n := 0; n < ZonedRows; n += 100 {
		z.Write(n, n+10, row.Cell{Timestamp: 2})
		z.SweepOnce(NoHorizon, 0)
	}
	crashed := func() *ZonedTable { return &ZonedTable{Engine: AfterPowerLoss(t, fs), T: t} }
	if c := crashed().SweepOnce(NoHorizon, 0); c.Rows != ZonedRows {
		t.Errorf("after a crash: %+v", c)
	}
	Apply(t, z.Engine, RowTombstone(7))
	if c := crashed().SweepOnce(NoHorizon, 2*ZonedBytes); c.Due != 5 {
		t.Errorf("a crash hides the tombstone: %+v", c)
	}
	Check(t, z.Close())
	z.Engine = OpenTest(t, fs)
	if c := z.SweepOnce(NoHorizon, oneZone); c.Due != 5 {
		t.Errorf("a restart hides the tombstone: %+v", c)
	}
	Check(t, z.Close())
	older := OpenTest(t, fs, func(o *core.Options) { o.Scrubbing = true }) // maintains no statistics
	Apply(t, older, RowTombstone(2000))
	Check(t, older.Close())
	z.Engine = OpenTest(t, fs)
	if c := z.SweepOnce(NoHorizon, 2*ZonedBytes); c.Waiting != 2 {
		t.Errorf("another release's tombstone is missed: %+v", c)
	}
}

func TestOneDeleteCostsOneZone(t *testing.T) {
	z := NewZonedTable(t, disk.Crashable())
	before := z.Compacted()
	Apply(t, z.Engine, partitionTombstone(1000))
	if c := z.SweepOnce(NoHorizon, oneZone); c.Freed < 10*ZonedRowBytes || c.NewestDue != 5 {
		t.Errorf("got %+v", c)
	}
	z.SweepOnce(NoHorizon, 0)
	held := row.Purge{Horizon: 1, Split: row.Spans[int64]{{End: 100, Value: 1}, {End: vnodes.MaxToken, Value: 5}}}
	z.SweepOnce(held, oneZone)
	z.SweepOnce(held, 0)
	held.Split[0].End = 99
	if c := z.SweepOnce(held, oneZone); c.Due != row.Never || c.Rows != ZonedRows-10 || z.Compacted() != before {
		t.Errorf("got %+v, and %d bytes compacted", c, z.Compacted()-before)
	}
}

func TestZonesMissNoTombstone(t *testing.T) {
	z := NewZonedTable(t, disk.Crashable())
	in := z.NewIngest(TestTable, row.OnlyToken(230), 0)
	Check(t, errors.Join(in.Add(Must(z.AppendSortedFile(context.Background(), nil, []row.Mutation{RowTombstone(2300)}))), in.Commit()))
	Apply(t, z.Engine, RowTombstone(1), RowTombstone(1000), partitionTombstone(1500))
	once(t, func() error { return ApplyErr(z.Engine, RowTombstone(0)) }) // behind the sweep
	purge := row.Purge{Horizon: 5}
	if c := z.SweepOnce(purge, ZonedBytes); c.Due != 5 || Stored(t, z.Engine, TestTable) != ZonedRows-13 {
		t.Fatalf("got %+v", c)
	}
	if c := z.SweepOnce(purge, oneZone); c.Due != row.Never || c.Rows != ZonedRows-14 {
		t.Fatalf("got %+v", c)
	}
	purge.Dropped = []row.ColumnID{1}
	if c := z.SweepOnce(purge, 2*ZonedBytes); c.Rows != 0 {
		t.Errorf("a dropped column stays: %+v", c)
	}
}

func TestWorkFollowsDeadBytes(t *testing.T) {
	const from, to, dead = 420, 1260, 840 * ZonedRowBytes
	each := func(step int, tombstone func(int) row.Mutation) func(*ZonedTable) {
		return func(z *ZonedTable) {
			for n := from; n < to; n += step {
				Apply(z.T, z.Engine, tombstone(n))
			}
		}
	}
	expire := func(z *ZonedTable) {
		z.Write(from, to, row.Cell{Timestamp: 2, Expiry: 50, TTL: 50})
		z.Statistics.Forget(TestTable)
		z.SweepOnce(NoHorizon, 2*ZonedBytes)
		z.SweepOnce(row.Purge{Horizon: row.NoDeletion, FreeUpTo: 49}, 0)
		if z.Statistics.MuchExpired(TestTable, 49) || !z.Statistics.MuchExpired(TestTable, 60) {
			z.T.Error("MuchExpired doesn't follow the expiry")
		}
	}
	for name, kill := range map[string]func(*ZonedTable){
		"rows": each(1, RowTombstone), "partitions": each(10, partitionTombstone), "expiry": expire,
	} {
		t.Run(name, func(t *testing.T) {
			z := NewZonedTable(t, disk.Crashable())
			kill(z)
			if s := z.Statistics.Of(TestTable, 60e6); s.DeadBytes < dead*0.9 || s.DeadBytes > dead*1.1 {
				t.Errorf("%d bytes are reported dead, want %d", s.DeadBytes, dead)
			}
			before := z.Compacted()
			z.SweepOnce(row.Purge{Horizon: row.NoDeletion, FreeUpTo: 60}, dead*3/2)
			size, rewritten := Must(z.Size(TestTable, Everything)), z.Compacted()-before
			if size > ZonedBytes-dead*0.9 || rewritten > dead {
				t.Errorf("%d bytes are left, and %d were rewritten", size, rewritten)
			}
		})
	}
}

func TestTricklingDeletesDoNotRewriteAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &TightDisk{FS: disk.Crashable(), Free: 1 << 30}
		z := NewZonedTable(t, fs)
		fs.Set(60<<20, false)
		before := z.Compacted()
		for n := range 10 {
			Apply(t, z.Engine, RowTombstone(n), RowTombstone(ZonedRows-1-n))
			z.SweepOnce(NoHorizon, 2*oneZone)
		}
		if z.Room() == nil || z.Compacted() != before {
			t.Errorf("%d bytes were rewritten; room: %v", z.Compacted()-before, z.Room())
		}
	})
}

// A partition can't be divided, so small deletions in a large one must not cost a sweep each.
func TestFruitlessSweepsRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &ZonedTable{Engine: OpenTest(t, disk.Crashable()), T: t}
		defer func() { Check(t, z.Close()) }()
		for n := range 100 {
			Apply(t, z.Engine, Insert(TestTable, "k", fmt.Sprint(n), 9, string(make([]byte, 200_000))))
		}
		deletion := HeaderMutation(TestTable, "k", row.Header{Deletion: 2})
		for range 9 {
			Apply(t, z.Engine, deletion)
			z.SweepOnce(NoHorizon, ZonedBytes)
		}
		Apply(t, z.Engine, HeaderMutation(TestTable, "k", row.Header{Deletion: 10}))
		z.SweepOnce(NoHorizon, 0)
		<-time.After(time.Minute)
		if c := z.SweepOnce(NoHorizon, ZonedBytes); c.Rows != 1 {
			t.Errorf("after the rest: %+v", c)
		}
	})
}

func TestStatisticsOfPartitionsAndReads(t *testing.T) {
	z := &ZonedTable{Engine: OpenTest(t, disk.Crashable()), T: t}
	defer func() { Check(t, z.Close()) }()
	for n := range 300 {
		Apply(t, z.Engine, Spread(n, row.Cell{Column: 1, Timestamp: 1, Value: make([]byte, n)}))
	}
	for n := range 5 {
		Apply(t, z.Engine, RowTombstone(70+n))
	}
	z.SweepOnce(NoHorizon, oneZone)
	for n := range 10 {
		key := []byte(Uint32Key(n))
		ReadAll(t, z.Engine, storeapi.ReadSpec{Storage: TestTable, Token: vnodes.Token(n), Key: key, Now: TestNow})
	}
	ReadAll(t, z.Engine, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}) // as repair reads
	s := z.Statistics.Of(TestTable, TestNow*1e6)
	if len(s.Largest) != 10 || s.Largest[0].Token != 29 || s.Largest[9].Token != 20 ||
		s.MaxPartitionBytes() < 2945 ||
		!reflect.DeepEqual(s.MostTombstones, []storeapi.RankedPartition{{Token: 7, Key: []byte(Uint32Key(7)), Value: 5}}) {
		t.Errorf("got %+v", s)
	}
	if s.Tombstones != (storeapi.TombstonesPerRead{Reads: 10, Total: 5, RecentReads: 10, P99: 5, Max: 5, Mean: 0.5}) {
		t.Errorf("got %+v", s.Tombstones)
	}
	later := z.Statistics.Of(TestTable, (TestNow+600)*1e6).Tombstones
	if later != (storeapi.TombstonesPerRead{Reads: 10, Total: 5}) {
		t.Errorf("ten minutes later: %+v", later)
	}
}

func TestStatisticsCountRangeAndPartitionTombstones(t *testing.T) {
	z := &ZonedTable{Engine: OpenTest(t, disk.Crashable()), T: t}
	defer func() { Check(t, z.Close()) }()
	header := row.Header{Deletion: row.NoDeletion}
	for n := range 20 {
		start, end := []byte(Uint32Key(2*n)), []byte(Uint32Key(2*n+1))
		header.Ranges = append(header.Ranges, row.RangeDeletion{Start: start, End: end, Timestamp: 5})
	}
	ranges := HeaderMutation(TestTable, Uint32Key(1), header)
	ranges.Token = 1
	Apply(t, z.Engine, ranges, partitionTombstone(20))
	z.SweepOnce(NoHorizon, oneZone)
	// A scan with a filter has no row limit.
	Must(z.Read(t.Context(), &storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow, OmitDead: storeapi.AllDead}, nil))
	s := z.Statistics.Of(TestTable, TestNow*1e6)
	want := []storeapi.RankedPartition{{Token: 1, Key: []byte(Uint32Key(1)), Value: 20}, {Token: 2, Key: []byte(Uint32Key(2)), Value: 1}}
	if !reflect.DeepEqual(s.MostTombstones, want) || s.Tombstones.Max != 21 {
		t.Errorf("got %+v and %+v", s.MostTombstones, s.Tombstones)
	}
}

// At a start, series tables are defined before they have zones.
func TestCutoffRisesBeforeATableHasZones(t *testing.T) {
	fs, d := disk.Crashable(), series.Definition{Window: 100}
	d.Time = types.Bigint
	for d.Cutoff = range int64(2) {
		Check(t, OpenSeriesTest(t, fs, d, 1<<20).Close())
	}
}
