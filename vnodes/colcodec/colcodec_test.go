package colcodec

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the golden file anew")

// column has one section of each kind.
type column struct {
	nulls  []bool
	ints   []int64
	floats []float64
	texts  []string
}

func (c column) encode(compression Compression) []byte {
	w := NewWriter(c.nulls, compression)
	w.Ints(c.ints)
	w.Floats(c.floats)
	w.Texts(c.texts)
	return w.Bytes()
}

// decode returns the rows that keep accepts.
func decode(chunk []byte, keep func() bool) (c column, rows []int32, err error) {
	r := NewReader(chunk)
	ints, floats, texts := r.Ints(), r.Floats(), r.Texts()
	if err := r.Close(); err != nil {
		return c, nil, err
	}
	for i := range r.Rows {
		if keep() {
			rows, c.nulls = append(rows, int32(i)), append(c.nulls, r.Nulls != nil && r.Nulls[i])
		}
	}
	c.ints, c.floats, c.texts = make([]int64, len(rows)), make([]float64, len(rows)), make([]string, len(rows))
	ints.Pick(c.ints, rows)
	ints.Between(slices.Clone(rows), -5, 5)
	floats.Pick(c.floats, rows)
	texts.Pick(c.texts, rows)
	return c, rows, nil
}

func always() bool { return true }

func (c column) check(t *testing.T, chunk []byte, keep func() bool) {
	t.Helper()
	got, rows, err := decode(chunk, keep)
	if err != nil || NewReader(chunk).Rows != len(c.nulls) {
		t.Fatalf("%d of %d rows: %v", NewReader(chunk).Rows, len(c.nulls), err)
	}
	for i, r := range rows {
		n, f, s := c.ints[r], c.floats[r], c.texts[r]
		if c.nulls[r] {
			n, f, s = 0, 0, ""
		}
		sameBits := math.Float64bits(got.floats[i]) == math.Float64bits(f)
		if got.nulls[i] != c.nulls[r] || got.ints[i] != n || !sameBits || got.texts[i] != s {
			t.Fatalf("row %d is %v %d %v %q, want %v %d %v %q",
				r, got.nulls[i], got.ints[i], got.floats[i], got.texts[i], c.nulls[r], n, f, s)
		}
	}
}

var oddFloats = []float64{math.Copysign(0, -1), math.Inf(1), math.Float64frombits(0x7ff0000000000002), 5e-324, 1 << 62, math.Pi}

func randomColumn(rnd *rand.Rand, n int) (c column) {
	nullShare, oddShare := []float64{0, 0, 0.1, 1}[rnd.IntN(4)], []float64{0, 0.02, 0.5}[rnd.IntN(3)]
	base, step, shift, rising := int64(rnd.Uint64()), []int64{1, 1, 1000}[rnd.IntN(3)], rnd.IntN(65), rnd.IntN(3) == 0
	unit, distinct, prefix := math.Pow10(rnd.IntN(8)), 1<<rnd.IntN(20), strings.Repeat("x", rnd.IntN(30))
	for range n {
		v := base + step*int64(rnd.Uint64()>>shift)
		if rising {
			base = v
		}
		f := float64(rnd.IntN(200_000)-100_000) / unit
		if rnd.Float64() < oddShare {
			f = oddFloats[rnd.IntN(len(oddFloats))]
		}
		c.nulls, c.ints, c.floats = append(c.nulls, rnd.Float64() < nullShare), append(c.ints, v), append(c.floats, f)
		c.texts = append(c.texts, strings.TrimSuffix(fmt.Sprint(prefix, rnd.IntN(distinct)), "0"))
	}
	return c
}

func TestValuesComeBackBitForBit(t *testing.T) {
	for seed := range uint64(1500) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		c := randomColumn(rnd, rnd.IntN([]int{4, 70, 700, 9000}[min(seed%16/5, 3)]))
		chunk := c.encode(Compression(seed % 3))
		c.check(t, chunk, always)
		c.check(t, chunk, func() bool { return rnd.IntN(3) == 0 })
		from := rnd.IntN(9)
		c.check(t, chunk, func() bool { from--; return from < 0 })
	}
}

func TestBoundsAndBetweenAgreeWithTheValues(t *testing.T) {
	for seed := range uint64(2000) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		c := randomColumn(rnd, 1+rnd.IntN(50))
		near := func() int64 {
			v := c.ints[rnd.IntN(len(c.ints))]
			return []int64{v - 1, v, v + 1, math.MinInt64, math.MaxInt64}[rnd.IntN(5)]
		}
		low, high, least, most := near(), near(), int64(math.MaxInt64), int64(math.MinInt64)
		var all, want []int32
		for i, v := range c.ints {
			if all = append(all, int32(i)); c.nulls[i] {
				continue
			}
			if least, most = min(least, v), max(most, v); low <= v && v <= high {
				want = append(want, int32(i))
			}
		}
		ints := NewReader(c.encode(None)).Ints()
		if a, b := ints.Bounds(); a != least || b != most {
			t.Fatalf("seed %d: bounds %d to %d, want %d to %d", seed, a, b, least, most)
		}
		if got := ints.Between(all, low, high); !slices.Equal(got, want) {
			t.Fatalf("seed %d: rows %v, want %v", seed, got, want)
		}
	}
}

