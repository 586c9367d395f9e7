package operators

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxCutoffText is the longest text that is kept as a cutoff, which no account pays for.
const maxCutoffText = 1024

// Cutoff is what the pages of one scan below ORDER BY … LIMIT tell each other: a value of the first sort key that enough
// rows have reached. Later pages skip the rows beyond it before they unpack any column. Safe for concurrent use.
type Cutoff struct{ value atomic.Pointer[Vector] }

// Apply returns the operators of a page, with the cutoff if they pick the best rows of a Block by a column.
// REQUIRES: the query fails, or gets the page's rows.
func (c *Cutoff) Apply(n Node) Node {
	s, ok := n.(*Sort)
	if !ok || s.Top == nil || len(s.Top.Per) > 0 {
		return n
	}
	first := s.Order[0]
	k, ok := s.Input.(*Block)
	if !ok || first.By.Op != OpColumn || ClassOf(first.By.Type) != Ints && !first.By.Type.Equal(types.VarcharType) {
		return n
	}
	sort, block := *s, *k
	sort.Input, sort.cutoff = &block, c
	if v := c.value.Load(); v != nil && (!first.NullsFirst || !k.Columns[first.By.Index].HasNulls()) && fault.TopPushdown.Take() {
		op := "<="
		if first.Desc {
			op = ">="
		}
		reached := Compare(op, first.By, &Expr{Op: OpValue, Type: first.By.Type, Value: v})
		block.Where = slices.Concat([]*Expr{reached}, k.Where)
	}
	return &sort
}

// offer takes the key of the last of enough rows.
func (c *Cutoff) offer(o *Order, v *Vector) {
	if v.Null[0] || v.Class == Strings && len(v.S[0]) > maxCutoffText {
		return
	}
	own := NewVector(v.Type, 1)
	if own.Set(0, v, 0); v.Class == Strings {
		own.S[0] = strings.Clone(own.S[0])
	}
	for {
		old := c.value.Load()
		if old != nil && o.Compare(own, 0, old, 0) >= 0 || c.value.CompareAndSwap(old, own) {
			return
		}
	}
}
