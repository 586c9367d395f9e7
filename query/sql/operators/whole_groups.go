package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// WholeGroups is a Group of one page, without the groups that HAVING would remove. Rows with equal values of the keys in
// Runs have to be adjacent in the table. Then only the first and the last run can go on in other pages, and the groups
// of all others are whole.
type WholeGroups struct {
	Group  Group
	Runs   []int        // places in Group.Keys
	Having []*eval.Expr // over the groups
}

// Shape implements Node.
func (w *WholeGroups) Shape() Shape { return w.Group.Shape() }

// Rows implements Node.
func (w *WholeGroups) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	var ofRows, ofGroups, by []*eval.Expr
	for n, i := range w.Runs {
		key := w.Group.Keys[i]
		ofRows, ofGroups = append(ofRows, key), append(ofGroups, eval.Column(w.Group.As[i], "", key.Type))
		by = append(by, eval.Column(n, "", key.Type))
	}
	g, input := w.Group, &ends{Node: w.Group.Input}
	g.Input, g.Partial = input, false
	a := eval.Account{Run: x}
	defer a.Free()
	var cut *hashTable
	RowsOf(x, &g, g.Shape().Makes)(func(b *eval.Batch) bool {
		if cut == nil {
			keys := eval.Splice([]*eval.Batch{
				{N: 1, Cols: x.EvalAll(ofRows, input.first)}, {N: 1, Cols: x.EvalAll(ofRows, input.last)},
			})
			cut = hashRows(x, keys, matching{build: by}, &a)
		}
		whole, kept := make([]int32, 0, b.N), []int32(nil)
		for i, r := range cut.find(x.EvalAll(ofGroups, b), b.N) {
			if r == 0 {
				whole = append(whole, int32(i))
			} else {
				kept = append(kept, int32(i))
			}
		}
		for _, i := range x.Passing(w.Having, b.Only(eval.ColumnsOf(w.Having...)).PickAscending(whole)) {
			kept = append(kept, whole[i])
		}
		slices.Sort(kept)
		return yield(b.Only(need).PickAscending(kept))
	})
}

// ends notes the first and the last row of an operator.
type ends struct {
	Node
	first, last *eval.Batch
}

// Rows implements Node.
func (e *ends) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	RowsOf(x, e.Node, need)(func(b *eval.Batch) bool {
		if e.last = b.Slice(b.N-1, b.N); e.first == nil {
			e.first = b.Slice(0, 1)
		}
		return yield(b)
	})
}
