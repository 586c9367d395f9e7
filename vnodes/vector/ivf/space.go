package ivf

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/nodedb/nodedb/vnodes/vector/sketch"
	"github.com/nodedb/nodedb/vnodes/vector/vecmath"
)

// space maps vectors to points, on which all three measures are a score of q·x - squareWeight*|x|².
//
// For the cosine, vectors are normalized first. The centre is then subtracted, which changes no order, and keeps what
// all vectors share from using up the precision. A rotation spreads each vector evenly over all dimensions.
type space struct {
	measure sketch.Measure
	centre  []float32
	radius  float32   // the typical length of a point
	width   int       // the dimensions of a point
	signs   []float32 // of the rotation: window for each round, scaled so that lengths are kept
}

const (
	minWidth = 32
	rounds   = 3
	// maxSquare bounds the squared length of a vector, so that no sum of float32 overflows.
	maxSquare = 1e30
)

func widthOf(dimensions int) int {
	return max(minWidth, (dimensions+vecmath.Lanes-1)/vecmath.Lanes*vecmath.Lanes)
}

func newSpace(measure sketch.Measure, centre []float32) space {
	s := space{measure: measure, centre: centre, radius: 1, width: widthOf(len(centre))}
	window := 1 << (bits.Len(uint(s.width)) - 1)
	s.signs = make([]float32, rounds*window)
	state := uint64(1) // a generator of its own: stored entries depend on these signs
	for i := range s.signs {
		state = state*6364136223846793005 + 1442695040888963407
		s.signs[i] = float32(float64(int(state>>63)*2-1) / math.Sqrt(float64(window)))
	}
	return s
}

func (s *space) squareWeight() float32 {
	if s.measure == sketch.DotProduct {
		return 0
	}
	return 0.5
}

// kind says what can be done with a vector.
type kind uint8

const (
	ordinary kind = iota
	outlier
	incomparable
)

// decode reads big-endian floats into dst, which has one element for each dimension, and normalizes them for the cosine.
func decode(measure sketch.Measure, dst []float32, vector []byte) kind {
	if len(vector) != 4*len(dst) {
		return incomparable
	}
	var square float64
	for i := range dst {
		dst[i] = math.Float32frombits(binary.BigEndian.Uint32(vector[4*i:]))
		square += float64(dst[i]) * float64(dst[i])
	}
	switch {
	case math.IsNaN(square) || math.IsInf(square, 0) || square == 0 && measure == sketch.Cosine:
		return incomparable
	case measure == sketch.Cosine:
		scale := 1 / math.Sqrt(square)
		for i, x := range dst {
			dst[i] = float32(float64(x) * scale)
		}
	case square > maxSquare:
		return outlier
	}
	return ordinary
}

// project fills point, which has width elements.
func (s *space) project(point []float32, vector []byte, centred bool) kind {
	k := decode(s.measure, point[:len(s.centre)], vector)
	if k != ordinary {
		return k
	}
	clear(point[len(s.centre):])
	if centred {
		for i, c := range s.centre {
			point[i] -= c
		}
	}
	window := len(s.signs) / rounds
	for round := range rounds { // the windows alternate between the two ends, and overlap
		part := point[round%2*(s.width-window):][:window]
		for i, sign := range s.signs[round*window:][:window] {
			part[i] *= sign
		}
		hadamard(part)
	}
	return ordinary
}

// hadamard applies the Walsh-Hadamard transform, without scaling. len(x) is a power of two, and at least 4.
func hadamard(x []float32) {
	for at := 0; at < len(x); at += 4 {
		y := (*[4]float32)(x[at:])
		p, q, r, s := y[0]+y[1], y[0]-y[1], y[2]+y[3], y[2]-y[3]
		y[0], y[1], y[2], y[3] = p+r, q+s, p-r, q-s
	}
	h := 4
	for ; 4*h <= len(x); h *= 4 {
		for at := 0; at < len(x); at += 4 * h {
			a, b, c, d := x[at:][:h], x[at+h:][:h], x[at+2*h:][:h], x[at+3*h:][:h]
			for i := range a {
				p, q, r, s := a[i]+b[i], a[i]-b[i], c[i]+d[i], c[i]-d[i]
				a[i], b[i], c[i], d[i] = p+r, q+s, p-r, q-s
			}
		}
	}
	if h < len(x) {
		a, b := x[:h], x[h:][:h]
		for i := range a {
			a[i], b[i] = a[i]+b[i], a[i]-b[i]
		}
	}
}

func abs(x float32) float32 { return math.Float32frombits(math.Float32bits(x) &^ (1 << 31)) }

func sqrt(x float32) float32 { return float32(math.Sqrt(float64(max(x, 0)))) }

// extent returns the largest magnitude among a point's elements, and the point's squared length.
func extent(point []float32) (largest, square float32) {
	var top uint32
	for _, x := range point {
		top = max(top, math.Float32bits(x)&^(1<<31))
		square += x * x
	}
	return math.Float32frombits(top), square
}

// stepFor returns the value of one code, where the largest magnitude has the highest code. It is never 0.
func stepFor(largest float32, highest int) float32 { return max(largest/float32(highest), 1e-30) }

// nearestInt rounds a number of a magnitude below 32,768.
func nearestInt(x float32) int32 { return int32(x+32768.5) - 32768 }
