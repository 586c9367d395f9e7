package operators

import (
	"iter"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// The inputs of a join are read until only the largest goes on. Each that ends narrows the others to the rows that can
// have a partner in it.

// Seeker is an operator that can find rows by key, and heeds Run.Sieves.
type Seeker interface {
	// Seek gives an operator with at least those of its rows in which each column has one of its values; nil: that is
	// no cheaper than all rows.
	Seek(x *eval.Run, columns []*eval.Expr, values []*eval.Vector) Node
	// Expected estimates, from what it has read so far, how many rows it gives in all. 0: it cannot tell.
	Expected(x *eval.Run) float64
	// Seeks reports whether it finds its rows by key or index already.
	Seeks(x *eval.Run) bool
}

// MaxSeeks is the most rows of one input of a join whose partners are looked up by key.
var MaxSeeks = sizes.Vary("operators.MaxSeeks", 512, 2)

// MaxBatchSeeks takes the place of MaxSeeks where a Seeker knows that its table is many times as large.
const MaxBatchSeeks = 1 << 17

// side is an input of a join that is being read.
type side struct {
	*buffer
	node    Node
	columns eval.Set
	outer   bool // its rows are given without a partner too
	need    eval.Set
	pull    func() (*eval.Batch, bool) // nil until next is called
	stop    func()
	ended   bool
	seeks   bool         // see Seeker
	seen    int          // rows, with those that sieves have removed here
	sieves  []eval.Sieve // that its rows have to pass
	tried   *hashJoin    // built to choose the order, and kept while there is room
}

func newSide(x *eval.Run, n Node, need eval.Set) *side {
	s := &side{buffer: newBuffer(x), node: n, columns: layoutOf(x).outputs(n)}
	if t, ok := n.(*table); ok {
		s.shared, s.memory, s.n, s.ended = t, *t.rows, t.rows.N, true
		return s
	}
	s.seeks, s.need = seeks(x, n), need
	return s
}

// next returns the side's next batch. A side that a seek replaces before this call never needs a coroutine.
func (s *side) next() (*eval.Batch, bool) {
	if s.pull == nil {
		rows := RowsOf(s.Run, s.node, s.need)
		s.pull, s.stop = iter.Pull(func(yield func(*eval.Batch) bool) { eval.GrowStack(); rows(yield) })
	}
	return s.pull()
}

// seeks reports whether a tree begins with rows that take no scan.
func seeks(x *eval.Run, n Node) bool {
	switch n := n.(type) {
	case interface{ Seeks(*eval.Run) bool }:
		return n.Seeks(x)
	case *Given, *One:
		return true
	case *Shared: // following the queries of WITH, which have many readers, could take exponential time
		return n.Name == "" && seeks(x, n.Input)
	}
	return slices.ContainsFunc(n.Shape().Inputs, func(in *Node) bool { return seeks(x, *in) })
}

func (s *side) close() {
	if s.stop != nil {
		s.stop()
	}
	handDown(s.Run, s.node, nil)
	s.drop()
	s.forget()
}

func (s *side) forget() {
	if s.tried != nil {
		s.tried.Free()
		s.tried = nil
	}
}

func (s *side) advance() {
	b, ok := s.next()
	if s.ended = !ok; ok {
		s.seen += b.N
		s.addSifted(b)
	}
}

func (s *side) addSifted(b *eval.Batch) {
	if b = b.Sifted(s.sieves); b.N > 0 {
		s.add(b)
	}
}

// source returns the operator that the side's rows come from.
func (s *side) source() Node {
	n := s.node
	for passedOn(n) != nil {
		n = passedOn(n)
	}
	return n
}

// headStart returns how many rows of a side that takes no scan are read before any other side begins.
func (s *side) headStart() int {
	switch s.source().(type) {
	case *Group, *Limit, *Expand: // No other side could make these cheaper.
		if !s.onDisk {
			return MaxBatchSeeks
		}
	}
	return MaxSeeks
}

// expected estimates how many rows it has in the end.
func (s *side) expected() int {
	seeker, ok := s.source().(Seeker)
	if !ok || s.ended || s.seen == 0 {
		return s.n
	}
	return max(s.n, int(min(seeker.Expected(s.Run)*float64(s.n)/float64(s.seen), unlimited/2)))
}

// stream gives what was read, then the rest.
func (s *side) stream(yield func(*eval.Batch) bool) {
	for b := range s.rows {
		if !yield(b) {
			return
		}
	}
	if s.drop(); s.pull == nil && s.seeks { // nothing was read yet, so nothing has to be suspended
		s.pull = func() (*eval.Batch, bool) { return nil, false }
		RowsOf(s.Run, s.node, s.need)(yield)
		return
	}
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
		inputs[i].Bytes, inputs[i].Expected, inputs[i].Stream = s.size, s.expected(), s.stream
		if inputs[i].Rows = s.n; s.ended && (s.onDisk || s.n == 0) {
			return false
		} else if s.ended {
			rows := s.memory
			inputs[i].All = &rows
		}
	}
	return take(inputs)
}

