package series

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A chunk's rollups are part of its bytes, so they can't be stale. A step that lies in several chunks has a rollup in
// each. A reader needs no step length: it sees each step's least and greatest time.
//
//	steps    | n uvarint | if n > 1: sequences of the steps' ends, least ticks and greatest ticks |; no bytes: none
//	rollups  | [sequence of counts] | values: n minima, n maxima, n firsts, n lasts | values: n sums |; no bytes: none
//
// Ticks are relative to the chunk's least. Counts are there if some row has no value. The sums of floats are doubles.

var (
	minSummarisedRows = sizes.Vary("series.minSummarisedRows", 64, 2) // a smaller chunk has no rollups
	minRowsPerStep    = sizes.Vary("series.minRowsPerStep", 4, 1)     // with fewer on average, the whole chunk is one step
)

// Steps divides the rows of a chunk, in their stored order.
type Steps struct {
	Ends             []int64 // step i is the rows from Ends[i-1], or 0, to before Ends[i]
	MinTime, MaxTime []int64
}

// Start returns the first row of a step.
func (s *Steps) Start(i int) int {
	if i == 0 {
		return 0
	}
	return int(s.Ends[i-1])
}

func (s *Steps) divide(ticks []int64, step int64) {
	if s.Ends = s.Ends[:0]; len(ticks) < minSummarisedRows {
		return
	}
	if step > 0 {
		current := types.FloorDiv(ticks[0], step)
		for i, tick := range ticks {
			if number := types.FloorDiv(tick, step); number != current {
				s.Ends, current = append(s.Ends, int64(i)), number
			}
		}
	}
	if len(s.Ends)*minRowsPerStep > len(ticks) {
		s.Ends = s.Ends[:0]
	}
	s.Ends = append(s.Ends, int64(len(ticks)))
	s.measure(ticks)
}

// measure sets the times of steps whose ends are known.
func (s *Steps) measure(ticks []int64) {
	s.MinTime, s.MaxTime = resized(s.MinTime, len(s.Ends)), resized(s.MaxTime, len(s.Ends))
	for i, end := range s.Ends {
		first, last := ticks[s.Start(i)], ticks[end-1]
		s.MinTime[i], s.MaxTime[i] = min(first, last), max(first, last)
	}
}

func (s *Steps) shift(by int64) {
	for i := range s.Ends {
		s.MinTime[i] += by
		s.MaxTime[i] += by
	}
}

func (s *Steps) append(w *colcodec.Sequencer, dst []byte, minTime int64) []byte {
	if len(s.Ends) == 0 {
		return dst
	}
	if dst = binary.AppendUvarint(dst, uint64(len(s.Ends))); len(s.Ends) == 1 {
		return dst
	}
	s.shift(-minTime)
	return w.AppendInts(w.AppendInts(w.AppendInts(dst, s.Ends), s.MinTime), s.MaxTime)
}

// Steps returns the steps for which the chunk has rollups, or nil. A chunk with irregular rows has none.
func (c *Chunk) Steps() (*Steps, error) {
	s := &c.stepped
	if len(c.steps) == 0 || !c.summarised {
		return nil, nil
	} else if c.has&partSteps != 0 {
		return s, nil
	}
	in := colcodec.Cursor{Rest: c.steps}
	n := in.Count(c.Rows)
	s.Ends, s.MinTime, s.MaxTime = resized(s.Ends, n), resized(s.MinTime, n), resized(s.MaxTime, n)
	if n == 1 {
		s.Ends[0], s.MinTime[0], s.MaxTime[0] = int64(c.Rows), c.MinTime, c.MaxTime
	} else {
		in.Ints(s.Ends)
		in.Ints(s.MinTime)
		in.Ints(s.MaxTime)
		s.shift(c.MinTime)
	}
	for i, end := range s.Ends {
		in.Require(end > int64(s.Start(i)))
	}
	if in.Require(n > 0 && s.Ends[n-1] == int64(c.Rows)); finish(&in) != nil {
		return nil, errChunk
	}
	c.has |= partSteps
	return s, nil
}

// Rollups summarise a column's values in each step. The items are words of the form, as in Column. The sums of floats
// are the bits of doubles. A step without values has zeros.
type Rollups struct {
	Form        Form
	Count, Sum  []int64
	Min, Max    []int64
	First, Last []int64 // in the stored order of the rows

	values []int64 // the memory of the last four
}

func (r *Rollups) resize(form Form, n int) {
	r.Form, r.Count, r.Sum, r.values = form, resized(r.Count, n), resized(r.Sum, n), resized(r.values, 4*n)
	r.Min, r.Max, r.First, r.Last = r.values[:n], r.values[n:2*n], r.values[2*n:3*n], r.values[3*n:]
}

// compute reports false if the column gets no rollups.
func (r *Rollups) compute(g *gathered, ends []int64) bool {
	if len(ends) == 0 || g.form < Int8 {
		return false
	}
	r.resize(g.form, len(ends))
	from := 0
	for i, end := range ends {
		to, _ := slices.BinarySearch(g.rows, int32(end))
		s, ok := Summarise(g.form, g.words[from:to])
		if !ok {
			return false
		}
		r.Count[i], r.Sum[i], r.Min[i], r.Max[i], r.First[i], r.Last[i] = s.Count, s.Sum, s.Min, s.Max, s.First, s.Last
		from = to
	}
	return true
}

