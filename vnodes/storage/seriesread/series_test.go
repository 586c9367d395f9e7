package seriesread_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestSeriesGoldens(t *testing.T) {
	d := Gauges()
	d.Desc = true
	// openSeriesTest would allow format 4 from the start.
	e := Must(storage.Open(core.Options{FS: disk.Crashable(), Dir: "data", Fatal: func(err error) { t.Errorf("fatal: %v", err) }}))
	defer func() { Check(t, e.Close()) }()
	Check(t, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{SeriesTable: core.OnDisk}, 10))
	write := func(times ...int64) {
		for _, time := range times {
			Apply(t, e, Insert(SeriesTable, "k\x00", string(d.AppendTime(nil, time)), 9, "12345678"))
		}
	}
	for _, times := range [][]int64{{-1, 10_000}, {20_000, 30_000}} {
		if times[0] > 0 {
			e.AllowSeriesFormat4()
		}
		write(times...)
		Check(t, e.Series.Pack(context.Background(), e.Series.All()[SeriesTable], true))
	}
	for _, rows := range []int64{1, 40} {
		for time := range rows {
			write(time + 1)
		}
		Check(t, e.Series.Pack(context.Background(), e.Series.All()[SeriesTable], false))
	}
	write(2)
	Apply(t, e, HeaderMutation(SeriesTable, "k\x00", row.Header{Deletion: 1}))
	var b strings.Builder
	fmt.Fprintf(&b, "format %d\n%x: %x\n", e.Format.Load(), seriesstore.DefinitionKey(SeriesTable), seriesstore.EncodeDefinition(&d))
	EachSeriesEntry(t, e, func(key, value []byte) {
		Check(t, seriesstore.CheckEntry(key, value))
		if seriesstore.AreaOf(key) == seriesstore.AreaSmall && value[0] == 2 {
			value = value[:11] // vnodes/series holds the bytes of chunks
		} else if seriesstore.AreaOf(key) >= seriesstore.FirstPeriod {
			value = nil
		}
		fmt.Fprintf(&b, "%x: %x\n", key, value)
	})
	Golden(t, "series.txt", b.String())
}

func TestOnlySeriesTablesRaiseTheFormat(t *testing.T) {
	fs := disk.Crashable()
	format := func(dir string) int { return Must(storefile.CheckFormat(fs, dir)) }
	e := OpenTest(t, fs)
	if Check(t, e.DefineSeries(nil)); format("data") != 1 {
		t.Error("a store without series tables has a new format")
	}
	Check(t, e.Close())
	e = OpenSeriesTest(t, fs, Gauges(), 0)
	Check(t, ApplySeries(e, Points(0, 10, "a")))
	Check(t, e.Flush(context.Background()))
	Check(t, errors.Join(e.Checkpoint("with", []row.StorageID{SeriesTable}), e.Checkpoint("without", []row.StorageID{TestTable})))
	Check(t, e.Close())
	if format("data") != 2 || format("with") != 2 || format("without") != 1 {
		t.Errorf("formats %d, %d and %d", format("data"), format("with"), format("without"))
	}
	e = Must(storage.Open(core.Options{FS: fs, Dir: "with", Still: true}))
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{SeriesTable: core.OnDisk}, 10))
	if n := CountPoints(t, e); n != 10 {
		t.Errorf("a checkpoint that is read without definitions has %d points", n)
	}
	Check(t, e.Close())
}

// Writers outrun a small head while the packer works, and readers never see less than was acknowledged.
func TestHeadIsBoundedAndLosesNothing(t *testing.T) {
	const limit, writers, batches, each = 64 << 10, 3, 20, 200
	fs := disk.Crashable()
	e := OpenSeriesTest(t, fs, Gauges(), limit)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			key := fmt.Sprint(w)
			for i := range int64(batches) {
				if err := ApplySeries(e, Points(i*each, (i+1)*each, key)); err != nil {
					t.Error(err)
				}
				if n := e.Series.HeadBytes(); n > 2*limit {
					t.Errorf("the heads take %d bytes", n)
				}
				if n := len(Values(ReadAll(t, e, Partition(SeriesTable, key)))); n != int(i+1)*each {
					t.Errorf("%d points after batch %d", n, i)
				}
			}
		})
	}
	wg.Wait()
	after := Must(disk.Cut{}.Clone(fs))
	Check(t, e.Close())
	e = OpenSeriesTest(t, after, Gauges(), limit)
	if n := CountPoints(t, e); n != writers*batches*each {
		t.Errorf("%d points after a power loss", n)
	}
	Check(t, e.Close())
}

