package operators

import (
	"math/rand/v2"
	"slices"

	"github.com/nodedb/nodedb/vnodes/budget"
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
	for b := range x.Rows(s.Input, below(s, need)) {
		if worst != nil {
			own := x.evalAll(keys, b)
			b = b.pick(slices.DeleteFunc(upTo(b.N), func(i int32) bool { return compareRows(s.Order, own, int(i), worst, 0) >= 0 }))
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
	if runs != nil {
		spill()
		s.merge(x, runs, yield)
		return
	}
	for rows := range slices.Chunk(best(), BatchRows) {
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
