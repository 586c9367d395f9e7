package operators

import (
	"iter"
	"math"
	"slices"
)

// Join is the inner join of any number of inputs.
//
// It needs no statistics. The inputs are read side by side until only the largest goes on: that one streams, and the others, whose true sizes are known by
// then, become hash tables. They are probed in the order that leaves the fewest rows of a sample of the stream.
type Join struct {
	Inputs []Node
	On     []*Expr

	streams Node // the input that is known to; or nil
}

// Joiner is a Join or an OuterJoin.
type Joiner interface {
	Node
	// Offer is Rows. But as the sizes of the inputs come out, they are shown to take; if that says true, the join ends, and has given no row.
	Offer(x *Run, need Set, take func([]Input) bool, yield func(*Batch) bool)
	// Over gives the same join of other inputs, of which one streams whatever its size.
	Over(inputs []Node, streams int) Node
}

// Input is what a join knows of one.
type Input struct {
	Rows int    // so far
	All  *Batch // nil: more may come
}

// So many rows of the stream decide the order of joins; fewer where the stream is one page of many.
const (
	sampleRows     = 1024
	pageSampleRows = 128
)

// Shape implements Node.
func (j *Join) Shape() Shape { return Shape{Name: "Join", Inputs: places(j.Inputs), Exprs: j.On} }

// Seeker is an operator that can find rows by key, and heeds Run.Sieves.
type Seeker interface {
	// Seek gives an operator with at least those of its rows in which each column has one of its values; nil: that is no cheaper than all rows.
	Seek(x *Run, columns []*Expr, values []*Vector) Node
}

// MaxSeeks is the most rows of one input of a join whose partners are looked up by key.
const MaxSeeks = 512

// side is an input of a join that is being read.
type side struct {
	*buffer
	node    Node
	columns Set
	outer   bool // its rows are given without a partner too
	next    func() (*Batch, bool)
	stop    func()
	ended   bool
	tried   *hashJoin // built to choose the order, and kept while there is room
}

func (x *Run) newSide(n Node, need Set) *side {
	s := &side{buffer: x.newBuffer(), node: n, columns: Outputs(n)}
	if t, ok := n.(*table); ok {
		s.shared, s.memory, s.n, s.ended, s.stop = t, *t.rows, t.rows.N, true, func() {}
		return s
	}
	s.next, s.stop = iter.Pull(x.Rows(n, need))
	return s
}

func (s *side) close() {
	s.stop()
	delete(s.x.sieves, s.node)
	s.drop()
	s.forget()
}

func (s *side) forget() {
	if s.tried != nil {
		s.tried.free()
		s.tried = nil
	}
}

func (s *side) advance() {
	if b, ok := s.next(); ok {
		s.add(b)
	} else {
		s.ended = true
	}
}

// stream gives what was read, then the rest.
func (s *side) stream(yield func(*Batch) bool) {
	for b := range s.rows {
		if !yield(b) {
			return
		}
	}
	s.drop()
	for b, ok := s.next(); ok && yield(b); {
		b, ok = s.next()
	}
}

// offer reports whether take wants a join. None is offered whose ended sides are on disk, or that has no rows.
func offer(sides []*side, take func([]Input) bool) bool {
	if take == nil {
		return false
	}
	inputs := make([]Input, len(sides))
	for i, s := range sides {
		if inputs[i].Rows = s.n; s.ended && (s.onDisk || s.n == 0) {
			return false
		} else if s.ended {
			rows := s.memory
			inputs[i].All = &rows
		}
	}
	return take(inputs)
}

// race reads all sides but the largest, or that of streams, to their ends, and gives that; nil: the join was taken.
func (x *Run) race(sides []*side, on []*Expr, need Set, streams Node, take func([]Input) bool) *side {
	open := slices.DeleteFunc(slices.Clone(sides), func(s *side) bool { return s.ended })
	size := func(s *side) int { return s.n + unlimited*int(truth(s.node == streams)) }
	for !offer(sides, take) {
		if len(open) == 1 {
			return open[0]
		}
		least := slices.MinFunc(open, func(a, b *side) int { return size(a) - size(b) })
		if least.advance(); !least.ended {
			continue
		}
		open = slices.DeleteFunc(open, func(s *side) bool { return s == least })
		for _, s := range open {
			seeker, ok := s.node.(Seeker)
			if !ok || s.outer || least.onDisk {
				continue
			}
			m := match(on, least.columns, s.columns)
			if x.addSieve(s, m, &least.memory); least.n > MaxSeeks {
				continue
			}
			if n := seeker.Seek(x, m.build[:m.strict], x.evalAll(m.probe[:m.strict], &least.memory)); n != nil {
				s.close()
				if x.Analyze {
					x.stats[n] = &stat{}
					x.stats[s.node] = x.stats[n]
				}
				*s = *x.newSide(n, need)
			}
		}
	}
	return nil
}

