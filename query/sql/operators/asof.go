package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// AsOfJoin gives each row of Left with the nearest row of Right that has the same keys. It sorts both sides and merges
// them, so either may be larger than memory.
type AsOfJoin struct {
	Left, Right Node
	// Equal and Nearest are comparisons of a value of Left with one of Right, in this order.
	Equal   []*eval.Expr
	Nearest *eval.Expr           // >=, >, <= or <
	Outer   bool                 // a row without a partner is given with NULLs
	Column  func(int) *eval.Expr // gives a column by its number
}

func (j *AsOfJoin) conditions() []*eval.Expr { return append(slices.Clip(j.Equal), j.Nearest) }

// Shape implements Node.
func (j *AsOfJoin) Shape() Shape {
	name := "ASOF join"
	if j.Outer {
		name = "ASOF left join"
	}
	return Shape{Name: name, Inputs: []*Node{&j.Left, &j.Right}, Exprs: j.conditions()}
}

// order sorts one side so that a row's partner is the last one that does not come after it.
func (j *AsOfJoin) order(side int) (order []eval.Order) {
	for _, e := range j.conditions() {
		order = append(order, eval.Order{By: e.Args[side], Desc: e.Op == "<" || e.Op == "<="})
	}
	return order
}

// Rows implements Node.
func (j *AsOfJoin) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	order, wanted := j.order(0), need.And(Outputs(j.Right)).List()
	right := collect(x, RowsOf(x, &Sort{Input: j.Right, Order: j.order(1)}, below(x, j, need)))
	defer right.drop()
	if right.n == 0 && !j.Outer {
		return
	}
	m := &merge{rows: right, order: j.order(1), takesEqual: j.Nearest.Op == ">=" || j.Nearest.Op == "<="}
	for b := range RowsOf(x, &Sort{Input: j.Left, Order: order}, below(x, j, need)) {
		keys, partners := x.EvalAll(eval.KeysOf(order), b), &eval.Batch{N: b.N}
		for _, c := range wanted {
			partners.Put(c, eval.Nulls(j.Column(c).Type, b.N))
		}
		var matched []int32
		for i := range b.N {
			if p, ok := m.partner(keys, i); ok {
				matched = append(matched, int32(i))
				for _, c := range wanted {
					partners.Cols[c].Set(i, p.batch.Cols[c], p.at)
				}
			}
		}
		for _, c := range wanted {
			partners.Cols[c].CheckTexts()
		}
		if partners.AddColumns(b); !j.Outer {
			partners = partners.Pick(matched)
		}
		if !yield(partners) {
			return
		}
	}
}

// merge walks the sorted right side of an AsOfJoin.
type merge struct {
	rows       *buffer
	order      []eval.Order
	takesEqual bool
	batches    int  // read so far
	last, next head // without a batch before the first row and after the last
}

// advance reads the next batch if the present one has ended, and reports whether there is a row.
func (m *merge) advance() bool {
	if m.next.batch != nil && m.next.at < m.next.batch.N {
		return true
	}
	f, from := m.rows, m.batches*eval.BatchRows
	switch {
	case m.batches < len(f.extents):
		m.next = head{batch: f.read(f.extents[m.batches])}
	case from < f.memory.N:
		f.Run.Checkpoint()
		m.next = head{batch: f.memory.Slice(from, min(from+eval.BatchRows, f.memory.N))}
	default:
		return false
	}
	m.next.keys = f.Run.EvalAll(eval.KeysOf(m.order), m.next.batch)
	m.batches++
	return true
}

// partner finds the row for row i of the left side. REQUIRES: the calls come in the order of their keys.
func (m *merge) partner(keys []*eval.Vector, i int) (*head, bool) {
	if eval.AnyNull(keys, i) {
		return nil, false
	}
	for ; m.advance(); m.next.at++ {
		if c := eval.CompareRows(m.order, m.next.keys, m.next.at, keys, i); c > 0 || c == 0 && !m.takesEqual {
			break
		}
		m.last = m.next
	}
	equal := m.order[:len(m.order)-1]
	return &m.last, m.last.batch != nil && eval.CompareRows(equal, m.last.keys, m.last.at, keys, i) == 0
}