// raceSides reads all sides but the largest, or that of streams, to their ends, and gives that; nil: the join was taken, or
// has no rows. The side that is expected to be the smallest is read first, so that it narrows the larger ones.
func raceSides(x *eval.Run, sides []*side, on []*eval.Expr, need eval.Set, streams Node, take func([]Input) bool) *side {
	open := slices.DeleteFunc(slices.Clone(sides), func(s *side) bool { return s.ended })
	size := func(s *side) int {
		if s.seeks && s.n <= s.headStart() && s.node != streams { // if it ends, the others may not have to begin a scan
			return -1
		}
		return s.expected() + unlimited*int(eval.Truth(s.node == streams))
	}
	for !offer(sides, take) {
		if len(open) == 1 {
			// A scan that was put off for a seek has to begin before its join can move.
			if last := open[0]; take != nil && streams == nil && last.seen == 0 && !last.seeks {
				if last.advance(); !last.ended && offer(sides, take) {
					return nil
				}
			}
			return open[0]
		}
		least := slices.MinFunc(open, func(a, b *side) int { return size(a) - size(b) })
		if least.advance(); !least.ended {
			continue
		}
		open = slices.DeleteFunc(open, func(s *side) bool { return s == least })
		narrowSides(x, sides, least, on, need)
		for _, empty := range sides {
			if empty.ended && empty.n == 0 && !slices.ContainsFunc(sides, func(s *side) bool { return s.outer && s != empty }) {
				return nil
			}
		}
	}
	return nil
}

// narrowSides gives the other sides the keys of one that has ended. An ended side that they halve narrows the others in turn.
func narrowSides(x *eval.Run, sides []*side, from *side, on []*eval.Expr, need eval.Set) {
	for _, s := range sides {
		if s == from || s.outer || s.shared != nil || s.ended && (from.onDisk || from.n > 4*s.n) {
			continue
		}
		x.Checkpoint()
		m, before := match(on, from.columns, s.columns), s.n
		if m.strict == 0 {
			continue
		}
		if n := s.sought(m, from); n != nil {
			s.close()
			if x.Analyze {
				stateOf(x).stats[n] = &stat{}
				stateOf(x).stats[s.node] = stateOf(x).stats[n]
			}
			sieves := s.sieves
			*s = *newSide(x, n, need)
			s.sieves = sieves
		}
		if s.sift(sievesOf(x, m, from.buffer)); s.ended && s.n < before && s.n <= before/2 {
			narrowSides(x, sides, s, on, need)
		}
	}
}

// sought returns an operator that reads by key the partners of another side's rows, or nil.
func (s *side) sought(m matching, from *side) Node {
	if s.ended || from.onDisk || from.n > MaxBatchSeeks {
		return nil
	}
	computed := func(e *eval.Expr) bool { return e.Relabelled().Op != eval.OpColumn }
	if from.n > MaxSeeks && slices.ContainsFunc(m.probe[:m.strict], computed) { // They would be computed all at once.
		return nil
	}
	return seek(s.Run, s.node, m.build[:m.strict], s.Run.EvalAll(m.probe[:m.strict], &from.memory))
}

// seek is Seeker.Seek for a Seeker, or for one below projections and filters.
func seek(x *eval.Run, n Node, columns []*eval.Expr, values []*eval.Vector) Node {
	switch n := n.(type) {
	case Seeker:
		return n.Seek(x, columns, values)
	case *Filter:
		if input := seek(x, n.Input, columns, values); input != nil && !eval.AnyEffects(n.Where...) {
			return &Filter{Input: input, Where: n.Where}
		}
	case *Project:
		columns = slices.Clone(columns)
		for i, e := range columns {
			if at := slices.Index(n.As, e.Relabelled().Index); at >= 0 && e.Relabelled().Op == eval.OpColumn {
				columns[i] = n.Exprs[at]
			}
		}
		if input := seek(x, n.Input, columns, values); input != nil && !eval.AnyEffects(n.Exprs...) {
			return &Project{Input: input, Exprs: n.Exprs, As: n.As, Hides: n.Hides}
		}
	}
	return nil
}

// sift applies more sieves, to the rows that were read and to those that will be. They replace those of the same keys.
func (s *side) sift(sieves []eval.Sieve) {
	if len(sieves) == 0 {
		return
	}
	s.sieves = append(slices.DeleteFunc(slices.Clone(s.sieves), func(old eval.Sieve) bool {
		return slices.ContainsFunc(sieves, func(fresh eval.Sieve) bool { return fresh.SameKeys(&old) })
	}), sieves...)
	if !s.ended {
		handDown(s.Run, s.node, s.sieves)
	}
	all := s.memory
	if sample := min(all.N, eval.BatchRows); sample == 0 || all.Slice(0, sample).Sifted(sieves).N == sample {
		return
	}
	s.drop()
	s.n, s.size = 0, 0
	s.Run.DeliverInSteps(&all, func(b *eval.Batch) bool { s.addSifted(b); return true })
}
