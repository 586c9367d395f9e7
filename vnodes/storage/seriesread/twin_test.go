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
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesread"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

func noPace(context.Context, int) error { return nil }

// history writes the same to a series table and to an ordinary one.
type history struct {
	*rand.Rand
	t         *testing.T
	fs        *disk.MemFS
	e         *storage.Engine
	def       series.Definition
	suffixes  int  // of the clustering keys of one time; 0: the time is all of the key
	narrow    bool // plain rows have one column
	headBytes int64
	keys      []string
	latest    int64 // time
	clock     int64 // write time
	purge     row.Purge
}

// TestSeriesTableEqualsOrdinaryTable compares the two through every read path, between random writes, packs, sweeps,
// restarts and crashes.
func TestSeriesTableEqualsOrdinaryTable(t *testing.T) {
	seeds, length := testscale.Count[uint64](2, 6, 600), 120
	if sizes.Current() != "" {
		seeds, length = 3, 60
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, fs: disk.Crashable(), clock: 100}
			h.def = series.Definition{Window: pickOf[int64](h, 7, 500, 5000, 1<<40), Cutoff: series.NoCutoff}
			h.def.Time, h.def.Desc, h.def.Step = types.Bigint, seed%2 == 1, 10
			h.def.Columns = map[row.ColumnID]types.Kind{1: types.Bigint, 2: types.Double, 3: types.Varchar}
			if h.suffixes = pickOf(h, 0, 0, 3, 1500); seed%3 == 2 {
				h.def.Time = types.Timeuuid
			}
			if h.narrow = seed%6 == 0; h.narrow {
				h.suffixes = 0
			}
			h.headBytes, h.keys = pickOf[int64](h, 32<<10, 64<<20), TwinKeys[:pickOf(h, 1, 3, len(TwinKeys))]
			h.latest, h.purge.Horizon = -300, row.NoDeletion
			h.open()
			defer func() { Check(t, h.e.Close()) }()
			steps := []func(){
				h.write, h.write, h.write, h.write, h.writeFew, h.writeFew, h.writeFew, h.pack, h.pack, h.pack, h.rare, h.rare,
				h.read, h.read, h.read, h.scan, h.samples,
			}
			for range length {
				pickOf(h, steps...)()
			}
			h.compare(h.e.Read, storeapi.ReadSpec{Range: Everything})
			h.checkChunks()
		})
	}
}

func pickOf[T any](h *history, of ...T) T { return of[h.IntN(len(of))] }

func (h *history) open() {
	h.e = OpenSeriesTest(h.t, h.fs, h.def, h.headBytes)
	h.hide()
}

func (h *history) hide() {
	h.e.Hide(SeriesTable, h.purge)
	h.e.Hide(TestTable, h.purge)
}

func (h *history) time() int64 { return h.latest - h.Int64N(pickOf(h, 5, 100, h.latest+400)) }

func (h *history) clustering(time int64) []byte {
	key := h.def.AppendTime(nil, time)
	if h.def.Time == types.Timeuuid {
		key = append(key, 1, 2, 3, 4, 5, 6, 7, byte(h.IntN(2)))
	}
	if h.suffixes > 0 {
		key = binary.BigEndian.AppendUint16(key, uint16(h.IntN(h.suffixes)))
	}
	return key
}

// bound is a key, a part of one, or what follows all keys with a prefix.
func (h *history) bound() []byte {
	key := h.clustering(h.time())
	return pickOf(h, key, key, key[:9], append(key[:9:9], 0xFF), append(slices.Clip(key), 0), key[:1+h.IntN(8)])
}

func (h *history) writeTime() int64 { return max(h.clock-h.Int64N(20), h.purge.Horizon+1) }

// fragment is a plain row, or any.
func (h *history) fragment(plain bool) []byte {
	var b row.Builder
	at := h.clock
	for column := range row.ColumnID(4) {
		c := row.Cell{Column: column, Timestamp: at}
		if column > 0 {
			c.Value = binary.BigEndian.AppendUint64(nil, h.Uint64N(100))
		}
		if !plain {
			c.Timestamp, c.Kind = h.writeTime(), pickOf(h, row.Live, row.Live, row.Tombstone)
		}
		if plain && column < 2 || (!plain || !h.narrow) && (plain && column < 3 || h.IntN(2) == 0) {
			b.Add(c)
		}
	}
	if !plain && h.IntN(4) == 0 {
		b.Delete(h.writeTime())
	}
	return b.Append(nil)
}