func TestWritersHearOfAFailingPacker(t *testing.T) {
	e := OpenSeriesTest(t, disk.Crashable(), Gauges(), 4<<10)
	disable := Must(fault.Enable("storage/pack-commit", func() error { return errPackStopped }))
	Check(t, ApplySeries(e, Points(0, 500, "a")))
	if err := ApplySeries(e, Points(500, 501, "a")); !errors.Is(err, errPackStopped) {
		t.Errorf("a write to a full head: %v", err)
	}
	disable()
	Check(t, e.CompactTable(context.Background(), SeriesTable))
	Check(t, ApplySeries(e, Points(501, 502, "a")))
	if n := CountPoints(t, e); n != 501 {
		t.Errorf("%d points", n)
	}
	Check(t, e.Close())
}

func TestDroppedSeriesTableLeavesNothing(t *testing.T) {
	fs := disk.Crashable()
	e := OpenSeriesTest(t, fs, Gauges(), 0)
	Check(t, ApplySeries(e, Points(0, 2000, "a")))
	Check(t, e.CompactTable(context.Background(), SeriesTable))
	Check(t, ApplySeries(e, Points(0, 20, "b")))
	Check(t, e.SetTables(nil, 10))
	if err := ApplySeries(e, Points(0, 1, "a")); !errors.Is(err, storeapi.ErrDropped) {
		t.Errorf("a write to a dropped table: %v", err)
	}
	Check(t, e.Dropper.DropAbsent())
	EachSeriesEntry(t, e, func(key, _ []byte) { t.Errorf("%x is left", key) })
	if n := e.Series.HeadBytes(); n != 0 {
		t.Errorf("the heads take %d bytes", n)
	}
	Check(t, e.Close())
	if e = OpenTest(t, fs); e.Series.Has(SeriesTable) {
		t.Error("its definition is left")
	}
	Check(t, e.Close())
}

func TestRowWithoutTimeIsRefused(t *testing.T) {
	e := OpenSeriesTest(t, disk.Crashable(), Gauges(), 0)
	m := Insert(SeriesTable, "a", "\x10", 1, "x")
	var w series.BatchWriter
	w.Reset(SeriesTable)
	w.Mutation(&m)
	if a, b := ApplyErr(e, m), ApplySeries(e, w.Batch); !errors.Is(a, core.ErrNoTime) || !errors.Is(b, core.ErrNoTime) {
		t.Errorf("got %v and %v", a, b)
	}
	Check(t, e.Close())
}

func storedBytes(tb testing.TB, e *storage.Engine) (n int) {
	EachSeriesEntry(tb, e, func(key, value []byte) { n += len(key) + len(value) })
	return n
}

func TestSweepDropsWriteTimes(t *testing.T) {
	ctx := context.Background()
	e := OpenSeriesTest(t, disk.Crashable(), Gauges(), 0)
	Check(t, ApplySeries(e, Points(0, 5000, "a", "b")))
	Check(t, e.CompactTable(ctx, SeriesTable))
	census := Must(e.Sweep(ctx, SeriesTable, row.Purge{Horizon: row.NoDeletion}, 5000, 4000, noPace))
	if census.Due > 1000 || census.NewestDue < census.Due {
		t.Fatalf("no horizon is asked for: %+v", census)
	}
	purge, before := row.Purge{Horizon: census.NewestDue}, storedBytes(t, e)
	e.Hide(SeriesTable, purge)
	page := Must(e.Read(ctx, &storeapi.ReadSpec{Storage: SeriesTable, Range: Everything}, nil))
	census = Must(e.Sweep(ctx, SeriesTable, purge, 5000, 4000, noPace))
	if after := storedBytes(t, e); after > before/4 || census.Due != row.Never {
		t.Errorf("%d bytes are left of %d; %+v", after, before, census)
	}
	if !bytes.Equal(page, Must(e.Read(ctx, &storeapi.ReadSpec{Storage: SeriesTable, Range: Everything}, nil))) {
		t.Error("the sweep changed what reads show")
	}
	Check(t, e.Close())
}

// A raised write time would outlive a tombstone that lies in another chunk.
func TestSweepMergesBeforeItRaises(t *testing.T) {
	ctx, d, purge := context.Background(), Gauges(), row.Purge{Horizon: 3000}
	e := OpenSeriesTest(t, disk.Crashable(), d, 0)
	Check(t, ApplySeries(e, Points(0, 100, "a")))
	Check(t, e.CompactTable(ctx, SeriesTable))
	var b row.Builder
	b.Delete(2000)
	Apply(t, e, RowMutation(SeriesTable, "a", string(d.AppendTime(nil, 50)), b.Append(nil)))
	e.Hide(SeriesTable, purge)
	Check(t, ApplySeries(e, Points(d.Window, d.Window+100, "b")))
	census := Must(e.Sweep(ctx, SeriesTable, purge, 5000, 4000, noPace))
	if n := CountPoints(t, e); n != 199 || census.Due != row.Never {
		t.Errorf("%d points; %+v", n, census)
	}
	Check(t, e.Close())
}

