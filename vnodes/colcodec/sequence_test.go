package colcodec

import (
	"encoding/hex"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

// shapes are kinds of real values, each with the bits that a value may take at most.
var shapes = []struct {
	name string
	bits float64
	draw func(r *rand.Rand) float64
}{
	{"sums of decimals", 12.5, func(r *rand.Rand) float64 { return float64(r.IntN(500))/10 + float64(r.IntN(500))/10 }},
	{"a few readings", 4.5, func(r *rand.Rand) float64 { return math.Sqrt(float64(r.IntN(8))) }},
	{"mostly small counts", 16.5, func(r *rand.Rand) float64 { return math.Floor(math.Exp(14 * r.Float64())) }},
	{"any bits", 65, func(r *rand.Rand) float64 {
		return math.Float64frombits(r.Uint64() >> r.IntN(2) >> (r.IntN(3) / 2 * r.IntN(64)))
	}},
}

func drawFloats(r *rand.Rand, n int, draw func(*rand.Rand) float64, p Precision) (values []int64) {
	for range n {
		values = append(values, p.bits(draw(r)))
	}
	return values
}

func readFloats(b []byte, n int, p Precision) ([]int64, bool) {
	in, values := Cursor{Rest: b}, make([]int64, n)
	in.Floats(values, p)
	return values, !in.Damaged && len(in.Rest) == 0
}

func TestExtendedSequencesKeepEveryBit(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 1)), Sequencer{Dense: true, Extended: true}
	for range 2000 {
		shape, p := shapes[r.IntN(len(shapes))], []Precision{Single, Double}[r.IntN(2)]
		values := drawFloats(r, 1+r.IntN(1+r.IntN(1024)), shape.draw, p)
		for range r.IntN(3) {
			values[r.IntN(len(values))] = p.bits([]float64{math.NaN(), math.Inf(-1), math.Copysign(0, -1), 1e30}[r.IntN(4)])
		}
		floats := s.AppendFloats(nil, values, p)
		if got, whole := readFloats(floats, len(values), p); !whole || !slices.Equal(got, values) {
			t.Fatalf("%s as floats: %x", shape.name, floats)
		}
		in, got := Cursor{Rest: s.AppendInts(nil, values)}, make([]int64, len(values))
		if in.Ints(got); in.Damaged || len(in.Rest) > 0 || !slices.Equal(got, values) {
			t.Fatalf("%s as integers: %x", shape.name, values)
		}
		floats[r.IntN(len(floats))] ^= 1 << r.IntN(8)
		readFloats(floats[:len(floats)-r.IntN(2)], len(values), p) // must not panic
	}
}

func TestExtendedSequencesAreSmallAndStayReadable(t *testing.T) {
	const path, n = "../../testdata/colcodec/sequences.txt", 512
	stored, err := os.ReadFile(path)
	var text []byte
	for i, shape := range shapes[:3] {
		s, values := Sequencer{Dense: true, Extended: true}, drawFloats(rand.New(rand.NewPCG(2, 2)), n, shape.draw, Double)
		b := s.AppendFloats(nil, values, Double)
		if bits := 8 * float64(len(b)) / n; bits > shape.bits {
			t.Errorf("%s take %.1f bits each", shape.name, bits)
		}
		if text = append(hex.AppendEncode(text, b), '\n'); !*rewrite && err == nil {
			b, _ = hex.DecodeString(strings.Fields(string(stored))[i])
		}
		if got, whole := readFloats(b, n, Double); !whole || !slices.Equal(got, values) {
			t.Errorf("%s are read differently", shape.name)
		}
	}
	if *rewrite {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
