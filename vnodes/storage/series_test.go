package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// gauges is a table of bigints, with windows of 10,000 ticks.
func gauges() series.Definition {
	d := series.Definition{Window: 10_000, Cutoff: series.NoCutoff}
	d.Time, d.Columns = types.Bigint, map[row.ColumnID]types.Kind{}
	for id := range row.ColumnID(10) {
		d.Columns[id+1] = types.Bigint
	}
	return d
}

// points has the times [from, to) of some series. A point's value and write time follow from its time.
func points(from, to int64, keys ...string) series.Batch {
	d, shape := gauges(), series.NewPointShape([]row.ColumnID{1})
	var w series.BatchWriter
	w.Reset(seriesTable)
	for _, key := range keys {
		w.Series(tokenOf([]byte(key)), []byte(key), nil)
		for time := from; time < to; time++ {
			w.Point(d.AppendTime(nil, time), &shape, 1+time*time%1000, []uint64{uint64(time)})
		}
	}
	return w.Batch
}

func countPoints(tb testing.TB, e *Engine) int {
	return len(values(readAll(tb, e, storeapi.ReadSpec{Storage: seriesTable, Range: everything})))
}

func TestSeriesGoldens(t *testing.T) {
	d := gauges()
	d.Desc = true
	// openSeriesTest would allow format 4 from the start.
	e := must(Open(Options{FS: disk.Crashable(), Dir: "data", Fatal: func(err error) { t.Errorf("fatal: %v", err) }}))
	defer func() { check(t, e.Close()) }()
	check(t, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
	check(t, e.SetTables(map[row.StorageID]TableKind{seriesTable: OnDisk}, 10))
	write := func(times ...int64) {
		for _, time := range times {
			apply(t, e, insert(seriesTable, "k\x00", string(d.AppendTime(nil, time)), 9, "12345678"))
		}
	}
	for _, times := range [][]int64{{-1, 10_000}, {20_000, 30_000}} {
		if times[0] > 0 {
			e.AllowSeriesFormat4()
		}
		write(times...)
		check(t, e.series.Pack(context.Background(), e.series.All()[seriesTable], true))
	}
	for _, rows := range []int64{1, 40} {
		for time := range rows {
			write(time + 1)
		}
		check(t, e.series.Pack(context.Background(), e.series.All()[seriesTable], false))
	}
	write(2)
	apply(t, e, headerMutation(seriesTable, "k\x00", row.Header{Deletion: 1}))
	var b strings.Builder
	fmt.Fprintf(&b, "format %d\n%x: %x\n", e.format.Load(), seriesstore.DefinitionKey(seriesTable), seriesstore.EncodeDefinition(&d))
	eachSeriesEntry(t, e, func(key, value []byte) {
		check(t, seriesstore.CheckEntry(key, value))
		if seriesstore.AreaOf(key) == seriesstore.AreaSmall && value[0] == 2 {
			value = value[:11] // vnodes/series holds the bytes of chunks
		} else if seriesstore.AreaOf(key) >= seriesstore.FirstPeriod {
			value = nil
		}
		fmt.Fprintf(&b, "%x: %x\n", key, value)
	})
	golden(t, "series.txt", b.String())
}

func TestOnlySeriesTablesRaiseTheFormat(t *testing.T) {
	fs := disk.Crashable()
	format := func(dir string) int { return must(checkFormat(fs, dir)) }
	e := openTest(t, fs)
	if check(t, e.DefineSeries(nil)); format("data") != 1 {
		t.Error("a store without series tables has a new format")
	}
	check(t, e.Close())
	e = openSeriesTest(t, fs, gauges(), 0)
	check(t, applySeries(e, points(0, 10, "a")))
	check(t, e.Flush(context.Background()))
	check(t, errors.Join(e.Checkpoint("with", []row.StorageID{seriesTable}), e.Checkpoint("without", []row.StorageID{testTable})))
	check(t, e.Close())
	if format("data") != 2 || format("with") != 2 || format("without") != 1 {
		t.Errorf("formats %d, %d and %d", format("data"), format("with"), format("without"))
	}
	e = must(Open(Options{FS: fs, Dir: "with", Still: true}))
	check(t, e.SetTables(map[row.StorageID]TableKind{seriesTable: OnDisk}, 10))
	if n := countPoints(t, e); n != 10 {
		t.Errorf("a checkpoint that is read without definitions has %d points", n)
	}
	check(t, e.Close())
}

// Writers outrun a small head while the packer works, and readers never see less than was acknowledged.
func TestHeadIsBoundedAndLosesNothing(t *testing.T) {
	const limit, writers, batches, each = 64 << 10, 3, 20, 200
	fs := disk.Crashable()
	e := openSeriesTest(t, fs, gauges(), limit)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			key := fmt.Sprint(w)
			for i := range int64(batches) {
				if err := applySeries(e, points(i*each, (i+1)*each, key)); err != nil {
					t.Error(err)
				}
				if n := e.series.HeadBytes(); n > 2*limit {
					t.Errorf("the heads take %d bytes", n)
				}
				if n := len(values(readAll(t, e, partition(seriesTable, key)))); n != int(i+1)*each {
					t.Errorf("%d points after batch %d", n, i)
				}
			}
		})
	}
	wg.Wait()
	after := must(disk.Cut{}.Clone(fs))
	check(t, e.Close())
	e = openSeriesTest(t, after, gauges(), limit)
	if n := countPoints(t, e); n != writers*batches*each {
		t.Errorf("%d points after a power loss", n)
	}
	check(t, e.Close())
}