// Over implements Joiner.
func (j *Join) Over(inputs []Node, streams int) Node { return &Join{inputs, j.On, inputs[streams]} }

// Rows implements Node.
func (j *Join) Rows(x *Run, need Set, yield func(*Batch) bool) { j.Offer(x, need, nil, yield) }

// Offer implements Joiner.
func (j *Join) Offer(x *Run, need Set, take func([]Input) bool, yield func(*Batch) bool) {
	var sides []*side
	for _, in := range j.Inputs {
		s := x.newSide(in, below(j, need))
		defer s.close()
		sides = append(sides, s)
	}
	largest := x.race(sides, j.On, below(j, need), j.streams, take)
	sides = slices.DeleteFunc(sides, func(s *side) bool { return s == largest })
	if largest == nil || slices.ContainsFunc(sides, func(s *side) bool { return s.n == 0 }) {
		return
	}
	for j.streams == nil && len(sides) > 1 && largest.n < sampleRows && !largest.ended {
		largest.advance()
	}
	rows, have, on, sample := Rows(largest.stream), largest.columns, j.On, sampleOf(largest.rows)
	if j.streams != nil { // its first batch is the sample, and isn't copied
		first, ok := largest.next()
		if !ok {
			return
		}
		sample, rows = first.Slice(0, min(first.N, pageSampleRows)), func(yield func(*Batch) bool) {
			if yield(first) {
				largest.stream(yield)
			}
		}
	}
	for len(sides) > 0 {
		i, h := x.nextJoin(sides, on, have, sample)
		have = have.Or(sides[i].columns)
		sides = slices.Delete(sides, i, i+1)
		on = slices.DeleteFunc(slices.Clone(on), func(e *Expr) bool { return e.columns.In(have) })
		h.need = need.Or(ColumnsOf(on...))
		if h.hashTable != nil && len(sides) > 1 {
			sample = sampleOf(func(yield func(*Batch) bool) { h.pairs(sample, yield) })
		} else {
			sample = &Batch{}
		}
		from := rows
		rows = func(yield func(*Batch) bool) { h.join(from, yield) }
	}
	rows(yield)
}

func sampleOf(rows Rows) *Batch {
	for b := range rows {
		return b.Slice(0, min(b.N, sampleRows))
	}
	return &Batch{}
}

// nextJoin chooses the side that multiplies the stream least.
func (x *Run) nextJoin(sides []*side, on []*Expr, have Set, sample *Batch) (chosen int, best *hashJoin) {
	least := math.Inf(1)
	for i, s := range sides {
		m := match(on, have, s.columns)
		if s.tried == nil || !slices.Equal(s.tried.build, m.build) {
			s.forget()
			s.tried = &hashJoin{account: account{x: x}, table: s.buffer}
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
			if other.tried != best && x.inUse() > x.Pool.Query/8 {
				other.forget()
			}
		}
	}
	return chosen, best
}

// OuterJoin is LEFT JOIN, or FULL JOIN. The smaller side becomes the hash table, whichever it is.
type OuterJoin struct {
	Left, Right Node
	On          []*Expr
	Full        bool
	Column      func(int) *Expr // gives a column by its number: an empty side's NULLs need types

	streams Node // the input that is known to; or nil
}

// Shape implements Node.
func (j *OuterJoin) Shape() Shape {
	name := "Left join"
	if j.Full {
		name = "Full join"
	}
	return Shape{Name: name, Inputs: []*Node{&j.Left, &j.Right}, Exprs: j.On}
}

// Over implements Joiner.
func (j *OuterJoin) Over(inputs []Node, streams int) Node {
	return &OuterJoin{inputs[0], inputs[1], j.On, j.Full, j.Column, inputs[streams]}
}

// Rows implements Node.
func (j *OuterJoin) Rows(x *Run, need Set, yield func(*Batch) bool) { j.Offer(x, need, nil, yield) }

// Offer implements Joiner.
func (j *OuterJoin) Offer(x *Run, need Set, take func([]Input) bool, yield func(*Batch) bool) {
	probe, build := x.newSide(j.Left, below(j, need)), x.newSide(j.Right, below(j, need))
	defer probe.close()
	defer build.close()
	probe.outer, build.outer = true, j.Full
	switch x.race([]*side{probe, build}, j.On, below(j, need), j.streams, take) {
	case nil:
		return
	case build:
		probe, build = build, probe
	}
	h := &hashJoin{account: account{x: x}, matching: match(j.On, probe.columns, build.columns), table: build.buffer, need: need}
	h.allProbed, h.allBuilt = probe.outer, build.outer
	h.join(probe.stream, func(b *Batch) bool {
		for _, c := range need.List() {
			if c >= len(b.Cols) || b.Cols[c] == nil {
				b.Put(c, Nulls(j.Column(c).Type, b.N))
			}
		}
		return yield(b)
	})
}
