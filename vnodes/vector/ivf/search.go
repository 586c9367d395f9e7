package ivf

import (
	"math"
	"math/bits"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
	"github.com/nodedb/nodedb/vnodes/vector/vecmath"
)

const (
	// signErrors is by how many standard errors the estimate from signs may be too low before an entry is missed.
	signErrors = 2.2
	// routeErrors is the same for finding a point's list, where the second best does little harm.
	routeErrors = 1.5
	// codeErrors is how many standard errors the bounds from codes are away from their estimate.
	codeErrors = 3.5
	// ExactEntries is how many entries a search scores by their codes before it begins to rule any out by their signs.
	ExactEntries = 128
)

var infinity = float32(math.Inf(1))

// Search finds the entries with the highest scores for one vector. The caller takes lists from Next, nearest first, and
// passes their entries to Scan, until it has seen enough. Scores are only comparable within one Search.
// For one goroutine.
type Search struct {
	m      *Model
	point  []float32
	codes  []int16 // point, in multiples of step
	tables []byte  // for vecmath.Sums
	terms  vecmath.Terms

	step, square float32
	length       float32 // of the point
	// The bounds of a score are away from its estimate by multiples of err and square, and by slack (see doubt).
	perError, perSquare, slack float32

	products []float32 // of the point with each centroid
	order    heap      // the lists that Next has not returned
	best     heap      // the highest lower bounds so far
	keep     int
	scored   int
}

func (m *Model) search() *Search {
	if s, ok := m.searches.Get().(*Search); ok {
		return s
	}
	return &Search{m: m, point: make([]float32, m.width), codes: make([]int16, m.width), tables: make([]byte, 4*m.width)}
}

// Release ends the use of a search.
func (s *Search) Release() {
	buffers.Spoil(s.tables)
	buffers.Spoil(s.products)
	s.m.searches.Put(s)
}

// NewSearch begins a search for the best keep entries, for a vector of big-endian floats. It returns nil for a vector
// that the model can't compare.
func (m *Model) NewSearch(vector []byte, keep int) *Search {
	s := m.search()
	if m.project(s.point, vector, m.measure != sketch.DotProduct) != ordinary {
		s.Release()
		return nil
	}
	// Rows are ordered by a similarity in float32, so scores that differ by less than its precision tie.
	precision := float32(1e-6)
	if _, square := extent(s.point); m.measure == sketch.DotProduct && square > 1/maxSquare {
		stretch := m.radius / sqrt(square) // changes no order, and brings the point close to its centroids
		for i := range s.point {
			s.point[i] *= stretch
		}
		_, centre := extent(m.centre)
		precision = precision*stretch + 1e-5*m.radius*sqrt(centre)
	}
	s.prepare()
	s.length, s.perError = sqrt(s.square), min(1, codeErrors/sqrt(float32(len(m.centre))))
	s.perSquare = 2e-5
	s.slack = precision + 2e-5*s.square
	s.keep, s.scored, s.best = keep, 0, s.best[:0]
	s.rankLists()
	return s
}

// prepare quantizes the point, and fills the tables in which four signs select their product with it.
func (s *Search) prepare() {
	largest, square := extent(s.point)
	s.square = square
	s.step = stepFor(largest, min(math.MaxInt16-1, math.MaxInt32/math.MaxInt8/len(s.point)))
	perStep := 1 / s.step
	var widest, total int32
	for at := 0; at < len(s.point); at += 4 {
		var sum int32
		for i, x := range (*[4]float32)(s.point[at:]) {
			code := nearestInt(x * perStep)
			s.codes[at+i] = int16(code)
			sum += max(code, -code)
		}
		widest, total = max(widest, sum), total+sum
	}
	// A term is the sum of the magnitudes of those elements whose signs match.
	highest := int32(min(vecmath.MaxTerm, math.MaxUint16/(len(s.point)/4)))
	factor := highest << 20 / max(widest, 1) // in fixed point
	for at := 0; at < len(s.point); at += 4 {
		c, table := (*[4]int16)(s.codes[at:]), (*[16]byte)(s.tables[4*at:])
		a, b, x, y := int32(c[0])*factor, int32(c[1])*factor, int32(c[2])*factor, int32(c[3])*factor
		none := 1<<19 - min(a, 0) - min(b, 0) - min(x, 0) - min(y, 0)
		for i, high := range [4]int32{none, none + x, none + y, none + x + y} {
			t := (*[4]byte)(table[4*i:])
			t[0], t[1], t[2], t[3] = byte(high>>20), byte((high+a)>>20), byte((high+b)>>20), byte((high+a+b)>>20)
		}
	}
	s.terms.Step, s.terms.Offset = 2*s.step*(1<<20)/float32(factor), -s.step*float32(total)
}