func TestWritersHearOfAFailingPacker(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 4<<10)
	disable := must(fault.Enable("storage/pack-commit", func() error { return errPackStopped }))
	check(t, applySeries(e, points(0, 500, "a")))
	if err := applySeries(e, points(500, 501, "a")); !errors.Is(err, errPackStopped) {
		t.Errorf("a write to a full head: %v", err)
	}
	disable()
	check(t, e.CompactTable(context.Background(), seriesTable))
	check(t, applySeries(e, points(501, 502, "a")))
	if n := countPoints(t, e); n != 501 {
		t.Errorf("%d points", n)
	}
	check(t, e.Close())
}

func TestDroppedSeriesTableLeavesNothing(t *testing.T) {
	fs := disk.Crashable()
	e := openSeriesTest(t, fs, gauges(), 0)
	check(t, applySeries(e, points(0, 2000, "a")))
	check(t, e.CompactTable(context.Background(), seriesTable))
	check(t, applySeries(e, points(0, 20, "b")))
	check(t, e.SetTables(nil, 10))
	if err := applySeries(e, points(0, 1, "a")); !errors.Is(err, storeapi.ErrDropped) {
		t.Errorf("a write to a dropped table: %v", err)
	}
	check(t, e.Dropper.dropAbsent())
	eachSeriesEntry(t, e, func(key, _ []byte) { t.Errorf("%x is left", key) })
	if n := e.series.HeadBytes(); n != 0 {
		t.Errorf("the heads take %d bytes", n)
	}
	check(t, e.Close())
	if e = openTest(t, fs); e.series.Has(seriesTable) {
		t.Error("its definition is left")
	}
	check(t, e.Close())
}

func TestRowWithoutTimeIsRefused(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	m := insert(seriesTable, "a", "\x10", 1, "x")
	var w series.BatchWriter
	w.Reset(seriesTable)
	w.Mutation(&m)
	if a, b := applyErr(e, m), applySeries(e, w.Batch); !errors.Is(a, ErrNoTime) || !errors.Is(b, ErrNoTime) {
		t.Errorf("got %v and %v", a, b)
	}
	check(t, e.Close())
}

func storedBytes(tb testing.TB, e *Engine) (n int) {
	eachSeriesEntry(tb, e, func(key, value []byte) { n += len(key) + len(value) })
	return n
}

