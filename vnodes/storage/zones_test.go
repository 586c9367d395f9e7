package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A zoned table has six zones, in rows that spread writes.
const zonedRows, zonedRowBytes, zonedBytes = 2400, 10_000, zonedRows * zonedRowBytes

var noHorizon = row.Purge{Horizon: row.NoDeletion}

type zonedTable struct {
	*Engine
	t *testing.T
}

func newZonedTable(t *testing.T, fs disk.FS) *zonedTable {
	testscale.Require(t, testscale.CI)
	z := &zonedTable{openTest(t, fs, func(o *Options) { o.DiskFloor = 64 << 20 }), t}
	t.Cleanup(func() { check(t, z.Close()) })
	z.write(0, zonedRows, row.Cell{Timestamp: 1})
	check(t, z.CompactTable(t.Context(), testTable))
	z.sweep(noHorizon, zonedBytes*1.01)
	return z
}

func (z *zonedTable) write(from, to int, c row.Cell) {
	c.Column, c.Value = 1, make([]byte, zonedRowBytes)
	random := rand.NewChaCha8([32]byte{})
	var ms []row.Mutation
	for n := from; n < to; n++ {
		must(random.Read(c.Value))
		ms = append(ms, spread(n, c))
	}
	apply(z.t, z.Engine, ms...)
}

func rowTombstone(n int) row.Mutation {
	return spread(n, row.Cell{Column: 1, Timestamp: 5, Kind: row.Tombstone})
}

func partitionTombstone(n int) row.Mutation {
	m := headerMutation(testTable, uint32Key(n/10), row.Header{Deletion: 5})
	m.Token = vnodes.Token(n / 10)
	return m
}

// sweep fails the test if it reads more than so many bytes.
func (z *zonedTable) sweep(p row.Purge, most int) storeapi.Census {
	z.t.Helper()
	read := 0
	census := must(z.Sweep(z.t.Context(), testTable, p, max(1, p.FreeUpTo)*1e6, row.Never,
		func(_ context.Context, bytes int) error { read += bytes; return nil }))
	if read > most {
		z.t.Fatalf("the sweep read %d bytes, want at most %d", read, most)
	}
	return census
}

func (z *zonedTable) compacted() (bytes uint64) {
	for _, level := range z.db.Metrics().Levels {
		bytes += level.TableBytesCompacted
	}
	return bytes
}

var oneZone = int(minZoneBytes) * 3 / 2

func TestZonesSurviveRestarts(t *testing.T) {
	fs := disk.Crashable()
	z := newZonedTable(t, fs)
	for n := 0; n < zonedRows; n += 100 {
		z.write(n, n+10, row.Cell{Timestamp: 2})
		z.sweep(noHorizon, 0)
	}
	crashed := func() *zonedTable { return &zonedTable{afterPowerLoss(t, fs), t} }
	if c := crashed().sweep(noHorizon, 0); c.Rows != zonedRows {
		t.Errorf("after a crash: %+v", c)
	}
	apply(t, z.Engine, rowTombstone(7))
	if c := crashed().sweep(noHorizon, 2*zonedBytes); c.Due != 5 {
		t.Errorf("a crash hides the tombstone: %+v", c)
	}
	check(t, z.Close())
	z.Engine = openTest(t, fs)
	if c := z.sweep(noHorizon, oneZone); c.Due != 5 {
		t.Errorf("a restart hides the tombstone: %+v", c)
	}
	check(t, z.Close())
	older := openTest(t, fs, func(o *Options) { o.scrubbing = true }) // maintains no statistics
	apply(t, older, rowTombstone(2000))
	check(t, older.Close())
	z.Engine = openTest(t, fs)
	if c := z.sweep(noHorizon, 2*zonedBytes); c.Waiting != 2 {
		t.Errorf("another release's tombstone is missed: %+v", c)
	}
}