func (h *history) mutation() row.Mutation {
	key := []byte(pickOf(h, h.keys...))
	h.clock++
	return row.Mutation{Token: TokenOf(key), Key: key}
}

// write adds a run of points, mostly new ones.
func (h *history) write() {
	m, time := h.mutation(), pickOf(h, h.latest, h.latest, h.latest, h.time())
	for range pickOf(h, 3, 40, 400, 1300) {
		if h.IntN(h.suffixes+1) == 0 {
			time++
		}
		h.clock += int64(h.IntN(50) / 49)
		m.Rows = append(m.Rows, row.Entry{Clustering: h.clustering(time), Fragment: h.fragment(true)})
	}
	h.latest = max(h.latest, time)
	h.apply(m)
}

// writeFew updates and deletes.
func (h *history) writeFew() {
	var ms []row.Mutation
	for range 1 + h.IntN(4) {
		m, header := h.mutation(), row.EmptyHeader
		switch start, end := h.bound(), h.bound(); h.IntN(30) {
		case 0:
			header.Deletion = max(h.clock-h.Int64N(h.clock), h.purge.Horizon+1)
		case 1, 2, 3:
			if bytes.Compare(start, end) < 0 {
				header.Ranges = []row.RangeDeletion{{Start: start, End: end, Timestamp: h.writeTime()}}
			}
		case 4, 5, 6:
			header.Static = h.fragment(false)
		}
		m.Header = header.Append(nil)
		for range h.IntN(4) {
			m.Rows = append(m.Rows, row.Entry{Clustering: h.clustering(h.time()), Fragment: h.fragment(h.IntN(2) == 0)})
		}
		ms = append(ms, m)
	}
	h.apply(ms...)
}

// apply writes to both tables as one, by mutations or by batches.
func (h *history) apply(ms ...row.Mutation) {
	var both []row.Mutation
	var batches []series.Batch
	for _, m := range ms {
		for _, m.Storage = range []row.StorageID{SeriesTable, TestTable} {
			var w series.BatchWriter
			w.Reset(m.Storage)
			w.Mutation(&m)
			both, batches = append(both, m), append(batches, w.Batch)
		}
	}
	_, version, _ := h.e.Changed(SeriesTable, 0, AllRowKeys)
	before := Must(h.e.Version(SeriesTable, TokenRangeOf(string(ms[0].Key))))
	if h.IntN(2) == 0 {
		Apply(h.t, h.e, both...)
	} else {
		Check(h.t, ApplySeries(h.e, batches...))
	}
	list := ChangedSince(h.t, h.e, SeriesTable, version)
	logged := CoversKeys(list, rowkey.PartitionOf(ms[0].Token, ms[0].Key).Whole())
	if !logged || Must(h.e.Version(SeriesTable, TokenRangeOf(string(ms[0].Key)))) == before {
		h.t.Fatalf("the changed rows (%q) or the version miss a write to %d", list, ms[0].Token)
	}
}

var errPackStopped = errors.New("the test stops the pack")

// pack packs, and sometimes fails halfway.
func (h *history) pack() {
	if h.IntN(5) == 0 && h.headBytes > 1<<20 { // with a small head, the packer's own failure would refuse the next write
		defer Must(fault.Enable("storage/pack-commit", func() error { return errPackStopped }))()
	}
	if err := h.e.Series.Pack(context.Background(), h.e.Series.All()[SeriesTable], h.IntN(6) == 0); !errors.Is(err, errPackStopped) {
		Check(h.t, err)
	}
}