func TestTypicalColumnsAreSmall(t *testing.T) {
	const n = 1024
	rnd := rand.New(rand.NewPCG(3, 3))
	times, prices, states := make([]int64, n), make([]float64, n), make([]string, n)
	for i := range n {
		times[i], prices[i] = 1.7e12+10_000*int64(i), float64(rnd.IntN(1000))/100
		states[i] = []string{"open", "paid", "sent"}[rnd.IntN(3)]
	}
	for most, write := range map[int]func(*Writer){
		32:          func(w *Writer) { w.Ints(times) },
		n*10/8 + 32: func(w *Writer) { w.Floats(prices) },
		n*2/8 + 48:  func(w *Writer) { w.Texts(states) },
	} {
		w := NewWriter(make([]bool, n), Zstd)
		write(w)
		if size := len(w.Bytes()); size > most {
			t.Errorf("%d bytes, want at most %d", size, most)
		}
	}
}

// examples use every encoding and every compression.
func examples() (columns []column) {
	for kind, n := range []int{16, 16, MaxDictionary + 1} {
		c := column{make([]bool, n), make([]int64, n), make([]float64, n), make([]string, n)}
		for i := range n {
			c.ints[i], c.floats[i], c.texts[i] = int64(i*i*i%7*10-20), float64(i)/4, []string{"a", "", "bc"}[i%3]
			switch kind {
			case 1:
				c.ints[i], c.floats[i] = int64(1e12+1000*i+i%2), oddFloats[i%2]
			case 2:
				c.ints[i], c.floats[i], c.texts[i] = 7, 0, fmt.Sprintf("%064b", i)
			}
		}
		if kind == 0 {
			c.nulls[3], c.floats[5] = true, math.Pi
		}
		columns = append(columns, c)
	}
	return columns
}

// Another version of a compressor may write other bytes, so compressed chunks only have to stay readable.
func TestGoldenChunks(t *testing.T) {
	const path = "../../testdata/colcodec/chunks.txt"
	columns := examples()
	cases := []struct {
		column
		compression Compression
	}{{columns[0], None}, {columns[1], None}, {columns[1], S2}, {columns[2], Zstd}}
	if *rewrite {
		var text []byte
		for _, c := range cases {
			text = append(hex.AppendEncode(text, c.encode(c.compression)), '\n')
		}
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	lines := strings.Fields(string(text))
	if err != nil || len(lines) != len(cases) {
		t.Fatalf("%d lines: %v", len(lines), err)
	}
	for i, c := range cases {
		chunk, err := hex.DecodeString(lines[i])
		if err != nil || c.compression == None && !bytes.Equal(chunk, c.encode(None)) {
			t.Errorf("line %d: the format has changed to %x (%v)", i+1, c.encode(c.compression), err)
		}
		c.check(t, chunk, always)
	}
}

// readDamaged fails by a panic, or if the chunk takes more memory than MaxRows and maxExpansion explain.
func readDamaged(t *testing.T, chunk []byte) error {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _, err := decode(chunk, always)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > uint64(16<<20+2*maxExpansion*len(chunk)) {
		t.Fatalf("%d bytes allocated for %x", used, chunk)
	}
	return err
}

func TestDamageIsAnErrorOrHarmless(t *testing.T) {
	for _, c := range examples()[:2] {
		for _, compression := range []Compression{S2, Zstd} {
			chunk := c.encode(compression)
			for i := range chunk {
				if readDamaged(t, chunk[:i:i]) == nil {
					t.Errorf("the first %d of %d bytes pass for a chunk", i, len(chunk))
				}
				for _, flip := range []byte{1, 2, 16, 128, 255} {
					damaged := bytes.Clone(chunk)
					damaged[i] ^= flip
					_ = readDamaged(t, damaged) // a changed value is the checksum's to find
				}
			}
		}
	}
}

func FuzzReader(f *testing.F) {
	for i, c := range examples() {
		f.Add(c.encode(Compression(i)))
	}
	f.Fuzz(func(t *testing.T, chunk []byte) {
		if readDamaged(t, chunk) == nil {
			c, _, _ := decode(chunk, always)
			c.check(t, c.encode(S2), always)
		}
	})
}

func BenchmarkOpenAndPick(b *testing.B) {
	const n = 16384
	rnd := rand.New(rand.NewPCG(4, 4))
	rows, ints, floats, texts := make([]int32, n), make([]int64, n), make([]float64, n), make([]string, n)
	for i := range n {
		rows[i], ints[i], floats[i] = int32(i), rnd.Int64N(1e6), float64(rnd.IntN(1e4))/100
		texts[i] = fmt.Sprintf("https://example.com/%d/page?id=%d", rnd.IntN(100), rnd.IntN(1e6))
	}
	run := func(name string, c Compression, write func(*Writer), read func(*Reader)) {
		w := NewWriter(make([]bool, n), c)
		write(w)
		chunk := w.Bytes()
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				read(NewReader(chunk))
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/value")
			b.ReportMetric(float64(len(chunk))/n, "bytes/value")
		})
	}
	run("ints", None, func(w *Writer) { w.Ints(ints) }, func(r *Reader) { r.Ints().Pick(ints, rows) })
	run("floats", None, func(w *Writer) { w.Floats(floats) }, func(r *Reader) { r.Floats().Pick(floats, rows) })
	run("texts/s2", S2, func(w *Writer) { w.Texts(texts) }, func(r *Reader) { r.Texts().Pick(texts, rows) })
	run("texts/zstd", Zstd, func(w *Writer) { w.Texts(texts) }, func(r *Reader) { r.Texts().Pick(texts, rows) })
}
