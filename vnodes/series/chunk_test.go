package series

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

var rewriteChunks = flag.Bool("rewrite", false, "write testdata/chunks.golden anew")

var testKinds = map[row.ColumnID]types.Kind{
	1: types.Bigint, 2: types.Double, 3: types.Float, 4: types.Int, 5: types.Smallint, 6: types.Boolean,
	7: types.Varchar, 300: types.Double,
}

// randomWords returns a source of one of the shapes that the codecs tell apart.
func randomWords(r *rand.Rand, form Form) func() int64 {
	shape, walk, unit := r.IntN(7), r.Int64N(1000), math.Pow10(r.IntN(4))
	special := []float64{math.Float64frombits(0x7FF0000000000002), math.Inf(-1), math.Copysign(0, -1), 1e308, 5e-324}
	return func() int64 {
		n := walk
		switch shape {
		case 0:
			return int64(r.Uint64())
		case 1:
			walk += int64(r.NormFloat64() * 2)
		case 2:
			n = r.Int64N(20) * 1000
		case 3:
			n = []int64{math.MinInt64, math.MaxInt64, 0}[r.IntN(3)]
		case 4:
			if walk += r.Int64N(3); r.IntN(50) == 0 {
				n = r.Int64()
			}
		case 5:
			n = r.Int64N(1 << (walk % 62))
		}
		v := float64(n) / unit
		if shape == 4 && r.IntN(50) == 0 {
			v = special[r.IntN(len(special))]
		}
		switch form {
		case Float32:
			return int64(math.Float32bits(float32(v)))
		case Float64:
			return int64(math.Float64bits(v))
		}
		return n
	}
}