func (h *history) rare() {
	ctx := context.Background()
	switch h.IntN(9) {
	case 0:
		Check(h.t, h.e.Close())
		h.open()
	case 1, 2:
		after := Must(disk.Cut{Keep: h.IntN(101), Seed: h.Uint64()}.Clone(h.fs))
		Check(h.t, h.e.Close())
		h.fs = after
		h.open()
	case 3:
		Check(h.t, h.e.CompactTable(ctx, SeriesTable))
	case 4:
		r := vnodes.Range{Start: TokenOf([]byte(pickOf(h, h.keys...))) - 1, End: TokenOf([]byte(pickOf(h, h.keys...)))}
		Check(h.t, errors.Join(h.e.DeleteRange(SeriesTable, r), h.e.DeleteRange(TestTable, r)))
	case 5:
		h.def.Cutoff = max(h.def.Cutoff, h.Int64N(h.latest+400)/3-300)
		Check(h.t, h.e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: h.def}))
	case 6:
		snapshot, spec := h.e.NewSnapshot(), h.spec()
		before := h.compare(h.e.Read, spec)
		h.write()
		h.pack()
		if !slices.Equal(h.compare(snapshot.Read, spec), before) {
			h.t.Fatalf("a snapshot changed: %+v", spec)
		}
		Check(h.t, snapshot.Close())
	default:
		h.purge = row.Purge{Horizon: max(h.purge.Horizon, h.clock-h.Int64N(h.clock/2)-1), Dropped: h.purge.Dropped}
		if h.IntN(4) == 0 {
			h.purge.Dropped = []row.ColumnID{2}
		}
		h.hide()
		if h.IntN(4) > 0 {
			Must(h.e.Sweep(ctx, SeriesTable, h.purge, h.clock, h.clock, noPace))
			Must(h.e.Sweep(ctx, TestTable, h.purge, h.clock, h.clock, noPace))
			Check(h.t, h.e.Sync())
		}
	}
}

func (h *history) spec() storeapi.ReadSpec {
	small := func() int { return pickOf(h, 0, 0, 0, 1, 3, 700) }
	s := storeapi.ReadSpec{
		Range: Everything, Now: TestNow, Reverse: h.IntN(2) == 0, NoRows: h.IntN(8) == 0, Count: h.IntN(6) == 0,
		RowLimit: small(), PartitionRows: small(), WorkLimit: small(), ByteLimit: pickOf(h, 0, 0, 1, 20_000),
	}
	key := []byte(pickOf(h, TwinKeys[:min(len(h.keys)+1, len(TwinKeys))]...))
	switch h.IntN(6) {
	case 0, 1, 2:
		s.Key, s.Token = key, TokenOf(key)
	case 3:
		s.Range = pickOf(h, vnodes.Range{Start: vnodes.MinToken, End: TokenOf(key)}, vnodes.Range{Start: TokenOf(key), End: vnodes.MaxToken})
	case 4:
		s.Local.Until = &row.Position{Token: TokenOf(key), Key: key, Clustering: h.bound(), Done: h.IntN(2) == 0}
	}
	if h.IntN(3) == 0 {
		s.After = &row.Position{Token: TokenOf(key), Key: key, Clustering: h.bound(), Inclusive: h.IntN(2) == 0, Done: h.IntN(4) == 0}
	}
	var bounds [][]byte
	for range pickOf(h, 0, 0, 1, 2, 2, 5) {
		bounds = append(bounds, h.bound())
	}
	slices.SortFunc(bounds, bytes.Compare)
	for part := range slices.Chunk(slices.CompactFunc(bounds, bytes.Equal), 2) {
		s.Slices = append(s.Slices, storeapi.Slice{Start: part[0], End: append(part, nil)[1]})
	}
	if one := h.clustering(h.time()); h.IntN(6) == 0 {
		s.Slices = []storeapi.Slice{{Start: one, End: append(slices.Clip(one), 0)}}
	}
	return s
}

func (h *history) read() {
	for range 4 {
		h.compare(h.e.Read, h.spec())
	}
}

type readFunc func(context.Context, *storeapi.ReadSpec, []byte) ([]byte, error)