func TestSweepDropsWriteTimes(t *testing.T) {
	ctx := context.Background()
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	check(t, applySeries(e, points(0, 5000, "a", "b")))
	check(t, e.CompactTable(ctx, seriesTable))
	census := must(e.Sweep(ctx, seriesTable, row.Purge{Horizon: row.NoDeletion}, 5000, 4000, noPace))
	if census.Due > 1000 || census.NewestDue < census.Due {
		t.Fatalf("no horizon is asked for: %+v", census)
	}
	purge, before := row.Purge{Horizon: census.NewestDue}, storedBytes(t, e)
	e.Hide(seriesTable, purge)
	page := must(e.Read(ctx, &storeapi.ReadSpec{Storage: seriesTable, Range: everything}, nil))
	census = must(e.Sweep(ctx, seriesTable, purge, 5000, 4000, noPace))
	if after := storedBytes(t, e); after > before/4 || census.Due != row.Never {
		t.Errorf("%d bytes are left of %d; %+v", after, before, census)
	}
	if !bytes.Equal(page, must(e.Read(ctx, &storeapi.ReadSpec{Storage: seriesTable, Range: everything}, nil))) {
		t.Error("the sweep changed what reads show")
	}
	check(t, e.Close())
}

// A raised write time would outlive a tombstone that lies in another chunk.
func TestSweepMergesBeforeItRaises(t *testing.T) {
	ctx, d, purge := context.Background(), gauges(), row.Purge{Horizon: 3000}
	e := openSeriesTest(t, disk.Crashable(), d, 0)
	check(t, applySeries(e, points(0, 100, "a")))
	check(t, e.CompactTable(ctx, seriesTable))
	var b row.Builder
	b.Delete(2000)
	apply(t, e, rowMutation(seriesTable, "a", string(d.AppendTime(nil, 50)), b.Append(nil)))
	e.Hide(seriesTable, purge)
	check(t, applySeries(e, points(d.Window, d.Window+100, "b")))
	census := must(e.Sweep(ctx, seriesTable, purge, 5000, 4000, noPace))
	if n := countPoints(t, e); n != 199 || census.Due != row.Never {
		t.Errorf("%d points; %+v", n, census)
	}
	check(t, e.Close())
}

// Only the chunk that a late point falls into comes as rows.
func TestScanGivesWholeChunks(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	check(t, applySeries(e, points(0, 4096, "a")))
	check(t, e.CompactTable(context.Background(), seriesTable))
	check(t, applySeries(e, points(1500, 1501, "a"), points(5000, 5010, "a")))
	for reverse, want := range map[bool]string{false: "3 chunks, 1034 rows, first 0", true: "3 chunks, 1034 rows, first 1"} {
		spec := storeapi.SeriesSpec{Storage: seriesTable, Range: everything, MaxTime: math.MaxInt64, Reverse: reverse}
		s, chunks, rows, first := must(e.OpenSeries(context.Background(), &spec)), 0, 0, -1
		for s.NextSeries() {
			for s.NextPiece() {
				if chunks, rows = chunks+min(len(s.Piece.Chunk), 1), rows+len(s.Piece.Rows); first < 0 {
					first = rows
				}
			}
		}
		if got := fmt.Sprintf("%d chunks, %d rows, first %d", chunks, rows, first); s.Close() != nil || got != want {
			t.Errorf("reverse %v: %s", reverse, got)
		}
	}
	partitions, _, err := e.Estimate(seriesTable, everything, false)
	if size := must(e.Size(seriesTable, tokenRangeOf("a"))); partitions != 1 || size == 0 || err != nil {
		t.Errorf("%d partitions of %d bytes, %v", partitions, size, err)
	}
	check(t, e.Close())
}