// Summary is the rollup of some values, with items as in Rollups.
type Summary struct{ Count, Sum, Min, Max, First, Last int64 }

// At returns the rollup of a step.
func (r *Rollups) At(i int) Summary {
	return Summary{r.Count[i], r.Sum[i], r.Min[i], r.Max[i], r.First[i], r.Last[i]}
}

// Summarise rolls up some words. It reports false where a rollup could answer differently from the values: if the sum
// overflows, or a value is NaN, infinite or -0.
func Summarise(form Form, words []int64) (s Summary, ok bool) {
	if len(words) == 0 {
		return s, true
	}
	s = Summary{Count: int64(len(words)), Min: words[0], Max: words[0], First: words[0], Last: words[len(words)-1]}
	if !form.IsFloat() {
		sum, least, most, overflow := int64(0), s.Min, s.Max, int64(0)
		for _, n := range words {
			overflow |= (sum ^ (sum + n)) & (n ^ (sum + n))
			sum, least, most = sum+n, min(least, n), max(most, n)
		}
		s.Sum, s.Min, s.Max = sum, least, most
		return s, overflow >= 0
	}
	sum, least, most := 0.0, math.Inf(1), math.Inf(-1)
	for _, word := range words {
		v := form.Float(word)
		if v == 0 && word != 0 {
			return s, false
		}
		if sum += v; v < least {
			least, s.Min = v, word
		}
		if v > most {
			most, s.Max = v, word
		}
	}
	s.Sum = int64(math.Float64bits(sum))
	return s, !math.IsNaN(sum) && !math.IsInf(sum, 0)
}

// SumForm returns the form of a sum of values.
func (f Form) SumForm() Form {
	if f.IsFloat() {
		return Float64
	}
	return Int64
}

func (r *Rollups) append(w *colcodec.Sequencer, dst []byte, counts bool) []byte {
	if counts {
		dst = w.AppendInts(dst, r.Count)
	}
	return r.Form.SumForm().appendWords(w, r.Form.appendWords(w, dst, r.values), r.Sum)
}

// Rollups returns a column's rollups for the chunk's Steps, or nil if there are none. If no row has a value in the
// column, they have the form Empty and zeros.
func (c *Chunk) Rollups(id row.ColumnID) (*Rollups, error) {
	steps, err := c.Steps()
	if steps == nil {
		return nil, err
	}
	s, err := c.find(id)
	if err != nil {
		return nil, err
	} else if s == nil {
		r := new(Rollups)
		r.resize(Empty, len(steps.Ends))
		return r, nil
	}
	r := &s.rollups
	if s.rolledUp {
		return r, nil
	}
	head, missing, _, stored := s.head(c.Rows)
	if head.Damaged || len(stored) > 0 && s.Form < Int8 {
		return nil, errChunk
	} else if len(stored) == 0 {
		return nil, nil
	}
	in := colcodec.Cursor{Rest: stored}
	if r.resize(s.Form, len(steps.Ends)); missing > 0 {
		in.Ints(r.Count)
	} else {
		for i, end := range steps.Ends {
			r.Count[i] = end - int64(steps.Start(i))
		}
	}
	s.Form.readWords(&in, r.values)
	s.Form.SumForm().readWords(&in, r.Sum)
	if err := finish(&in); err != nil {
		return nil, err
	}
	s.rolledUp = true
	return r, nil
}

// verifyRollups requires that the rows are decoded.
func (c *Chunk) verifyRollups() error {
	steps, err := c.Steps()
	if steps == nil {
		return err
	}
	ticks, _ := c.Times()
	again := Steps{Ends: steps.Ends}
	if again.measure(ticks); !slices.Equal(again.MinTime, steps.MinTime) || !slices.Equal(again.MaxTime, steps.MaxTime) {
		return fmt.Errorf("%w has wrong times in its rollups", errChunk)
	}
	var words []int64
	for k := range c.columns {
		s := &c.columns[k]
		stored, err := c.Rollups(s.id)
		if err != nil {
			return err
		}
		for i := 0; stored != nil && i < len(steps.Ends); i++ {
			words = s.AppendPresent(words[:0], steps.Start(i), int(steps.Ends[i]))
			if summary, ok := Summarise(s.Form, words); !ok || summary != stored.At(i) {
				return fmt.Errorf("%w has a wrong rollup of column %d", errChunk, s.id)
			}
		}
	}
	return nil
}

// AppendPresent appends the words of those of the rows [from, to) that have a value.
func (c *Column) AppendPresent(dst []int64, from, to int) []int64 {
	if c.Nulls == nil {
		return append(dst, c.Words[from:to]...)
	}
	for i := from; i < to; i++ {
		if !c.Nulls[i] {
			dst = append(dst, c.Words[i])
		}
	}
	return dst
}