// Only the chunk that a late point falls into comes as rows.
func TestScanGivesWholeChunks(t *testing.T) {
	e := OpenSeriesTest(t, disk.Crashable(), Gauges(), 0)
	Check(t, ApplySeries(e, Points(0, 4096, "a")))
	Check(t, e.CompactTable(context.Background(), SeriesTable))
	Check(t, ApplySeries(e, Points(1500, 1501, "a"), Points(5000, 5010, "a")))
	for reverse, want := range map[bool]string{false: "3 chunks, 1034 rows, first 0", true: "3 chunks, 1034 rows, first 1"} {
		spec := storeapi.SeriesSpec{Storage: SeriesTable, Range: Everything, MaxTime: math.MaxInt64, Reverse: reverse}
		s, chunks, rows, first := Must(e.OpenSeries(context.Background(), &spec)), 0, 0, -1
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
	partitions, _, err := e.Estimate(SeriesTable, Everything, false)
	if size := Must(e.Size(SeriesTable, TokenRangeOf("a"))); partitions != 1 || size == 0 || err != nil {
		t.Errorf("%d partitions of %d bytes, %v", partitions, size, err)
	}
	Check(t, e.Close())
}

func TestSeriesReadsShowOnlyWhatIsDurable(t *testing.T) {
	e, held := OpenSeriesTest(t, disk.Crashable(), Gauges(), 0), make(chan struct{})
	Check(t, ApplySeries(e, Points(0, 1, "a")))
	disable := Must(fault.Enable("storage/wal-sync", func() error { <-held; return nil }))
	e.ApplySeries([]series.Batch{Points(1, 2, "a")}, func(error) {})
	for _, spec := range []storeapi.ReadSpec{Partition(SeriesTable, "a"), {Storage: SeriesTable, Range: Everything}} {
		if _, err := e.Read(Brief(t), &spec, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a read before the sync: %v", err)
		}
		scan := storeapi.SeriesSpec{Storage: SeriesTable, Token: spec.Token, Key: spec.Key, Range: spec.Range}
		if s, err := e.OpenSeries(Brief(t), &scan); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a scan before the sync: %v", errors.Join(err, s.Close()))
		}
	}
	disable()
	if close(held); CountPoints(t, e) != 2 {
		t.Error("a point is missing after the sync")
	}
	Check(t, e.Close())
}

func TestSeriesTableIsStreamed(t *testing.T) {
	from, to := OpenSeriesTest(t, disk.Crashable(), Gauges(), 0), OpenSeriesTest(t, disk.Crashable(), Gauges(), 0)
	Check(t, ApplySeries(from, Points(9000, 11_000, "a", "b")))
	Check(t, from.CompactTable(context.Background(), SeriesTable))
	Check(t, ApplySeries(from, Points(0, 10, "b", "c")))
	Apply(t, from, HeaderMutation(SeriesTable, "a", row.Header{Deletion: 500}))
	all := storeapi.ReadSpec{Storage: SeriesTable, Range: Everything}
	file, _, err := from.Export(context.Background(), &all, nil)
	in := to.NewIngest(SeriesTable, Everything, 0)
	Check(t, errors.Join(err, in.Add(file), in.Commit()))
	if !slices.Equal(ReadAll(t, from, all), ReadAll(t, to, all)) {
		t.Error("the target has other rows")
	}
	want := []lostspan.Span{{Storage: SeriesTable, First: vnodes.MinToken, Last: vnodes.MaxToken}}
	got := to.Integrity.SpansOf(seriesstore.AppendArea(nil, SeriesTable, 1), seriesstore.AppendArea(nil, SeriesTable, 2))
	if !slices.Equal(got, want) {
		t.Errorf("damage to a window would be fetched again as %v", got)
	}
	Check(t, errors.Join(from.Close(), to.Close()))
}

