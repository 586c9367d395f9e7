// Package sketch rounds vectors to a byte a dimension, and tells from those bytes between which bounds a similarity lies. So a search can rule out nearly all vectors
// and still be exact. Of nodedb, it imports only vnodes/vector/vecmath. Start reading at Query.Bounds.
package sketch

import (
	"encoding/binary"
	"math"

	"github.com/nodedb/nodedb/vnodes/vector/vecmath"
)

// Measure is what makes vectors similar. Its numbers travel between nodes.
type Measure uint8

// The measures. Each orders vectors x as a score does that needs one product with the query q.
const (
	Cosine     Measure = iota // q·x, both of length 1
	DotProduct                // q·x
	Euclidean                 // q·x - |x|²/2
)

// lanes is how many dimensions are multiplied at a time.
const lanes = vecmath.Lanes

// Width is how many codes a vector has whose floats take so many bytes.
func Width(bytes int) int { return (bytes/4 + lanes - 1) / lanes * lanes }

// Scale says what a vector's codes stand for.
type Scale struct {
	unit   float64 // of a code
	length float64 // of the vector
	off    float64 // its distance from its codes
}

// Round fills codes, which are Width many, from big-endian floats. false: the measure can't compare this vector.
func Round(m Measure, vector []byte, codes []int8) (Scale, bool) {
	return round(m, vector, codes, math.MaxInt8)
}

func round[T int8 | int16](m Measure, vector []byte, codes []T, highest float64) (Scale, bool) {
	at := func(i int) float64 { return float64(math.Float32frombits(binary.BigEndian.Uint32(vector[4*i:]))) }
	var largest, squares, errors float64
	for i := range len(vector) / 4 {
		x := math.Abs(at(i))
		if squares += x * x; x > largest {
			largest = x
		}
	}
	clear(codes)
	switch {
	case squares == 0:
		return Scale{}, m != Cosine
	case !(squares > 1e-30 && squares < 1e30): // NaN too. Sums of float32, which have the last word, may run over or under
		return Scale{off: math.NaN()}, true
	}
	unit, per := largest/highest, highest/largest
	for i := range len(vector) / 4 {
		code := math.Floor(at(i)*per + 0.5)
		off := at(i) - code*unit
		codes[i], errors = T(code), errors+off*off
	}
	s := Scale{unit, math.Sqrt(squares), math.Sqrt(errors)}
	if m == Cosine {
		s = Scale{s.unit / s.length, 1, s.off / s.length}
	}
	s.off += s.length * 1e-5 // what those sums lose
	return s, true
}

// Query is a vector that others are compared with.
type Query struct {
	Scale
	codes   []int16
	squares float64 // the weight of |x|² in the score
}

// NewQuery takes big-endian floats, at least one.
func NewQuery(m Measure, vector []byte) *Query {
	q := &Query{codes: make([]int16, Width(len(vector)))}
	q.Scale, _ = round(m, vector, q.codes, float64(min(math.MaxInt16, math.MaxInt32/math.MaxInt8/len(q.codes))))
	if m == Euclidean {
		q.squares = -0.5
	}
	return q
}

// Bounds gives the least and the most that a vector's score can be: by Cauchy and Schwarz, rounding one side changes a product by at most its distance times the other's length.
func (q *Query) Bounds(s *Scale, codes []int8) (least, most float64) {
	score := float64(vecmath.Dot(q.codes, codes))*q.unit*s.unit + q.squares*s.length*s.length
	doubt := q.length*s.off + q.off*(s.length+s.off)
	if math.IsNaN(doubt) {
		return math.Inf(-1), math.Inf(1)
	}
	return score - doubt, score + doubt
}

// Rank is Bounds, widened by what a similarity loses as a float32. Rows are ordered by that similarity, so a vector
// whose score is slightly lower may still tie with a better one, and come first.
func (q *Query) Rank(s *Scale, codes []int8) (least, most float64) {
	least, most = q.Bounds(s, codes)
	lost := 1e-6 // in adding 1 to a product or a distance
	if q.squares != 0 && !math.IsInf(most, 1) {
		farthest := q.length + s.length
		lost += 1e-5 * farthest * farthest // in summing the distance
	}
	return least - lost, most + lost
}