func randomChunkRows(r *rand.Rand, n int) (*Layout, []row.Entry) {
	l := &Layout{Time: []types.Kind{types.Timestamp, types.Bigint, types.Timeuuid}[r.IntN(3)], Desc: r.IntN(2) == 0,
		Columns: testKinds, Step: r.Int64N(3) * 500, Extended: n%2 == 0}
	ids := slices.DeleteFunc([]row.ColumnID{1, 2, 3, 4, 5, 6, 7, 8, 300}, func(row.ColumnID) bool { return r.IntN(3) == 0 })
	sources := map[row.ColumnID]func() int64{}
	for _, id := range ids {
		sources[id] = randomWords(r, FormOf(testKinds[id]))
	}
	odd, sparse, suffix, jitter, writes := r.IntN(3) == 0, r.IntN(2) == 0, r.IntN(3) == 0, r.Int64N(3), r.Int64N(3)*500
	tick, rows := r.Int64N(20000)-10000, make([]row.Entry, n)
	for i := range rows {
		tick += 10 + r.Int64N(1+jitter)
		var b row.Builder
		written := 1000 + r.Int64N(1+writes)
		b.Add(row.Cell{Column: row.Marker, Timestamp: written})
		for _, id := range ids {
			cell, form := row.Cell{Column: id, Timestamp: written}, FormOf(testKinds[id])
			if cell.Value = form.AppendValue(nil, sources[id]()); form == Bytes {
				cell.Value = bytes.Repeat([]byte{byte(sources[id]())}, r.IntN(4)*r.IntN(100))
			}
			switch accident := r.IntN(200); {
			case sparse && accident < 60:
				continue
			case odd && accident == 60:
				cell.Kind = row.Tombstone
			case odd && accident == 61:
				cell.Timestamp++
			case odd && accident == 62:
				cell.Value = nil
			case odd && accident == 63:
				b.Delete(written - r.Int64N(2))
			}
			b.Add(cell)
		}
		rows[i] = row.Entry{Clustering: l.AppendTime(nil, tick), Fragment: b.Append(nil)}
		if suffix || l.Time == types.Timeuuid {
			rows[i].Clustering = le.AppendUint64(rows[i].Clustering, r.Uint64N(1+uint64(n)%3))
		}
	}
	if l.Desc {
		slices.Reverse(rows)
	}
	return l, rows
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equalEntries(a, b row.Entry) bool {
	return bytes.Equal(a.Clustering, b.Clustering) && bytes.Equal(a.Fragment, b.Fragment)
}

func TestChunkGivesItsRowsBack(t *testing.T) {
	var e Encoder
	var c Chunk
	h := NewHasher(7, []byte("host"))
	for seed := range uint64(240) {
		r := rand.New(rand.NewPCG(seed, 1))
		l, rows := randomChunkRows(r, 1+r.IntN([]int{3, 100, 1100}[seed%3]))
		if err := c.Open(must(e.Append(nil, l, rows, r.IntN(4) > 0))); err != nil {
			t.Fatal(seed, err)
		}
		if err := c.Verify(); err != nil {
			t.Fatal(seed, err)
		}
		for _, floor := range []int64{row.NoDeletion, 1200, 5000} {
			var want []row.Entry
			sum := uint64(0)
			for i, entry := range rows {
				want = append(want, row.Entry{Clustering: entry.Clustering, Fragment: Raise(nil, entry.Fragment, floor)})
				sum += h.Row(entry.Clustering, want[i].Fragment)
			}
			if floor == row.NoDeletion && !slices.EqualFunc(want, rows, equalEntries) {
				t.Fatal(seed, "Raise changed rows without a floor")
			}
			got, _, err := c.AppendRows(nil, nil, 0, c.Rows, floor)
			if err != nil || !slices.EqualFunc(got, want, equalEntries) || must(c.Sum(h, floor)) != sum {
				t.Fatalf("seed %d, floor %d: other rows or another sum (%v)", seed, floor, err)
			}
		}
		first := c.MinTime + r.Int64N(100) - 20
		last := first + r.Int64N(2000)
		from, to, _ := c.Between(first, last)
		for i, entry := range rows {
			tick, _ := l.TimeOf(entry.Clustering)
			if tick != must(c.Times())[i] || (first <= tick && tick <= last) != (from <= i && i < to) {
				t.Fatalf("seed %d: row %d at %d, Between(%d, %d) = %d, %d", seed, i, tick, first, last, from, to)
			}
		}
	}
}

func TestTimesAreThoseOfTheTypes(t *testing.T) {
	for _, tick := range []int64{-1001, 0, 1797724800123} {
		least, most := must(types.MinTimeuuid(tick)), must(types.MaxTimeuuid(tick))
		for typ, values := range map[*types.Type][][]byte{
			types.TimestampType: {types.AppendInt64(nil, tick)}, types.TimeuuidType: {least[:], most[:]},
		} {
			for _, desc := range []bool{false, true} {
				l, next := &Layout{Time: typ.Kind, Desc: desc}, tick+1-2*int64(flagIf(desc, 1))
				for _, v := range values {
					key := must(typ.AppendKey(nil, v, desc))
					got, ok := l.TimeOf(key)
					if !ok || got != tick || bytes.Compare(l.AppendTime(nil, tick), key) > 0 ||
						bytes.Compare(key, l.AppendTime(nil, next)) >= 0 {
						t.Errorf("%v %d, desc %v: the time of %x is %d", typ, tick, desc, key, got)
					}
				}
			}
		}
	}
}

func gaugeRow(l *Layout, tick, written int64, values ...int64) row.Entry {
	var b row.Builder
	b.Add(row.Cell{Column: row.Marker, Timestamp: written})
	for i, v := range values {
		b.Add(row.Cell{Column: row.ColumnID(i + 1), Timestamp: written, Value: types.AppendInt64(nil, v)})
	}
	return row.Entry{Clustering: l.AppendTime(nil, tick), Fragment: b.Append(nil)}
}

func TestHashSeesEveryDifference(t *testing.T) {
	l, h := &Layout{Time: types.Bigint}, NewHasher(1, []byte("a"))
	sum := func(h Hasher, rows ...row.Entry) (s uint64) {
		for _, r := range rows {
			s += h.Row(r.Clustering, r.Fragment)
		}
		return s
	}
	a, b := gaugeRow(l, 1, 10, 5), gaugeRow(l, 2, 20, 6)
	sums := []uint64{
		sum(h, a, b), sum(h, a), sum(NewHasher(2, []byte("a")), a, b), sum(NewHasher(1, []byte("b")), a, b),
		sum(h, gaugeRow(l, 1, 20, 5), gaugeRow(l, 2, 10, 6)), sum(h, gaugeRow(l, 1, 10, 6), gaugeRow(l, 2, 20, 5)),
		sum(h, gaugeRow(l, 2, 10, 5), gaugeRow(l, 1, 20, 6)), sum(h, a, gaugeRow(l, 2, 21, 6)),
	}
	if n := len(sums); len(slices.Compact(slices.Sorted(slices.Values(sums)))) != n {
		t.Errorf("equal sums among %x", sums)
	}
}

func TestRollupsOfSteps(t *testing.T) {
	l := &Layout{Time: types.Bigint, Columns: map[row.ColumnID]types.Kind{1: types.Bigint, 2: types.Bigint}, Step: 50}
	var rows []row.Entry
	for i, v := range []int64{3, 1, 4, 1, 5, 9, 2, 6, 5, 3} {
		for j := range 10 {
			rows = append(rows, gaugeRow(l, int64(10*i+j-40), 1, v, math.MaxInt64))
		}
	}
	var c Chunk
	encoded := must(new(Encoder).Append(nil, l, rows, true))
	if err := c.Open(encoded); err != nil {
		t.Fatal(err)
	}
	s, r := must(c.Steps()), must(c.Rollups(1))
	if !slices.Equal(s.Ends, []int64{40, 90, 100}) || !slices.Equal(s.MinTime, []int64{-40, 0, 50}) ||
		r.At(0) != (Summary{40, 90, 1, 4, 3, 1}) || r.At(1) != (Summary{50, 270, 2, 9, 5, 5}) {
		t.Errorf("steps %v with %v", s, r)
	}
	if must(c.Rollups(2)) != nil {
		t.Error("a sum that overflows has a rollup")
	}
	_, _, _, stored := must(c.find(1)).head(c.Rows)
	stored[1] += 2 // the base of the sequence
	if err := c.Open(encoded); err != nil || c.Verify() == nil || !strings.Contains(c.Verify().Error(), "wrong rollup") {
		t.Errorf("a changed rollup: %v, %v", err, c.Verify())
	}
}

// gauges are random walks between 0 and 100, as in TSBS's cpu-only case.
func gauges(columns, n int) (*Layout, []row.Entry) {
	r := rand.New(rand.NewPCG(1, 2))
	l := &Layout{Time: types.Timestamp, Columns: map[row.ColumnID]types.Kind{}, Step: 3_600_000}
	state, values, rows := make([]float64, columns), make([]int64, columns), make([]row.Entry, n)
	for c := range state {
		l.Columns[row.ColumnID(c+1)], state[c] = types.Bigint, 100*r.Float64()
	}
	for i := range rows {
		for c := range state {
			state[c] = min(max(state[c]+r.NormFloat64(), 0), 100)
			values[c] = int64(state[c])
		}
		rows[i] = gaugeRow(l, 1797724800_000+10_000*int64(i), 1797724800_000_000, values...)
	}
	return l, rows
}

func TestBytesOfAValue(t *testing.T) {
	const keyBytes = 40
	for _, data := range []struct {
		columns, rows int
		most          float64
	}{{10, 4320, 0.38}, {1, 1080, 0.54}} {
		l, rows := gauges(data.columns, data.rows)
		size := 0
		for part := range slices.Chunk(rows, FullRows) {
			size += keyBytes + len(must(new(Encoder).Append(nil, l, part, true)))
		}
		each := float64(size) / float64(data.columns*data.rows)
		if t.Logf("%d columns: %.3f bytes a value", data.columns, each); each > data.most {
			t.Errorf("that is more than %.2f", data.most)
		}
	}
}

func goldenChunks() (chunks [][]byte, rows [][]row.Entry) {
	for seed := range uint64(12) {
		l, list := randomChunkRows(rand.New(rand.NewPCG(seed, 3)), 2+int(seed))
		if seed >= 10 {
			l, list = gauges(1, 100*int(seed*2-19))
		}
		chunks, rows = append(chunks, must(new(Encoder).Append(nil, l, list, seed != 1))), append(rows, list)
	}
	return chunks, rows
}

// The stored bytes have to stay readable. The encoder's choices and the compressors may change.
func TestGoldenChunks(t *testing.T) {
	const path = "testdata/chunks.golden"
	chunks, rows := goldenChunks()
	if *rewriteChunks {
		var text []byte
		for _, b := range chunks {
			text = append(hex.AppendEncode(text, b), '\n')
		}
		if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(path, text, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	lines := strings.Fields(string(must(os.ReadFile(path))))
	for i, want := range rows {
		var c Chunk
		if err := errors.Join(c.Open(must(hex.DecodeString(lines[i]))), c.Verify()); err != nil {
			t.Fatal(i, err)
		}
		if got, _, _ := c.AppendRows(nil, nil, 0, c.Rows, row.NoDeletion); !slices.EqualFunc(got, want, equalEntries) {
			t.Errorf("chunk %d has other rows", i)
		}
	}
}

func readAllOf(t *testing.T, c *Chunk, b []byte) {
	check := func(err error) {
		if err != nil && !errors.Is(err, row.ErrCorrupt) {
			t.Fatalf("%x: %v", b, err)
		}
	}
	if err := c.Open(b); err != nil {
		check(err)
		return
	}
	_, _, err := c.AppendRow(nil, nil, c.Rows-1, 1200)
	check(err)
	_, _, err = c.AppendOnly(nil, []row.ColumnID{2, 300})
	check(err)
	for id := range testKinds {
		_, err := c.Rollups(id)
		check(err)
		_, err = c.Column(id)
		check(err)
	}
	from, to, err := c.Between(0, 500)
	check(err)
	rows, _, err := c.AppendRows(nil, nil, from, to, 1200)
	check(err)
	for _, r := range rows {
		if err := row.View(r.Fragment).Check(); err != nil {
			t.Fatalf("%x gives a damaged row: %v", b, err)
		}
	}
	check(c.Verify())
}

func TestDamagedChunks(t *testing.T) {
	chunks, _ := goldenChunks()
	var c Chunk
	for _, b := range chunks {
		for i := range b {
			readAllOf(t, &c, b[:i:i])
			for _, flip := range []byte{1, 8, 0x80, 0xFF} {
				b[i] ^= flip
				readAllOf(t, &c, b)
				b[i] ^= flip
			}
		}
	}
}

func FuzzChunk(f *testing.F) {
	chunks, _ := goldenChunks()
	for _, b := range chunks {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) { readAllOf(t, new(Chunk), b) })
}

func BenchmarkChunk(b *testing.B) {
	l, rows := gauges(10, FullRows)
	var e Encoder
	var c Chunk
	var arena []byte
	var out []row.Entry
	encoded := must(e.Append(nil, l, rows, true))
	for name, f := range map[string]func(){
		"encode":  func() { arena = must(e.Append(arena[:0], l, rows, true)) },
		"small":   func() { arena = must(e.Append(arena[:0], l, rows[:16], false)) },
		"column":  func() { _ = c.Open(encoded); must(c.Column(1)) },
		"rollups": func() { _ = c.Open(encoded); must(c.Rollups(1)) },
		"rows":    func() { _ = c.Open(encoded); out, arena, _ = c.AppendRows(out[:0], arena[:0], 0, c.Rows, 0) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
}

func TestPartsOfAChunkEqualItsRows(t *testing.T) {
	var e Encoder
	var c, only Chunk
	fromRollups, copies := 0, 0
	for seed := range uint64(600) {
		r := rand.New(rand.NewPCG(seed, 2))
		l, rows := randomChunkRows(r, 1+r.IntN(200))
		if seed%2 == 0 { // only numbers, as rollups have them
			for i := range rows {
				var b row.Builder
				x := row.View(rows[i].Fragment).Index()
				for k := range x.Len() {
					if cell := x.At(k); cell.Column < 7 {
						b.Add(cell)
					}
				}
				rows[i].Fragment = b.Append(nil)
			}
		}
		stored := must(e.Append(nil, l, rows, true))
		for _, i := range []int{0, len(rows) / 2, len(rows) - 1} {
			if err := c.Open(stored); err != nil {
				t.Fatal(seed, err)
			}
			got, _, err := c.AppendRow(nil, nil, i, 1200)
			want := row.Entry{Clustering: rows[i].Clustering, Fragment: Raise(nil, rows[i].Fragment, 1200)}
			if err != nil || !equalEntries(got[0], want) {
				t.Fatalf("seed %d: row %d differs (%v)", seed, i, err)
			}
			if c.has&partRows == 0 {
				fromRollups++
			}
		}
		ids := []row.ColumnID{2, 5, 7, 300}[r.IntN(3) : 2+r.IntN(3)]
		copied, ok, err := c.AppendOnly(nil, ids)
		if err != nil || ok != (c.Irregular == 0) {
			t.Fatalf("seed %d: %v, %v", seed, ok, err)
		} else if !ok {
			continue
		}
		if copies++; only.Open(copied) != nil || !slices.Equal(must(only.Times()), must(c.Times())) {
			t.Fatalf("seed %d: the copy has other times", seed)
		}
		for _, id := range c.Columns() {
			got, want := must(only.Column(id)), must(c.Column(id))
			if (got != nil) != (id == row.Marker || slices.Contains(ids, id)) {
				t.Fatalf("seed %d: column %d of %v", seed, id, ids)
			}
			if got != nil && (!slices.Equal(got.Nulls, want.Nulls) ||
				got.Form == Bytes && !slices.Equal(got.Texts, want.Texts) ||
				got.Form > Bytes && !slices.Equal(got.Words, want.Words)) {
				t.Fatalf("seed %d: column %d differs", seed, id)
			}
		}
	}
	if fromRollups < 20 || copies < 20 {
		t.Errorf("only %d rows came from rollups, and %d chunks were copied", fromRollups, copies)
	}
}
