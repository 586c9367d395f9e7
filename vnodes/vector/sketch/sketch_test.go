package sketch

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"
)

func TestBoundsHoldTheScore(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for try := range 3000 {
		m, size, spread := Measure(try%3), 1+rng.IntN(70), math.Pow(10, float64(rng.IntN(12)-6))
		if try < 3 { // the largest sum there is
			size, spread = 65535, 0
		}
		var a, b []byte
		var ab, aa, bb float64
		for range size {
			x, y := float32(1+rng.NormFloat64()*spread), float32(1+rng.NormFloat64()*spread)
			a, b = binary.BigEndian.AppendUint32(a, math.Float32bits(x)), binary.BigEndian.AppendUint32(b, math.Float32bits(y))
			ab, aa, bb = ab+float64(x)*float64(y), aa+float64(x)*float64(x), bb+float64(y)*float64(y)
		}
		q, codes := NewQuery(m, a), make([]int8, Width(len(b)))
		s, _ := Round(m, b, codes)
		least, most := q.Bounds(&s, codes)
		score := []float64{ab / math.Sqrt(aa*bb), ab, ab - bb/2}[m]
		if score < least || score > most || most-least > q.length*s.length/20 {
			t.Fatalf("measure %d, %d dimensions: %v is bounded by %v and %v", m, size, score, least, most)
		}
	}
}

func TestNoNumberIsNeverRuledOut(t *testing.T) {
	for _, x := range []float64{math.NaN(), math.Inf(1), 1e30, 1e-30} {
		codes := make([]int8, lanes)
		s, ok := Round(Cosine, binary.BigEndian.AppendUint32(nil, math.Float32bits(float32(x))), codes)
		if least, most := NewQuery(Cosine, []byte{0x3f, 0x80, 0, 0}).Bounds(&s, codes); !ok || !math.IsInf(least, -1) || !math.IsInf(most, 1) {
			t.Errorf("%v: %v to %v, %v", x, least, most, ok)
		}
	}
}