func TestOneDeleteCostsOneZone(t *testing.T) {
	z := newZonedTable(t, disk.Crashable())
	before := z.compacted()
	apply(t, z.Engine, partitionTombstone(1000))
	if c := z.sweep(noHorizon, oneZone); c.Freed < 10*zonedRowBytes || c.NewestDue != 5 {
		t.Errorf("got %+v", c)
	}
	z.sweep(noHorizon, 0)
	held := row.Purge{Horizon: 1, Split: row.Spans[int64]{{End: 100, Value: 1}, {End: vnodes.MaxToken, Value: 5}}}
	z.sweep(held, oneZone)
	z.sweep(held, 0)
	held.Split[0].End = 99
	if c := z.sweep(held, oneZone); c.Due != row.Never || c.Rows != zonedRows-10 || z.compacted() != before {
		t.Errorf("got %+v, and %d bytes compacted", c, z.compacted()-before)
	}
}

func TestZonesMissNoTombstone(t *testing.T) {
	z := newZonedTable(t, disk.Crashable())
	in := z.NewIngest(testTable, row.OnlyToken(230), 0)
	check(t, errors.Join(in.Add(must(z.AppendSortedFile(context.Background(), nil, []row.Mutation{rowTombstone(2300)}))), in.Commit()))
	apply(t, z.Engine, rowTombstone(1), rowTombstone(1000), partitionTombstone(1500))
	once(t, func() error { return applyErr(z.Engine, rowTombstone(0)) }) // behind the sweep
	purge := row.Purge{Horizon: 5}
	if c := z.sweep(purge, zonedBytes); c.Due != 5 || stored(t, z.Engine, testTable) != zonedRows-13 {
		t.Fatalf("got %+v", c)
	}
	if c := z.sweep(purge, oneZone); c.Due != row.Never || c.Rows != zonedRows-14 {
		t.Fatalf("got %+v", c)
	}
	purge.Dropped = []row.ColumnID{1}
	if c := z.sweep(purge, 2*zonedBytes); c.Rows != 0 {
		t.Errorf("a dropped column stays: %+v", c)
	}
}

func TestWorkFollowsDeadBytes(t *testing.T) {
	const from, to, dead = 420, 1260, 840 * zonedRowBytes
	each := func(step int, tombstone func(int) row.Mutation) func(*zonedTable) {
		return func(z *zonedTable) {
			for n := from; n < to; n += step {
				apply(z.t, z.Engine, tombstone(n))
			}
		}
	}
	expire := func(z *zonedTable) {
		z.write(from, to, row.Cell{Timestamp: 2, Expiry: 50, TTL: 50})
		z.Statistics.Forget(testTable)
		z.sweep(noHorizon, 2*zonedBytes)
		z.sweep(row.Purge{Horizon: row.NoDeletion, FreeUpTo: 49}, 0)
		if z.Statistics.MuchExpired(testTable, 49) || !z.Statistics.MuchExpired(testTable, 60) {
			z.t.Error("MuchExpired doesn't follow the expiry")
		}
	}
	for name, kill := range map[string]func(*zonedTable){
		"rows": each(1, rowTombstone), "partitions": each(10, partitionTombstone), "expiry": expire,
	} {
		t.Run(name, func(t *testing.T) {
			z := newZonedTable(t, disk.Crashable())
			kill(z)
			if s := z.Statistics.Of(testTable, 60e6); s.DeadBytes < dead*0.9 || s.DeadBytes > dead*1.1 {
				t.Errorf("%d bytes are reported dead, want %d", s.DeadBytes, dead)
			}
			before := z.compacted()
			z.sweep(row.Purge{Horizon: row.NoDeletion, FreeUpTo: 60}, dead*3/2)
			size, rewritten := must(z.Size(testTable, everything)), z.compacted()-before
			if size > zonedBytes-dead*0.9 || rewritten > dead {
				t.Errorf("%d bytes are left, and %d were rewritten", size, rewritten)
			}
		})
	}
}

func TestTricklingDeletesDoNotRewriteAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &tightDisk{FS: disk.Crashable(), free: 1 << 30}
		z := newZonedTable(t, fs)
		fs.set(60<<20, false)
		before := z.compacted()
		for n := range 10 {
			apply(t, z.Engine, rowTombstone(n), rowTombstone(zonedRows-1-n))
			z.sweep(noHorizon, 2*oneZone)
		}
		if z.Room() == nil || z.compacted() != before {
			t.Errorf("%d bytes were rewritten; room: %v", z.compacted()-before, z.Room())
		}
	})
}

