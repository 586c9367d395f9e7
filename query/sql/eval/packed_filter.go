package eval

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// PackedRows are the rows [From, To) of some packed columns, by the columns' numbers.
type PackedRows struct {
	Columns  map[int]*Packed
	From, To int
}

// rowList has room for a step, behind less than half of one.
type rowList [MaxBatchRows + MaxBatchRows/2]int32

var rowLists = sync.Pool{New: func() any { return new(rowList) }}

// Scan yields the needed columns of the rows that meet conditions and pass sieves. A value is unpacked only where the
// conditions before have left its row. Conditions that can be decided on packed values come first, the most selective in front.
func (k PackedRows) Scan(x *Run, where []*Expr, sieves []Sieve, need Set, yield func(*Batch) bool) {
	if need.Empty() && len(where)+len(sieves) == 0 {
		(&Batch{N: k.To - k.From}).EachPiece(yield)
		return
	}
	k.eachPassing(x, where, sieves, func(rows []int32) bool { return yield(k.pick(rows, need)) })
}

// Any reports whether a row meets some conditions.
func (k PackedRows) Any(x *Run, where []*Expr) (found bool) {
	k.eachPassing(x, where, nil, func(rows []int32) bool {
		found = len(rows) > 0
		return !found
	})
	return found
}

// eachPassing yields the numbers of the rows that Scan gives, at most BatchRows at a time. Nobody may change them.
func (k PackedRows) eachPassing(x *Run, where []*Expr, sieves []Sieve, yield func(rows []int32) bool) {
	if len(where)+len(sieves) == 0 && k.To <= len(ascending) {
		for at := k.From; at < k.To; {
			x.Checkpoint()
			rows := ascending[at:min(at+x.StepRows(), k.To)]
			if at += len(rows); !yield(rows) {
				return
			}
		}
		return
	}
	f := &packedFilter{PackedRows: k, x: x}
	if k.From == k.To || !f.prepare(where, sieves) {
		return
	}
	// The rows that the tests leave of several steps are unpacked together.
	room, n := rowLists.Get().(*rowList), 0
	defer rowLists.Put(room)
	defer buffers.Spoil(room[:])
	for at := k.From; at < k.To; {
		x.Checkpoint()
		step := min(x.StepRows(), k.To-at)
		rows := room[n : n+step]
		fillAscending(rows, at)
		at += step
		for _, t := range f.tests {
			rows = t.keep(rows)
		}
		if n += len(rows); n < step/2 && at < k.To {
			continue
		}
		for rows := range slices.Chunk(room[:n], BatchRows) {
			if !yield(f.finish(rows)) {
				return
			}
		}
		n = 0
	}
}

func (k PackedRows) pick(rows []int32, columns Set) *Batch {
	b := &Batch{N: len(rows)}
	for _, c := range slices.Backward(columns.List()) {
		b.Put(c, k.Columns[c].Pick(rows))
	}
	return b
}

// packedFilter is a scan's conditions and sieves, as one run applies them.
type packedFilter struct {
	PackedRows
	x      *Run
	tests  []packedTest
	rest   []*Expr
	sieves []*Sieve // that are no tests

	left, right [ShortRows]int64
	codes       [ShortRows]int32
}

// packedTest is a condition that cannot fail, and allocates nothing.
type packedTest struct {
	keep     func(rows []int32) []int32 // in place
	optional bool                       // it may be skipped
	passed   int                        // of a sample
}

// bounds are the stored integers of a column that comparisons with constants allow.
type bounds struct {
	of        *Packed
	low, high int64
}

// prepare sorts the conditions into tests and the rest. It returns false if no row can meet them.
func (f *packedFilter) prepare(where []*Expr, sieves []Sieve) bool {
	var ranges []bounds
	for i, e := range where {
		if !f.neverFails(e) { // it has to see the same rows as without the cache
			f.rest = append(f.rest, where[i:]...)
			break
		}
		r, ok := f.boundsOf(e)
		if ok && (r.low > r.of.most || r.high < r.of.least) && fault.ZoneMaps.Take() {
			return false
		}
		if !ok || !fault.CompareInPlace.Take() {
			f.addCondition(e)
		} else if same := slices.IndexFunc(ranges, func(o bounds) bool { return o.of == r.of }); same >= 0 {
			ranges[same] = bounds{r.of, max(r.low, ranges[same].low), min(r.high, ranges[same].high)}
		} else {
			ranges = append(ranges, r)
		}
	}
	for _, r := range ranges {
		f.tests = append(f.tests, packedTest{keep: func(rows []int32) []int32 { return r.of.ints.Between(rows, r.low, r.high) }})
	}
	for i := range sieves {
		f.addSieve(&sieves[i])
	}
	if n := f.To - f.From; n > 4*sieveSample && (len(f.tests) > 1 || len(sieves) > 0) {
		sample := make([]int32, sieveSample)
		for i := range f.tests {
			for j := range sample {
				sample[j] = int32(f.From + j*n/sieveSample)
			}
			f.tests[i].passed = len(f.tests[i].keep(sample))
		}
		f.tests = slices.DeleteFunc(f.tests, func(t packedTest) bool { return t.optional && t.passed > mostOfSample })
		slices.SortStableFunc(f.tests, func(a, b packedTest) int { return cmp.Compare(a.passed, b.passed) })
	}
	return true
}