// product estimates the dot product of the point with an entry.
func (s *Search) product(l *List, i int) float32 {
	return float32(vecmath.Dot(s.codes, l.codes[i*l.width:])) * s.step * l.scales[i].step
}

// above returns a mask of the entries of a block whose signs don't rule them out.
func (s *Search) above(l *List, block int) uint32 {
	var sums [vecmath.Block]uint16
	vecmath.Sums(s.tables, l.signs[block*len(s.tables):], &sums)
	return vecmath.Above(&sums, &l.factors[block], &s.terms)
}

// within returns a mask of the entries of a block that are in [from, to).
func within(block, from, to int) uint32 {
	first := block * vecmath.Block
	return uint32(1<<min(to-first, vecmath.Block)-1) &^ (1<<max(from-first, 0) - 1)
}

// route returns the list whose centroid is nearest to the point, or nearly so.
func (s *Search) route() (list int) {
	s.prepare()
	routes := s.m.routes
	s.terms.Doubt, s.terms.Bar = routeErrors*sqrt(s.square), -infinity
	list = 1
	for block := range routes.factors {
		for mask := s.above(routes, block) & within(block, 0, routes.Len()); mask != 0; mask &= mask - 1 {
			i := block*vecmath.Block + bits.TrailingZeros32(mask)
			if score := s.product(routes, i) - routes.scales[i].square/2; score > s.terms.Bar {
				s.terms.Bar, list = score, i+1
			}
		}
	}
	return list
}

func (s *Search) rankLists() {
	routes, weight := s.m.routes, s.m.squareWeight()
	s.products, s.order = s.products[:0], append(s.order[:0], item{-infinity, outlierList})
	for i := range routes.scales {
		s.products = append(s.products, s.product(routes, i))
		s.order = append(s.order, item{weight*routes.scales[i].square - s.products[i], int32(i + 1)})
	}
	for i := len(s.order)/2 - 1; i >= 0; i-- {
		s.order.down(i)
	}
}

// Next returns the most promising list that it has not returned yet. ok is false if none is left.
func (s *Search) Next() (list int, ok bool) {
	if len(s.order) == 0 {
		return 0, false
	}
	return int(s.order.pop().number), true
}

// Bar is a score that keep accepted entries reach. It is minus infinity until there are so many.
func (s *Search) Bar() float32 {
	if len(s.best) < s.keep {
		return -infinity
	}
	return s.best[0].key
}

// doubt returns how far an entry's score may be from the score of its codes.
//
// For a dot product, the rounding error is multiplied by the point. For a distance, it is multiplied only by the
// difference between the point and the codes, so close neighbours can be told apart even far from the centre.
func (s *Search) doubt(e *scale, score float32) float32 {
	rounding := s.perSquare*e.square + s.slack
	if s.m.measure == sketch.DotProduct {
		return s.perError*s.length*e.err + rounding
	}
	distance := sqrt(s.square - 2*(score-rounding))
	return (s.perError*distance+e.err/2)*e.err + rounding
}

// Scan offers those of the entries [from, to) of l whose scores may reach the bar, with the bounds of their scores. The
// entries belong to the given list. An entry for which offer returns true is accepted, and may raise the bar.
func (s *Search) Scan(list int, l *List, from, to int, offer func(i int, least, most float32) bool) {
	if list == outlierList {
		for i := from; i < to; i++ {
			offer(i, -infinity, infinity)
		}
		return
	}
	toCentroid, weight := s.products[list-1], s.m.squareWeight()
	s.terms.Doubt = signErrors * sqrt(s.square-2*toCentroid+s.m.routes.scales[list-1].square)
	// The product with the centroid is quantized, too, and so are the tables.
	allowance := s.perError*s.length*s.m.routes.scales[list-1].err + 2*s.slack
	s.terms.Doubt += s.terms.Step * sqrt(float32(l.width)) / 4
	for block := from / vecmath.Block; block*vecmath.Block < to; block++ {
		mask := within(block, from, to)
		if s.scored >= ExactEntries {
			s.terms.Bar = s.Bar() - toCentroid - allowance
			mask &= s.above(l, block)
		}
		for ; mask != 0; mask &= mask - 1 {
			i := block*vecmath.Block + bits.TrailingZeros32(mask)
			e := &l.scales[i]
			score := s.product(l, i) - weight*e.square
			doubt := s.doubt(e, score)
			s.scored++
			if score+doubt >= s.Bar() && offer(i, score-doubt, score+doubt) {
				s.best.keepHighest(item{key: score - doubt}, s.keep)
			}
		}
	}
}