func TestSeriesReadsShowOnlyWhatIsDurable(t *testing.T) {
	e, held := openSeriesTest(t, disk.Crashable(), gauges(), 0), make(chan struct{})
	check(t, applySeries(e, points(0, 1, "a")))
	disable := must(fault.Enable("storage/wal-sync", func() error { <-held; return nil }))
	e.ApplySeries([]series.Batch{points(1, 2, "a")}, func(error) {})
	for _, spec := range []storeapi.ReadSpec{partition(seriesTable, "a"), {Storage: seriesTable, Range: everything}} {
		if _, err := e.Read(brief(t), &spec, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a read before the sync: %v", err)
		}
		scan := storeapi.SeriesSpec{Storage: seriesTable, Token: spec.Token, Key: spec.Key, Range: spec.Range}
		if s, err := e.OpenSeries(brief(t), &scan); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a scan before the sync: %v", errors.Join(err, s.Close()))
		}
	}
	disable()
	if close(held); countPoints(t, e) != 2 {
		t.Error("a point is missing after the sync")
	}
	check(t, e.Close())
}

func TestSeriesTableIsStreamed(t *testing.T) {
	from, to := openSeriesTest(t, disk.Crashable(), gauges(), 0), openSeriesTest(t, disk.Crashable(), gauges(), 0)
	check(t, applySeries(from, points(9000, 11_000, "a", "b")))
	check(t, from.CompactTable(context.Background(), seriesTable))
	check(t, applySeries(from, points(0, 10, "b", "c")))
	apply(t, from, headerMutation(seriesTable, "a", row.Header{Deletion: 500}))
	all := storeapi.ReadSpec{Storage: seriesTable, Range: everything}
	file, _, err := from.Export(context.Background(), &all, nil)
	in := to.NewIngest(seriesTable, everything, 0)
	check(t, errors.Join(err, in.Add(file), in.Commit()))
	if !slices.Equal(readAll(t, from, all), readAll(t, to, all)) {
		t.Error("the target has other rows")
	}
	want := []Span{{seriesTable, vnodes.MinToken, vnodes.MaxToken}}
	got := to.Integrity.spansOf(seriesstore.AppendArea(nil, seriesTable, 1), seriesstore.AppendArea(nil, seriesTable, 2))
	if !slices.Equal(got, want) {
		t.Errorf("damage to a window would be fetched again as %v", got)
	}
	check(t, errors.Join(from.Close(), to.Close()))
}

