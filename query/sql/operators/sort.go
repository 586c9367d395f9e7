package operators

import (
	"math/rand/v2"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Order is one key of a sort.
type Order struct {
	By               *Expr
	Desc, NullsFirst bool
}

func keysOf(order []Order) (list []*Expr) {
	for _, o := range order {
		list = append(list, o.By)
	}
	return list
}

func (o *Order) compare(a *Vector, i int, b *Vector, j int) int {
	switch {
	case a.Null[i] && b.Null[j]:
		return 0
	case a.Null[i] || b.Null[j]:
		return 1 - 2*int(truth(a.Null[i] == o.NullsFirst))
	case o.Desc:
		return compare(b, j, a, i)
	}
	return compare(a, i, b, j)
}

func compareRows(order []Order, a []*Vector, i int, b []*Vector, j int) int {
	for k := range order {
		if c := order[k].compare(a[k], i, b[k], j); c != 0 {
			return c
		}
	}
	return 0
}

// rowsBefore returns the rows that sort before the only row of limit.
func rowsBefore(order []Order, keys, limit []*Vector) (rows []int32) {
	open := upTo(len(keys[0].Null)) // equal so far
	for k := 0; k < len(order) && len(open) > 0; k++ {
		v, with, n := keys[k], limit[k], 0
		if v.Class == Ints && !with.Null[0] && !v.hasNulls() {
			flip := -truth(order[k].Desc) // ^n turns the order around
			values, bound := v.I, with.I[0]^flip
			for _, r := range open {
				if values[r]^flip < bound {
					rows = append(rows, r)
				}
				open[n] = r
				n += int(truth(values[r]^flip == bound))
			}
		} else {
			for _, r := range open {
				c := order[k].compare(v, int(r), with, 0)
				if c < 0 {
					rows = append(rows, r)
				}
				open[n] = r
				n += int(truth(c == 0))
			}
		}
		open = open[:n]
	}
	slices.Sort(rows)
	return rows
}

// sorted gives n rows in the order of their keys; equal ones stay as they came.
func (x *Run) sorted(order []Order, keys []*Vector, n int) []int32 {
	rows, steps := upTo(n), 0
	slices.SortFunc(rows, func(i, j int32) int {
		if steps++; steps%(2*shortRows) == 0 {
			x.alive()
		}
		if c := compareRows(order, keys, int(i), keys, int(j)); c != 0 {
			return c
		}
		return int(i - j)
	})
	return rows
}

// Sort orders rows: in memory, or as sorted runs on disk that are merged.
type Sort struct {
	Input Node
	Order []Order
	Top   *Limit // the limit right above it, or nil: rows beyond it needn't be kept

	cutoff *Cutoff // that is told of the last row; or nil
}

// runRows is how many rows of each run are in memory while runs are merged.
const runRows = 256

// Shape implements Node.
func (s *Sort) Shape() Shape {
	return Shape{Name: "Sort", Inputs: []*Node{&s.Input}, Exprs: keysOf(s.Order)}
}

// Rows implements Node.
func (s *Sort) Rows(x *Run, need Set, yield func(*Batch) bool) {
	top, keys := unlimited, keysOf(s.Order)
	if s.Top != nil && len(s.Top.Per) == 0 {
		_, top = s.Top.bounds(x)
	}
	held, a := &Batch{}, account{x: x}
	defer a.free()
	var runs []*buffer
	var worst []*Vector // the keys of the last of top rows
	best := func() []int32 { return x.sorted(s.Order, x.evalAll(keys, held), held.N)[:min(top, held.N)] }
	spill := func() {
		run := x.newBuffer()
		for rows := range slices.Chunk(best(), runRows) {
			run.write(held.pick(rows))
		}
		runs, held = append(runs, run), &Batch{}
		a.free()
	}
	take := func(b *Batch) {
		if worst != nil {
			rows := rowsBefore(s.Order, x.evalAll(keys, b), worst)
			if len(rows) == 0 {
				return
			}
			b = b.pick(rows)
		}
		if held.keep(b, &a); held.N > 2*top {
			kept := held.pick(best())
			held, worst = &Batch{}, x.evalAll(keys, kept.Slice(top-1, top))
			a.free()
			held.keep(kept, &a)
		}
		if a.tight() {
			spill()
		}
	}
	seen := 0
	for b := range x.Rows(s.Input, below(s, need)) {
		// The first rows are taken in small pieces, each of which rules out most of the next.
		for at := 0; at < b.N; {
			n := min(b.N-at, max(2*top+1, 3*seen))
			take(b.Slice(at, at+n))
			at, seen = at+n, seen+n
		}
	}
	if runs != nil {
		spill()
		s.merge(x, runs, yield)
		return
	}
	all := best()
	if s.cutoff != nil && top > 0 && len(all) == top {
		s.cutoff.offer(&s.Order[0], x.eval(keys[0], held).pick(all[top-1:]))
	}
	for rows := range slices.Chunk(all, BatchRows) {
		if !yield(held.only(need).pick(rows)) {
			return
		}
	}
}

// head is where a run is being read.
type head struct {
	run, at int
	bytes   int // the most that a batch of the run has taken
	batch   *Batch
	keys    []*Vector
}

func (s *Sort) merge(x *Run, runs []*buffer, yield func(*Batch) bool) {
	var heads []*head       // the least last
	var memory budget.Meter // of their batches
	memory.OpenBeside(&x.held)
	defer memory.Reset()
	enter := func(h *head) {
		if run := runs[h.run]; h.at == h.batch.N {
			if len(run.extents) == 0 {
				return
			}
			if more := run.extents[0].bytes - h.bytes; more > 0 {
				h.bytes += more
				Check(memory.Charge(more))
			}
			h.batch, h.at, run.extents = run.read(run.extents[0]), 0, run.extents[1:]
			h.keys = x.evalAll(keysOf(s.Order), h.batch)
		}
		i, _ := slices.BinarySearchFunc(heads, h, func(a, b *head) int {
			if c := compareRows(s.Order, b.keys, b.at, a.keys, a.at); c != 0 {
				return c
			}
			return b.run - a.run
		})
		heads = slices.Insert(heads, i, h)
	}
	for i := range runs {
		enter(&head{run: i, batch: &Batch{}})
	}
	for len(heads) > 0 {
		out := heads[0].batch.each(0, func(v *Vector) *Vector { return NewVector(v.Type, runRows) })
		for ; out.N < runRows && len(heads) > 0; out.N++ {
			h := heads[len(heads)-1]
			heads = heads[:len(heads)-1]
			for _, c := range runs[0].columns {
				out.Cols[c].set(out.N, h.batch.Cols[c], h.at)
			}
			h.at++
			enter(h)
		}
		if !yield(out.Slice(0, out.N)) {
			return
		}
	}
}

// sortNumbers puts into list[from:to] what slices.Sort would, in short steps: it is quicksort of the parts that reach there. REQUIRES: none is NaN.
func sortNumbers[T int64 | float64](x *Run, list []T, from, to int) {
	for from < len(list) && to > 0 {
		if len(list) <= shortRows {
			x.alive()
			slices.Sort(list)
			return
		}
		pivot, below, above := list[rand.IntN(len(list))], 0, len(list)
		for i, steps := 0, 0; i < above; steps++ {
			if steps%shortValues == 0 {
				x.alive()
			}
			switch v := list[i]; {
			case v < pivot:
				list[i], list[below] = list[below], v
				i, below = i+1, below+1
			case v > pivot:
				above--
				list[i], list[above] = list[above], v
			default:
				i++
			}
		}
		sortNumbers(x, list[:below], from, to)
		list, from, to = list[above:], from-above, to-above
	}
}