// neverFails reports comparisons of columns and constants, and their combinations.
func (f *packedFilter) neverFails(e *Expr) bool {
	if e = e.Relabelled(); e.Op == OpColumn || e.Op == OpValue || e.Op == OpParam {
		return true
	}
	if e.Fixed() {
		return !Fails(func() { f.x.Scalar(e) })
	}
	_, compares := comparisons[e.Op]
	return (compares || e.Op == OpAnd || e.Op == OpOr || e.Op == "NOT" || e.total()) &&
		!slices.ContainsFunc(e.Args, func(a *Expr) bool { return !f.neverFails(a) })
}

// packed returns the column that an expression is, or nil.
func (f *packedFilter) packed(e *Expr) *Packed {
	if e = e.Relabelled(); e.Op != OpColumn {
		return nil
	}
	return f.Columns[e.Index]
}

// boundsOf reports a comparison of a column with a constant that can be made on the stored integers.
func (f *packedFilter) boundsOf(e *Expr) (r bounds, ok bool) {
	if _, compares := comparisons[e.Op]; !compares || !e.Args[1].Fixed() {
		return r, false
	}
	if r.of = f.packed(e.Args[0]); r.of == nil || r.of.ints == nil {
		return r, false
	}
	n, ok := r.of.asInt(f.x.Scalar(e.Args[1]))
	switch r.low, r.high = n, n; {
	case e.Op == "<>":
		r.low, r.high, ok = n+1, math.MaxInt64, ok && n <= r.of.least && n < math.MaxInt64
	case e.Op == "<" && n == math.MinInt64, e.Op == ">" && n == math.MaxInt64:
		r.low, r.high = math.MaxInt64, math.MinInt64
	case e.Op == "<", e.Op == "<=":
		r.low, r.high = math.MinInt64, n-Truth(e.Op == "<")
	case e.Op == ">", e.Op == ">=":
		r.low, r.high = n+Truth(e.Op == ">"), math.MaxInt64
	}
	return r, ok
}

// inParts makes a test of a function that copies the passing ones of up to ShortRows rows to kept, and counts them.
func inParts(keep func(kept, part []int32) int) func([]int32) []int32 {
	return func(rows []int32) []int32 {
		n := 0
		for at := 0; at < len(rows); at += ShortRows {
			n += keep(rows[n:], rows[at:min(at+ShortRows, len(rows))])
		}
		return rows[:n]
	}
}

func (f *packedFilter) addCondition(e *Expr) {
	if keep := f.byCodes(e); keep != nil {
		f.tests = append(f.tests, packedTest{keep: inParts(keep)})
	} else if keep := f.byTwoColumns(e); keep != nil {
		f.tests = append(f.tests, packedTest{keep: inParts(keep)})
	} else {
		f.rest = append(f.rest, e)
	}
}

// byCodes decides a condition on one column of texts once for each entry of its dictionary.
func (f *packedFilter) byCodes(e *Expr) func(kept, part []int32) int {
	columns := e.columns.List()
	if len(columns) != 1 {
		return nil
	}
	p := f.Columns[columns[0]]
	if p.dictionary == nil || len(p.dictionary.S) > min(ShortRows, (f.To-f.From)/2) || !fault.Dictionary.Take() {
		return nil
	}
	texts := &Batch{N: len(p.dictionary.S)}
	texts.Put(columns[0], p.dictionary)
	passes := make([]uint8, texts.N)
	if Fails(func() {
		for _, code := range f.x.Passing([]*Expr{e}, texts) {
			passes[code] = 1
		}
	}) { // an invalid pattern, which is an error only if a row gets that far
		return nil
	}
	return func(kept, part []int32) (n int) {
		codes := f.codes[:len(part)]
		p.texts.PickCodes(codes, part)
		for i, code := range codes {
			kept[n] = part[i]
			n += int(passes[code])
		}
		return n
	}
}

// byTwoColumns compares two columns of integers that have no NULLs.
func (f *packedFilter) byTwoColumns(e *Expr) func(kept, part []int32) int {
	gives, compares := comparisons[e.Op]
	if !compares {
		return nil
	}
	a, b := f.packed(e.Args[0]), f.packed(e.Args[1])
	if a == nil || b == nil || a.class != Ints || b.class != Ints || a.nulls != nil || b.nulls != nil || !fault.CompareInPlace.Take() {
		return nil
	}
	return func(kept, part []int32) (n int) {
		left, right := f.left[:len(part)], f.right[:len(part)]
		a.ints.Pick(left, part)
		b.ints.Pick(right, part)
		for i, r := range part {
			kept[n] = r
			n += int(gives[Truth(left[i] >= right[i])+Truth(left[i] > right[i])])
		}
		return n
	}
}

func (f *packedFilter) addSieve(s *Sieve) {
	if len(s.Columns) != 1 || f.Columns[s.Columns[0]].class != Ints {
		f.sieves = append(f.sieves, s)
		return
	}
	fault.BloomFilter.Take()
	p := f.Columns[s.Columns[0]]
	f.tests = append(f.tests, packedTest{optional: true, keep: inParts(func(kept, part []int32) int {
		p.ints.Pick(f.left[:len(part)], part)
		return s.keepInts(kept, part, f.left[:len(part)])
	})})
}

// finish applies, in place, what is no test.
func (f *packedFilter) finish(rows []int32) []int32 {
	for i, e := range f.rest {
		if len(rows) == 0 {
			break
		}
		if text := f.x.textFilterOf(e); text != nil && fault.CompareInPlace.Take() {
			rows = text.siftPacked(f.Columns[text.column], rows)
			continue
		}
		passed := f.x.Passing(f.rest[i:i+1], f.pick(rows, e.columns))
		for j, r := range passed {
			rows[j] = rows[r]
		}
		rows = rows[:len(passed)]
	}
	for _, s := range f.sieves {
		rows = s.sift(rows, f.pick)
	}
	return rows
}
