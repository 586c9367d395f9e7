package eval

import (
	"math"
	"math/big"
	"math/bits"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// Accumulator is one aggregate of all groups. The common aggregates have arrays indexed by the group, and take a batch
// in one loop; the others have a state for each group.
type Accumulator interface {
	// Extend adds groups without rows, and says how many bytes they take.
	Extend(x *Run, groups int) int
	// Add takes each row into the group of its number, and says how many more bytes are held.
	Add(numbers []int32, args []*Vector) int
	// Results fills out with those of the groups that begin at from.
	Results(out *Vector, from int)
}

// NewAccumulator returns the fastest accumulator for a call, without any groups.
func NewAccumulator(c *Call) Accumulator {
	if !fault.GroupArrays.Take() {
		return &states{call: c}
	}
	switch c.Name {
	case "count":
		return &counts{takesAll: len(c.Args) == 0}
	case "sum", "avg":
		if ClassOf(c.Args[0].Type) == Floats {
			return &floatSums{mean: c.Name == "avg"}
		}
		return &exactSums{mean: c.Name == "avg"}
	case "min", "max":
		if t := c.Args[0].Type; HasOneForm(t) && ClassOf(t) != Decimals && len(c.Order) == 0 {
			return &extremes{best: NewVector(t, 0), direction: 1 - 2*int(Truth(c.Name == "min"))}
		}
	case "min_by", "max_by":
		if ClassOf(c.Args[1].Type) == Ints && ClassOf(c.Args[0].Type) != Decimals && len(c.Order) == 0 {
			return &extremesBy{values: NewVector(c.Args[0].Type, 0), flip: -Truth(c.Name == "min_by")}
		}
	}
	return &states{call: c}
}

// extended appends zero values.
func extended[T any](x *Run, list []T, more int) []T {
	return Grow(x, list, more)[:len(list)+more]
}

// withoutNulls leaves out the rows in which a vector is NULL.
func withoutNulls(numbers []int32, v *Vector) ([]int32, *Vector) {
	if !v.HasNulls() {
		return numbers, v
	}
	rows, n := make([]int32, len(numbers)), 0
	for i, null := range v.Null {
		rows[n] = int32(i)
		n += int(Truth(!null))
	}
	return PickFrom(numbers, rows[:n], 0), v.Pick(rows[:n])
}

// counts is count.
type counts struct {
	of       []int64
	takesAll bool
}

func (c *counts) Extend(x *Run, groups int) int {
	c.of = extended(x, c.of, groups)
	return 8 * groups
}

func (c *counts) Add(numbers []int32, args []*Vector) int {
	if c.takesAll || !args[0].HasNulls() {
		c.addAll(numbers)
		return 0
	}
	for i, null := range args[0].Null {
		c.of[numbers[i]] += Truth(!null)
	}
	return 0
}

func (c *counts) addAll(numbers []int32) {
	of := c.of
	if len(of) == 1 {
		of[0] += int64(len(numbers))
		return
	}
	for _, g := range numbers {
		of[g]++
	}
}

func (c *counts) Results(out *Vector, from int) { copy(out.I, c.of[from:]) }

// exactSums is sum and avg of integers and decimals. A group's sum is (high × 2^64 + low) × 10^-scale, plus its rest.
type exactSums struct {
	mean   bool
	rows   counts // of a mean only
	low    []int64
	seen   []bool          // low has taken a value
	high   map[int32]int64 // of the few that overflow
	scale  int32           // of the first value
	scaled bool            // there was one
	rest   []*sum          // of values that are large or have another scale; as long as it has to be
}

const restBytes = 64

func (s *exactSums) Extend(x *Run, groups int) int {
	s.low, s.seen = extended(x, s.low, groups), extended(x, s.seen, groups)
	if s.mean {
		return 9*groups + s.rows.Extend(x, groups)
	}
	return 9 * groups
}

// takes reports whether values of a scale can be added to low.
func (s *exactSums) takes(scale int32) bool {
	if !s.scaled && scale >= 0 {
		s.scale, s.scaled = scale, true
	}
	return s.scaled && s.scale == scale
}

func (s *exactSums) Add(numbers []int32, args []*Vector) (bytes int) {
	numbers, v := withoutNulls(numbers, args[0])
	if v.Class == Ints {
		return s.addUnits(numbers, v.I)
	}
	if s.mean {
		s.rows.addAll(numbers)
	}
	for i, g := range numbers {
		if d := &v.D[i]; d.large == nil && s.takes(d.scale) {
			if !sumFits(s.low[g], d.small) {
				bytes += s.carry(g, 1|d.small>>63)
			}
			s.low[g] += d.small
			s.seen[g] = true
			continue
		}
		for ; len(s.rest) <= int(g); bytes += 8 {
			s.rest = append(s.rest, nil)
		}
		if s.rest[g] == nil {
			s.rest[g], bytes = &sum{}, bytes+restBytes
		}
		s.rest[g].Add([]*Vector{v}, i)
	}
	return bytes
}

// addUnits adds values of the sums' own scale.
func (s *exactSums) addUnits(numbers []int32, values []int64) (bytes int) {
	if s.mean {
		s.rows.addAll(numbers)
	}
	low, seen := s.low, s.seen[:len(s.low)]
	if len(low) == 1 && len(values) > 0 {
		sum, high := uint64(low[0]), low[0]>>63
		for _, n := range values {
			var carry uint64
			sum, carry = bits.Add64(sum, uint64(n), 0)
			high += n>>63 + int64(carry)
		}
		low[0], seen[0] = int64(sum), true
		return s.carry(0, high-low[0]>>63)
	}
	for i, g := range numbers[:len(values)] {
		old, n := low[g], values[i]
		sum := old + n
		if low[g], seen[g] = sum, true; (old^sum)&(n^sum) < 0 {
			bytes += s.carry(g, 1|n>>63)
		}
	}
	return bytes
}

// fewGroups is the number of bits in a word.
const fewGroups = 64

// addBounded is addUnits for values that are no larger than bound. If the groups are few and the values cannot
// overflow, it adds them up without checks first.
func (s *exactSums) addBounded(numbers []int32, values []int64, bound float64) (bytes int) {
	if len(s.low) == 1 || len(s.low) > fewGroups || bound*float64(len(values)) >= safeBound {
		return s.addUnits(numbers, values)
	}
	if s.mean {
		s.rows.addAll(numbers)
	}
	var sums [fewGroups]int64
	var seen uint64
	for i, g := range numbers[:len(values)] {
		sums[g&(fewGroups-1)] += values[i]
		seen |= 1 << (g & (fewGroups - 1))
	}
	for ; seen != 0; seen &= seen - 1 {
		g := int32(bits.TrailingZeros64(seen))
		if !sumFits(s.low[g], sums[g]) {
			bytes += s.carry(g, 1|sums[g]>>63)
		}
		s.low[g] += sums[g]
		s.seen[g] = true
	}
	return bytes
}

func (s *exactSums) carry(group int32, by int64) (bytes int) {
	if by == 0 {
		return 0
	}
	if s.high == nil {
		s.high = map[int32]int64{}
	}
	before := len(s.high)
	s.high[group] += by
	return restBytes * (len(s.high) - before)
}

func (s *exactSums) Results(out *Vector, from int) {
	if out.Class == Ints && s.high == nil && s.rest == nil {
		copy(out.I, s.low[from:])
		for i, seen := range s.seen[from : from+len(out.Null)] {
			out.Null[i] = !seen
		}
		return
	}
	for i := range out.Null {
		g := from + i
		whole := sum{mean: s.mean, n: Truth(s.seen[g])}
		if s.seen[g] {
			whole.exact = Decimal{small: s.low[g], scale: s.scale}
		}
		if s.high != nil && s.high[int32(g)] != 0 {
			n := big.NewInt(s.high[int32(g)])
			whole.exact = decimalOf(n.Add(n.Lsh(n, 64), big.NewInt(s.low[g])), s.scale)
		}
		if g < len(s.rest) && s.rest[g] != nil {
			whole.Merge(s.rest[g])
		}
		if s.mean {
			whole.n = s.rows.of[g]
		}
		whole.Result(out, i)
	}
}

// floatSums is sum and avg of floats.
type floatSums struct {
	mean bool
	rows counts
	of   []float64
}

func (s *floatSums) Extend(x *Run, groups int) int {
	s.of = extended(x, s.of, groups)
	for g := len(s.of) - groups; !s.mean && g < len(s.of); g++ {
		s.of[g] = math.Copysign(0, -1) // 0 + -0 would lose the sign
	}
	return 8*groups + s.rows.Extend(x, groups)
}

func (s *floatSums) Add(numbers []int32, args []*Vector) int {
	numbers, v := withoutNulls(numbers, args[0])
	s.rows.addAll(numbers)
	for i, g := range numbers {
		s.of[g] = addFloats(s.of[g], v.F[i])
	}
	return 0
}

func (s *floatSums) Results(out *Vector, from int) {
	for i := range out.Null {
		whole := sum{mean: s.mean, n: s.rows.of[from+i], float: s.of[from+i]}
		whole.Result(out, i)
	}
}

// extremes is min and max of values that are alike if they are equal.
type extremes struct {
	best      *Vector
	direction int
}

func (e *extremes) Extend(x *Run, groups int) int {
	v := e.best
	v.Null = extended(x, v.Null, groups)
	for g := len(v.Null) - groups; g < len(v.Null); g++ {
		v.Null[g] = true
	}
	if v.Class == Ints {
		v.I = extended(x, v.I, groups)
		return 9 * groups
	}
	v.S = extended(x, v.S, groups)
	return 25 * groups
}

func (e *extremes) Add(numbers []int32, args []*Vector) (bytes int) {
	numbers, v := withoutNulls(numbers, args[0])
	if v.Class != Ints {
		for i, g := range numbers {
			bytes += KeepExtreme(e.best, int(g), v, i, e.direction)
		}
		return bytes
	}
	best, null, flip := e.best.I, e.best.Null, int64(e.direction)>>1 // ^n turns the order around
	if len(best) == 1 && len(numbers) > 0 {
		most := v.I[0] ^ flip
		for _, n := range v.I {
			most = max(most, n^flip)
		}
		numbers, v = numbers[:1], &Vector{I: []int64{most ^ flip}}
	}
	for i, g := range numbers {
		if n := v.I[i]; null[g] || n^flip > best[g]^flip {
			best[g], null[g] = n, false
		}
	}
	return 0
}

func (e *extremes) Results(out *Vector, from int) {
	out.copyAt(0, e.best.Slice(from, from+len(out.Null)))
}

// extremesBy is min_by and max_by with a key of integers, such as a time. Of equal keys, the first wins.
type extremesBy struct {
	values *Vector
	keys   []int64
	flip   int64 // ^n turns the order around
}

func (e *extremesBy) Extend(x *Run, groups int) int {
	v := e.values
	v.Null, e.keys = extended(x, v.Null, groups), extended(x, e.keys, groups)
	for g := len(v.Null) - groups; g < len(v.Null); g++ {
		v.Null[g] = true
	}
	switch v.Class {
	case Ints:
		v.I = extended(x, v.I, groups)
	case Floats:
		v.F = extended(x, v.F, groups)
	default:
		v.S = extended(x, v.S, groups)
	}
	return 33 * groups
}

func (e *extremesBy) Add(numbers []int32, args []*Vector) (bytes int) {
	v, by, best := args[0], args[1], e.values
	for i, g := range numbers {
		if key := by.I[i] ^ e.flip; !v.Null[i] && !by.Null[i] && (best.Null[g] || key > e.keys[g]) {
			e.keys[g], best.Null[g] = key, true
			bytes += KeepExtreme(best, int(g), v, i, 0)
		}
	}
	return bytes
}

func (e *extremesBy) Results(out *Vector, from int) {
	out.copyAt(0, e.values.Slice(from, from+len(out.Null)))
}

// states is any aggregate.
type states struct {
	call *Call
	of   []AggregateState
}

func (s *states) Extend(x *Run, groups int) int {
	f := s.call.fold()
	s.of = Grow(x, s.of, groups)
	for range groups {
		s.of = append(s.of, f.begin(x, s.call))
	}
	return f.bytes * groups
}

func (s *states) Add(numbers []int32, args []*Vector) (bytes int) {
	var required []*Vector // not to be NULL
	for _, v := range args[:len(s.call.Args)] {
		if !s.call.KeepsNulls() && v.HasNulls() {
			required = append(required, v)
		}
	}
	for i, g := range numbers {
		if !AnyNull(required, i) {
			bytes += s.of[g].Add(args, i)
		}
	}
	return bytes
}

func (s *states) Results(out *Vector, from int) {
	for i := range out.Null {
		s.of[from+i].Result(out, i)
	}
}
