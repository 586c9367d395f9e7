package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Sort orders rows: in memory, or as sorted runs on disk that are merged.
type Sort struct {
	Input Node
	Order []eval.Order
	Top   *Limit // the limit right above it, or nil: rows beyond it needn't be kept

	cutoff *Cutoff // that is told of the last row; or nil
}

// runRows is how many rows of each run are in memory while runs are merged.
var runRows = sizes.Vary("operators.runRows", 256, 1)

// Shape implements Node.
func (s *Sort) Shape() Shape {
	return Shape{Name: "Sort", Inputs: []*Node{&s.Input}, Exprs: eval.KeysOf(s.Order)}
}

// Rows implements Node.
func (s *Sort) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	top, keys := unlimited, eval.KeysOf(s.Order)
	if s.Top != nil && len(s.Top.Per) == 0 && fault.SortTop.Take() {
		_, top = s.Top.bounds(x)
	}
	held, a := &eval.Batch{}, eval.Account{Run: x}
	defer a.Free()
	var runs []*buffer
	var worst []*eval.Vector // the keys of the last of top rows
	best := func() []int32 { return x.SortedRows(s.Order, x.EvalAll(keys, held), held.N)[:min(top, held.N)] }
	spill := func() {
		run := newBuffer(x)
		for rows := range slices.Chunk(best(), runRows) {
			run.write(held.Pick(rows))
		}
		runs, held = append(runs, run), &eval.Batch{}
		a.Free()
	}
	take := func(b *eval.Batch) {
		if worst != nil {
			rows := eval.RowsBefore(s.Order, x.EvalAll(keys, b), worst)
			if len(rows) == 0 {
				return
			}
			b = b.Pick(rows)
		}
		if held.Append(b, &a); held.N > 2*top {
			kept := held.Pick(best())
			held, worst = &eval.Batch{}, x.EvalAll(keys, kept.Slice(top-1, top))
			a.Free()
			held.Append(kept, &a)
		}
		if a.Tight() {
			spill()
		}
	}
	seen := 0
	for b := range RowsOf(x, s.Input, below(x, s, need)) {
		// The first rows are taken in small pieces, each of which rules out most of the next.
		for at := 0; at < b.N; {
			n := min(b.N-at, max(2*top+1, 3*seen))
			if n == b.N {
				take(b)
			} else {
				take(b.Slice(at, at+n))
			}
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
		s.cutoff.offer(&s.Order[0], x.Eval(keys[0], held).Pick(all[top-1:]))
	}
	for rows := range slices.Chunk(all, eval.BatchRows) {
		if !yield(held.Only(need).Pick(rows)) {
			return
		}
	}
}

// head is where a run is being read.
type head struct {
	run, at int
	bytes   int // the most that a batch of the run has taken
	batch   *eval.Batch
	keys    []*eval.Vector
}

func (s *Sort) merge(x *eval.Run, runs []*buffer, yield func(*eval.Batch) bool) {
	var heads []*head       // the least last
	var memory budget.Meter // of their batches
	x.OpenMeter(&memory)
	defer memory.Reset()
	enter := func(h *head) {
		if run := runs[h.run]; h.at == h.batch.N {
			if len(run.extents) == 0 {
				return
			}
			if more := run.extents[0].Bytes - h.bytes; more > 0 {
				h.bytes += more
				eval.Check(memory.Charge(more))
			}
			h.batch, h.at, run.extents = run.read(run.extents[0]), 0, run.extents[1:]
			h.keys = x.EvalAll(eval.KeysOf(s.Order), h.batch)
		}
		i, _ := slices.BinarySearchFunc(heads, h, func(a, b *head) int {
			if c := eval.CompareRows(s.Order, b.keys, b.at, a.keys, a.at); c != 0 {
				return c
			}
			return b.run - a.run
		})
		heads = slices.Insert(heads, i, h)
	}
	for i := range runs {
		enter(&head{run: i, batch: &eval.Batch{}})
	}
	for len(heads) > 0 {
		out := heads[0].batch.MapColumns(0, func(v *eval.Vector) *eval.Vector { return eval.NewVector(v.Type, runRows) })
		for ; out.N < runRows && len(heads) > 0; out.N++ {
			h := heads[len(heads)-1]
			heads = heads[:len(heads)-1]
			for _, c := range runs[0].columns {
				out.Cols[c].Set(out.N, h.batch.Cols[c], h.at)
			}
			h.at++
			enter(h)
		}
		if !yield(out.Slice(0, out.N)) {
			return
		}
	}
}