func TestRetentionFreesTheFilesOfOldWindows(t *testing.T) {
	ctx, d, random := context.Background(), Gauges(), rand.NewChaCha8([32]byte{})
	e := OpenSeriesTest(t, disk.Crashable(), d, 0)
	value := make([]byte, 16<<10)
	for time := int64(0); time < 4*d.Window; time += d.Window / 50 {
		Must(random.Read(value))
		Apply(t, e, Insert(SeriesTable, "a", string(d.AppendTime(nil, time)), 1, string(value)))
	}
	Check(t, e.CompactTable(ctx, SeriesTable))
	before := e.FileBytes()
	_, version, _ := e.Changed(SeriesTable, 0, AllRowKeys)
	d.Cutoff = 3 * d.Window
	Check(t, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
	if list := ChangedSince(t, e, SeriesTable, version); len(list) != 1 || list[0] != AllRowKeys || CountPoints(t, e) != 50 {
		t.Errorf("%d points are shown; changed: %q", CountPoints(t, e), list)
	}
	Check(t, e.Series.DropWindows(ctx, e.Series.All()[SeriesTable]))
	Check(t, e.Compactor.FreeSpan(ctx, seriesstore.AppendArea(nil, SeriesTable, seriesstore.FirstWindow),
		seriesstore.AppendArea(nil, SeriesTable, 3)))
	if after := e.FileBytes(); after > before/2 {
		t.Errorf("%d bytes are left of %d", after, before)
	}
	Check(t, e.Close())
}

// seriesValues is how many values each case of BenchmarkSeriesIngest writes.
const seriesValues = 2_200_000

// BenchmarkSeriesIngest writes gauges in time order, 10,000 rows a batch, and settles them. Run it with -benchtime 1x.
func BenchmarkSeriesIngest(b *testing.B) {
	for _, c := range []struct{ series, width int }{{200, 10}, {500, 1}, {200_000, 1}} {
		b.Run(fmt.Sprintf("%dx%d", c.series, c.width), func(b *testing.B) {
			d := Gauges()
			d.Window = 86_400_000
			batches := gaugeBatches(&d, c.series, c.width, seriesValues/c.width)
			e := Must(storage.Open(core.Options{Dir: b.TempDir()}))
			Check(b, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
			Check(b, e.SetTables(map[row.StorageID]core.TableKind{SeriesTable: core.OnDisk}, 10))
			begun := storage.CPUTime()
			for _, batch := range batches {
				Check(b, ApplySeries(e, batch))
			}
			written := storage.CPUTime()
			Check(b, e.CompactTable(context.Background(), SeriesTable))
			n := float64(seriesValues)
			b.ReportMetric(float64(written-begun)/n, "write-ns/value")
			b.ReportMetric(float64(storage.CPUTime()-begun)/n, "cpu-ns/value")
			b.ReportMetric(float64(e.FileBytes())/n, "B/value")
			begun = storage.CPUTime()
			ReadAll(b, e, storeapi.ReadSpec{Storage: SeriesTable, Range: Everything, Reverse: true, PartitionRows: 1})
			b.ReportMetric(float64(storage.CPUTime()-begun)/float64(c.series), "last-ns/series")
			Check(b, e.Close())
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
			batches = append(batches, series.Batch{Storage: SeriesTable, Sections: slices.Clone(w.Sections)})
			w.Reset(SeriesTable)
		}
	}
	return batches
}

// A point in each window, written one at a time, ends in one chunk for each period. A window that fills up gets its own.
func TestSparseSeriesGetLongChunks(t *testing.T) {
	d, fs := Gauges(), disk.Crashable()
	e := OpenSeriesTest(t, fs, d, 0)
	defer func() { Check(t, e.Close()) }()
	write := func(from, to int64) {
		Check(t, ApplySeries(e, Points(from, to, "a")))
		Check(t, e.CompactTable(context.Background(), SeriesTable))
	}
	want := func(long, inWindows, rows int) {
		t.Helper()
		chunks := map[bool]int{}
		EachSeriesEntry(t, e, func(key, _ []byte) { chunks[seriesstore.AreaOf(key) < seriesstore.FirstWindow]++ })
		if n := CountPoints(t, e); chunks[true] != long || chunks[false] != inWindows || n != rows {
			t.Fatalf("%d long chunks, %d others and %d points; want %d, %d and %d", chunks[true], chunks[false], n, long, inWindows, rows)
		}
	}
	for window := range int64(40) {
		write(window*d.Window, window*d.Window+1)
	}
	want(2, 0, 40)
	write(5*d.Window, 5*d.Window+101)
	want(2, 1, 140)
	Check(t, e.Close())
	e = OpenSeriesTest(t, fs, d, 0)
	want(2, 1, 140)
	d.Cutoff = 35 * d.Window
	Check(t, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
	Check(t, e.CompactTable(context.Background(), SeriesTable))
	want(1, 0, 5)
	if format := Must(storefile.CheckFormat(fs, "data")); format != storefile.LongFormat {
		t.Errorf("a store with long chunks has format %d", format)
	}
}