// compare reads both tables. Where dead rows may end a page, the tables may end their pages elsewhere: a series table
// also counts series without rows as work. So only limits that don't depend on pages are kept with those.
func (h *history) compare(read readFunc, spec storeapi.ReadSpec) []ReadRow {
	if spec.WorkLimit+spec.ByteLimit > 0 {
		spec.NoRows, spec.PartitionRows = false, 0
	}
	plain := spec
	plain.Storage, spec.Storage, plain.Slices = TestTable, SeriesTable, nil
	for _, s := range append(slices.Clip(spec.Slices), storeapi.Slice{})[:max(1, len(spec.Slices))] {
		if kept := h.def.Kept().Within(series.Span(s)); !kept.IsEmpty() {
			plain.Slices = append(plain.Slices, storeapi.Slice(kept))
		}
	}
	if plain.Slices == nil {
		plain.Slices = []storeapi.Slice{{Start: []byte{0xFF}, End: nil}}
	}
	if spec.NoRows || spec.PartitionRows > 0 {
		spec.ByteLimit, plain.ByteLimit = math.MaxInt32, math.MaxInt32
	}
	got, want := h.pages(read, spec, row.NoDeletion), h.pages(read, plain, h.purge.Horizon)
	h.same(got, want, spec)
	return got
}

// enoughRows end the comparison of a read with small pages.
const enoughRows = 40

func (h *history) pages(read readFunc, spec storeapi.ReadSpec, floor int64) (rows []ReadRow) {
	most := math.MaxInt
	if spec.ByteLimit == 1 || (spec.RowLimit+699)%700 < 3 || (spec.WorkLimit+699)%700 < 3 {
		most = enoughRows
	}
	for last := ""; len(rows) < most; {
		var r row.PageReader
		r.Reset(Must(read(context.Background(), &spec, nil)))
		for event := Must(r.Next()); event != row.PageEnd; event = Must(r.Next()) {
			switch key := string(r.Key); {
			case event == row.PageRow:
				rows = append(rows, ReadRow{Key: key, Clustering: string(r.Clustering), Row: string(series.Raise(nil, r.Row, floor))})
			case event == row.PageCount:
				rows = append(rows, slices.Repeat([]ReadRow{{Key: key}}, r.Count)...)
			case key != last && r.HeaderBytes != nil:
				rows, last = append(rows, ReadRow{Key: key, Header: string(r.HeaderBytes)}), key
			}
		}
		if spec.After = r.Stop().Clone(); spec.After == nil {
			break
		}
	}
	return rows[:min(len(rows), most)]
}

func (h *history) same(got, want []ReadRow, spec any) {
	h.t.Helper()
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			h.t.Fatalf("%+v of %+v: row %d of %d is\n%x, but of the ordinary table's %d it is\n%x",
				spec, h.def, i, len(got), got[min(i, len(got)):min(i+1, len(got))], len(want), want[min(i, len(want)):min(i+1, len(want))])
		}
	}
}

// scan compares OpenSeries with Read.
func (h *history) scan() {
	spec := storeapi.SeriesSpec{
		Storage: SeriesTable, Range: Everything, Reverse: h.IntN(2) == 0,
		MinTime: pickOf(h, math.MinInt64, h.time()), MaxTime: pickOf(h, math.MaxInt64, h.time()),
	}
	read := storeapi.ReadSpec{Range: Everything, Reverse: spec.Reverse, Slices: []storeapi.Slice{storeapi.Slice(h.def.SpanOf(spec.MinTime, spec.MaxTime))}}
	if key := []byte(pickOf(h, h.keys...)); h.IntN(3) == 0 {
		spec.Key, spec.Token, read.Key, read.Token = key, TokenOf(key), key, TokenOf(key)
	} else if h.IntN(3) == 0 {
		spec.After = &row.Position{Token: TokenOf(key), Key: key, Done: true}
		read.After = spec.After
	}
	var got []ReadRow
	s := Must(h.e.OpenSeries(context.Background(), &spec))
	for s.NextSeries() {
		if len(s.Header) > 0 {
			got = append(got, ReadRow{Key: string(s.Key), Header: string(s.Header)})
		}
		for s.NextPiece() {
			rows := s.Piece.Rows
			if s.Piece.Chunk != nil {
				var c series.Chunk
				Check(h.t, c.Open(s.Piece.Chunk))
				from, to, err := c.Between(spec.MinTime, spec.MaxTime)
				Check(h.t, err)
				rows, _, err = c.AppendRows(nil, nil, from, to, s.Floor)
				Check(h.t, err)
			}
			if spec.Reverse {
				slices.Reverse(rows)
			}
			for _, e := range rows {
				got = append(got, ReadRow{Key: string(s.Key), Clustering: string(e.Clustering), Row: string(e.Fragment)})
			}
		}
	}
	Check(h.t, s.Close())
	h.same(got, h.compare(h.e.Read, read), spec)
}