// A partition can't be divided, so small deletions in a large one must not cost a sweep each.
func TestFruitlessSweepsRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &zonedTable{openTest(t, disk.Crashable()), t}
		defer func() { check(t, z.Close()) }()
		for n := range 100 {
			apply(t, z.Engine, insert(testTable, "k", fmt.Sprint(n), 9, string(make([]byte, 200_000))))
		}
		deletion := headerMutation(testTable, "k", row.Header{Deletion: 2})
		for range 9 {
			apply(t, z.Engine, deletion)
			z.sweep(noHorizon, zonedBytes)
		}
		apply(t, z.Engine, headerMutation(testTable, "k", row.Header{Deletion: 10}))
		z.sweep(noHorizon, 0)
		<-time.After(time.Minute)
		if c := z.sweep(noHorizon, zonedBytes); c.Rows != 1 {
			t.Errorf("after the rest: %+v", c)
		}
	})
}

func TestStatisticsOfPartitionsAndReads(t *testing.T) {
	z := &zonedTable{openTest(t, disk.Crashable()), t}
	defer func() { check(t, z.Close()) }()
	for n := range 300 {
		apply(t, z.Engine, spread(n, row.Cell{Column: 1, Timestamp: 1, Value: make([]byte, n)}))
	}
	for n := range 5 {
		apply(t, z.Engine, rowTombstone(70+n))
	}
	z.sweep(noHorizon, oneZone)
	for n := range 10 {
		key := []byte(uint32Key(n))
		readAll(t, z.Engine, storeapi.ReadSpec{Storage: testTable, Token: vnodes.Token(n), Key: key, Now: testNow})
	}
	readAll(t, z.Engine, storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow}) // as repair reads
	s := z.Statistics.Of(testTable, testNow*1e6)
	if len(s.Largest) != 10 || s.Largest[0].Token != 29 || s.Largest[9].Token != 20 ||
		s.MaxPartitionBytes() < 2945 ||
		!reflect.DeepEqual(s.MostTombstones, []storeapi.RankedPartition{{Token: 7, Key: []byte(uint32Key(7)), Value: 5}}) {
		t.Errorf("got %+v", s)
	}
	if s.Tombstones != (storeapi.TombstonesPerRead{Reads: 10, Total: 5, RecentReads: 10, P99: 5, Max: 5, Mean: 0.5}) {
		t.Errorf("got %+v", s.Tombstones)
	}
	later := z.Statistics.Of(testTable, (testNow+600)*1e6).Tombstones
	if later != (storeapi.TombstonesPerRead{Reads: 10, Total: 5}) {
		t.Errorf("ten minutes later: %+v", later)
	}
}

func TestStatisticsCountRangeAndPartitionTombstones(t *testing.T) {
	z := &zonedTable{openTest(t, disk.Crashable()), t}
	defer func() { check(t, z.Close()) }()
	header := row.Header{Deletion: row.NoDeletion}
	for n := range 20 {
		start, end := []byte(uint32Key(2*n)), []byte(uint32Key(2*n+1))
		header.Ranges = append(header.Ranges, row.RangeDeletion{Start: start, End: end, Timestamp: 5})
	}
	ranges := headerMutation(testTable, uint32Key(1), header)
	ranges.Token = 1
	apply(t, z.Engine, ranges, partitionTombstone(20))
	z.sweep(noHorizon, oneZone)
	// A scan with a filter has no row limit.
	must(z.Read(t.Context(), &storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow, OmitDead: storeapi.AllDead}, nil))
	s := z.Statistics.Of(testTable, testNow*1e6)
	want := []storeapi.RankedPartition{{Token: 1, Key: []byte(uint32Key(1)), Value: 20}, {Token: 2, Key: []byte(uint32Key(2)), Value: 1}}
	if !reflect.DeepEqual(s.MostTombstones, want) || s.Tombstones.Max != 21 {
		t.Errorf("got %+v and %+v", s.MostTombstones, s.Tombstones)
	}
}

// At a start, series tables are defined before they have zones.
func TestCutoffRisesBeforeATableHasZones(t *testing.T) {
	fs, d := disk.Crashable(), series.Definition{Window: 100}
	d.Time = types.Bigint
	for d.Cutoff = range int64(2) {
		check(t, openSeriesTest(t, fs, d, 1<<20).Close())
	}
}
