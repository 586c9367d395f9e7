package operators

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Join is the inner join of any number of inputs.
//
// It needs no statistics. The inputs are read side by side until only the largest goes on: that one streams, and the
// others, whose true sizes are known by then, become hash tables. They are probed in the order that leaves the fewest
// rows of a sample of the stream.
type Join struct {
	Inputs []Node
	On     []*eval.Expr

	streams Node // the input that is known to; or nil
}

// Joiner is a Join or an OuterJoin.
type Joiner interface {
	Node
	// Offer is Rows. But as the sizes of the inputs come out, they are shown to take; if that says true, the join ends,
	// and has given no row.
	Offer(x *eval.Run, need eval.Set, take func([]Input) bool, yield func(*eval.Batch) bool)
	// Over gives the same join of other inputs, of which one streams whatever its size.
	Over(inputs []Node, streams int) Node
}

// Input is what a join knows of one.
type Input struct {
	Rows     int         // so far
	Bytes    int         // of those
	Expected int         // in the end: an estimate
	All      *eval.Batch // nil: more may come
	Stream   eval.Rows   // all its rows, once, for a caller that takes the join
}

// So many rows of the stream decide the order of joins; fewer where the stream is one page of many.
var (
	sampleRows     = sizes.Vary("operators.sampleRows", 1024, 1)
	pageSampleRows = sizes.Vary("operators.pageSampleRows", 128, 1)
)

// Shape implements Node.
func (j *Join) Shape() Shape { return Shape{Name: "Join", Inputs: places(j.Inputs), Exprs: j.On} }

// Over implements Joiner.
func (j *Join) Over(inputs []Node, streams int) Node { return &Join{inputs, j.On, inputs[streams]} }

// Rows implements Node.
func (j *Join) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	j.Offer(x, need, nil, yield)
}

// Offer implements Joiner.
func (j *Join) Offer(x *eval.Run, need eval.Set, take func([]Input) bool, yield func(*eval.Batch) bool) {
	var sides []*side
	for _, in := range j.Inputs {
		s := newSide(x, in, below(x, j, need))
		defer s.close()
		sides = append(sides, s)
	}
	largest := raceSides(x, sides, j.On, below(x, j, need), j.streams, take)
	sides = slices.DeleteFunc(sides, func(s *side) bool { return s == largest })
	if largest == nil || slices.ContainsFunc(sides, func(s *side) bool { return s.n == 0 }) {
		return
	}
	for j.streams == nil && len(sides) > 1 && largest.n < sampleRows && !largest.ended {
		largest.advance()
	}
	rows, have, on, sample := eval.Rows(largest.stream), largest.columns, j.On, sampleOf(largest.rows)
	if j.streams != nil { // its first batch is the sample, and isn't copied
		first, ok := largest.next()
		if !ok {
			return
		}
		sample, rows = first.Slice(0, min(first.N, pageSampleRows)), func(yield func(*eval.Batch) bool) {
			if yield(first) {
				largest.stream(yield)
			}
		}
	}
	for len(sides) > 0 {
		i, h := nextJoin(x, sides, on, have, sample)
		have = have.Or(sides[i].columns)
		sides = slices.Delete(sides, i, i+1)
		on = slices.DeleteFunc(slices.Clone(on), func(e *eval.Expr) bool { return e.Columns().In(have) })
		h.need = need.Or(eval.ColumnsOf(on...))
		if h.hashTable != nil && len(sides) > 1 {
			sample = sampleOf(func(yield func(*eval.Batch) bool) { h.pairs(x, sample, yield) })
		} else {
			sample = &eval.Batch{}
		}
		from := rows
		rows = func(yield func(*eval.Batch) bool) { h.join(from, yield) }
	}
	rows(yield)
}

func sampleOf(rows eval.Rows) *eval.Batch {
	for b := range rows {
		return b.Slice(0, min(b.N, sampleRows))
	}
	return &eval.Batch{}
}

// nextJoin chooses the side that multiplies the stream least.
func nextJoin(x *eval.Run, sides []*side, on []*eval.Expr, have eval.Set, sample *eval.Batch) (chosen int, best *hashJoin) {
	least := math.Inf(1)
	for i, s := range sides {
		m := match(on, have, s.columns)
		if s.tried == nil || !slices.Equal(s.tried.build, m.build) {
			s.forget()
			s.tried = &hashJoin{Account: eval.Account{Run: x}, table: s.buffer}
		}
		h := s.tried
		h.matching = m
		growth := float64(s.n) * unlimited // of a cross join: it comes last
		if len(h.probe) > 0 {
			growth = h.growth(sample)
		}
		if growth < least {
			chosen, least, best = i, growth, h
		}
		for _, other := range sides {
			if other.tried != best && x.InUse() > x.Pool.Query/8 {
				other.forget()
			}
		}
	}
	return chosen, best
}

// JoinKind says which rows an OuterJoin gives.
type JoinKind uint8

// The kinds. The last two give rows of Left once at most, and with their own columns only.
const (
	Outer JoinKind = iota // all pairs, and the rows without a partner
	Semi                  // the rows that have a partner
	Anti                  // the rows that have none
)

// OuterJoin is LEFT JOIN, FULL JOIN, or a semi or anti join. The smaller side becomes the hash table, whichever it is.
type OuterJoin struct {
	Kind        JoinKind // Semi and Anti need conditions that are all equalities of the two sides
	Left, Right Node
	On          []*eval.Expr
	Full        bool
	Column      func(int) *eval.Expr // gives a column by its number: an empty side's NULLs need types

	streams Node // the input that is known to; or nil
}

// Shape implements Node.
func (j *OuterJoin) Shape() Shape {
	name := [...]string{Outer: "Left join", Semi: "Semi join", Anti: "Anti join"}[j.Kind]
	if j.Full {
		name = "Full join"
	}
	return Shape{Name: name, Inputs: []*Node{&j.Left, &j.Right}, Exprs: j.On}
}

// Over implements Joiner.
func (j *OuterJoin) Over(inputs []Node, streams int) Node {
	return &OuterJoin{j.Kind, inputs[0], inputs[1], j.On, j.Full, j.Column, inputs[streams]}
}

// Rows implements Node.
func (j *OuterJoin) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	j.Offer(x, need, nil, yield)
}

// Offer implements Joiner.
func (j *OuterJoin) Offer(x *eval.Run, need eval.Set, take func([]Input) bool, yield func(*eval.Batch) bool) {
	probe, build := newSide(x, j.Left, below(x, j, need)), newSide(x, j.Right, below(x, j, need))
	defer probe.close()
	defer build.close()
	probe.outer, build.outer = j.Kind != Semi, j.Full
	swapped := false
	switch raceSides(x, []*side{probe, build}, j.On, below(x, j, need), j.streams, take) {
	case nil:
		return
	case build:
		probe, build, swapped = build, probe, true
	}
	h := &hashJoin{Account: eval.Account{Run: x}, matching: match(j.On, probe.columns, build.columns), table: build.buffer, need: need}
	h.allProbed, h.allBuilt, h.kind = probe.outer, build.outer, j.Kind
	if j.Kind != Outer {
		h.allProbed, h.allBuilt = !swapped, swapped
	}
	h.join(probe.stream, func(b *eval.Batch) bool {
		for _, c := range need.List() {
			if c >= len(b.Cols) || b.Cols[c] == nil {
				b.Put(c, eval.Nulls(j.Column(c).Type, b.N))
			}
		}
		return yield(b)
	})
}