// samples compares a read of samples with one of rows. Its pages must not change when the rows are stored otherwise.
func (h *history) samples() {
	spec := h.spec()
	spec = storeapi.ReadSpec{
		Storage: SeriesTable, Range: Everything, Key: spec.Key, Token: spec.Token, Slices: spec.Slices, Now: TestNow, Samples: 1,
		RowLimit: pickOf(h, 0, 300), ByteLimit: pickOf(h, 0, 3000),
	}
	if !h.e.Series.HasSamples(&spec) {
		return
	}
	read := func(spec storeapi.ReadSpec) (rows []ReadRow, pages []byte) {
		for more := true; more; more = spec.After != nil {
			var r row.PageReader
			page := Must(h.e.Read(context.Background(), &spec, nil))
			pages = append(pages, page...)
			r.Reset(page)
			for event := Must(r.Next()); event != row.PageEnd; event = Must(r.Next()) {
				for i := 0; event == row.PageSamples && i < r.Count; i++ {
					at, value := binary.LittleEndian.Uint64(r.Values[16*i:]), binary.LittleEndian.Uint64(r.Values[16*i+8:])
					rows = append(rows, ReadRow{Key: string(r.Key), Clustering: string(h.def.AppendTime(nil, int64(at))), Row: fmt.Sprint(value)})
				}
				if event != row.PageRow || !r.Row.LiveAt(TestNow) {
					continue
				}
				rows = append(rows, ReadRow{Key: string(r.Key), Clustering: string(r.Clustering), Row: string(r.Row)})
				if value := seriesread.OnlyValue(r.Row, 1); value != nil && h.suffixes == 0 {
					rows[len(rows)-1].Row = fmt.Sprint(binary.BigEndian.Uint64(value))
				}
			}
			spec.After = r.Stop().Clone()
		}
		return rows, pages
	}
	got, before := read(spec)
	h.pack()
	if _, after := read(spec); !bytes.Equal(before, after) {
		h.t.Fatalf("%+v: packing has changed the pages of samples", spec)
	}
	spec.Samples = 0
	want, _ := read(spec)
	h.same(got, want, spec)
}

// checkChunks settles the table: then it has only headers and sound full chunks, which don't overlap.
func (h *history) checkChunks() {
	Check(h.t, h.e.CompactTable(context.Background(), SeriesTable))
	var last []byte
	areas := map[string]seriesstore.Area{}
	EachSeriesEntry(h.t, h.e, func(key, value []byte) {
		Check(h.t, seriesstore.CheckEntry(key, value))
		if seriesstore.AreaOf(key) == seriesstore.AreaHeaders {
			return
		}
		var c series.Chunk
		Check(h.t, c.Open(value))
		rows, _, err := c.AppendRows(nil, nil, 0, c.Rows, row.NoDeletion)
		Check(h.t, err)
		first := append(slices.Clone(key[:keys.Split(key)+1]), rows[0].Clustering...)
		a := seriesstore.AreaOf(key)
		for _, e := range rows {
			window := seriesstore.WindowAt(&h.def, h.def.TimeAt(e.Clustering))
			place := fmt.Sprintf("%x %d", key[keys.FixedBytes:keys.Split(key)], window)
			if other, seen := areas[place]; seen && other != a || a != window && a != window.Period() {
				h.t.Fatalf("the chunk %x has a row of window %d, which belongs elsewhere", key, window)
			}
			areas[place] = a
		}
		if bytes.Compare(first, last) <= 0 {
			h.t.Fatalf("the chunk from %x to %x overlaps the one up to %x", first, key, last)
		}
		if h.def.WindowOf(c.MinTime) < h.def.WindowOf(h.def.Cutoff) {
			h.t.Fatalf("the chunk %x has rows of a window before the cut-off", key)
		}
		last = slices.Clone(key)
	})
	if n := h.e.Series.HeadBytes(); n != 0 {
		h.t.Fatalf("the heads of a settled table take %d bytes", n)
	}
}