func TestRetentionFreesTheFilesOfOldWindows(t *testing.T) {
	ctx, d, random := context.Background(), gauges(), rand.NewChaCha8([32]byte{})
	e := openSeriesTest(t, disk.Crashable(), d, 0)
	value := make([]byte, 16<<10)
	for time := int64(0); time < 4*d.Window; time += d.Window / 50 {
		must(random.Read(value))
		apply(t, e, insert(seriesTable, "a", string(d.AppendTime(nil, time)), 1, string(value)))
	}
	check(t, e.CompactTable(ctx, seriesTable))
	before := e.FileBytes()
	_, version, _ := e.Changed(seriesTable, 0, allRowKeys)
	d.Cutoff = 3 * d.Window
	check(t, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
	if list := changedSince(t, e, seriesTable, version); len(list) != 1 || list[0] != allRowKeys || countPoints(t, e) != 50 {
		t.Errorf("%d points are shown; changed: %q", countPoints(t, e), list)
	}
	check(t, e.series.DropWindows(ctx, e.series.All()[seriesTable]))
	check(t, e.compactor.freeSpan(ctx, seriesstore.AppendArea(nil, seriesTable, seriesstore.FirstWindow),
		seriesstore.AppendArea(nil, seriesTable, 3)))
	if after := e.FileBytes(); after > before/2 {
		t.Errorf("%d bytes are left of %d", after, before)
	}
	check(t, e.Close())
}

// seriesValues is how many values each case of BenchmarkSeriesIngest writes.
const seriesValues = 2_200_000

// BenchmarkSeriesIngest writes gauges in time order, 10,000 rows a batch, and settles them. Run it with -benchtime 1x.
func BenchmarkSeriesIngest(b *testing.B) {
	for _, c := range []struct{ series, width int }{{200, 10}, {500, 1}, {200_000, 1}} {
		b.Run(fmt.Sprintf("%dx%d", c.series, c.width), func(b *testing.B) {
			d := gauges()
			d.Window = 86_400_000
			batches := gaugeBatches(&d, c.series, c.width, seriesValues/c.width)
			e := must(Open(Options{Dir: b.TempDir()}))
			check(b, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
			check(b, e.SetTables(map[row.StorageID]TableKind{seriesTable: OnDisk}, 10))
			begun := CPUTime()
			for _, batch := range batches {
				check(b, applySeries(e, batch))
			}
			written := CPUTime()
			check(b, e.CompactTable(context.Background(), seriesTable))
			n := float64(seriesValues)
			b.ReportMetric(float64(written-begun)/n, "write-ns/value")
			b.ReportMetric(float64(CPUTime()-begun)/n, "cpu-ns/value")
			b.ReportMetric(float64(e.FileBytes())/n, "B/value")
			begun = CPUTime()
			readAll(b, e, storeapi.ReadSpec{Storage: seriesTable, Range: everything, Reverse: true, PartitionRows: 1})
			b.ReportMetric(float64(CPUTime()-begun)/float64(c.series), "last-ns/series")
			check(b, e.Close())
		})
	}
}

func gaugeBatches(d *series.Definition, count, width, rows int) (batches []series.Batch) {
	random, columns := rand.New(rand.NewPCG(1, 1)), []row.ColumnID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	shape, values := series.NewPointShape(columns[:width]), make([]uint64, count*width)
	var w series.BatchWriter
	var key, at []byte
	for i := range rows {
		key = append(binary.BigEndian.AppendUint64(key[:0], 1<<32|4), "host\x00\x00\x00\x0bhost_"...)
		key, at = strconv.AppendInt(key, int64(100_000+i%count), 10), d.AppendTime(at[:0], int64(i/count)*10_000)
		own := values[i%count*width:][:width]
		for j := range own {
			own[j] = uint64(min(100, max(0, int(own[j])+random.IntN(3)-1)))
		}
		w.Series(vnodes.PartitionToken(key), key, nil)
		w.Point(at, &shape, 1e15+int64(len(batches))*12_345, own)
		if i%10_000 == 9_999 || i == rows-1 {
			batches = append(batches, series.Batch{Storage: seriesTable, Sections: slices.Clone(w.Sections)})
			w.Reset(seriesTable)
		}
	}
	return batches
}

// A point in each window, written one at a time, ends in one chunk for each period. A window that fills up gets its own.
func TestSparseSeriesGetLongChunks(t *testing.T) {
	d, fs := gauges(), disk.Crashable()
	e := openSeriesTest(t, fs, d, 0)
	defer func() { check(t, e.Close()) }()
	write := func(from, to int64) {
		check(t, applySeries(e, points(from, to, "a")))
		check(t, e.CompactTable(context.Background(), seriesTable))
	}
	want := func(long, inWindows, rows int) {
		t.Helper()
		chunks := map[bool]int{}
		eachSeriesEntry(t, e, func(key, _ []byte) { chunks[seriesstore.AreaOf(key) < seriesstore.FirstWindow]++ })
		if n := countPoints(t, e); chunks[true] != long || chunks[false] != inWindows || n != rows {
			t.Fatalf("%d long chunks, %d others and %d points; want %d, %d and %d", chunks[true], chunks[false], n, long, inWindows, rows)
		}
	}
	for window := range int64(40) {
		write(window*d.Window, window*d.Window+1)
	}
	want(2, 0, 40)
	write(5*d.Window, 5*d.Window+101)
	want(2, 1, 140)
	check(t, e.Close())
	e = openSeriesTest(t, fs, d, 0)
	want(2, 1, 140)
	d.Cutoff = 35 * d.Window
	check(t, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
	check(t, e.CompactTable(context.Background(), seriesTable))
	want(1, 0, 5)
	if format := must(checkFormat(fs, "data")); format != longFormat {
		t.Errorf("a store with long chunks has format %d", format)
	}
}
