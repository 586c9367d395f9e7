package operators

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxCutoffText is the longest text that is kept as a cutoff, which no account pays for.
var maxCutoffText = sizes.Vary("operators.maxCutoffText", 1024, 4)

// Cutoff is what the pages of one scan below ORDER BY … LIMIT tell each other: a value of the first sort key that enough
// rows have reached. Later pages skip the rows beyond it before they unpack any column. Safe for concurrent use.
type Cutoff struct{ value atomic.Pointer[eval.Vector] }

// Apply returns the operators of a page, with the cutoff if they pick the best rows of a Block by a column.
// REQUIRES: the query fails, or gets the page's rows.
func (c *Cutoff) Apply(n Node) Node {
	s, ok := n.(*Sort)
	if !ok || s.Top == nil || len(s.Top.Per) > 0 {
		return n
	}
	first := s.Order[0]
	k, ok := s.Input.(*Block)
	if !ok || first.By.Op != eval.OpColumn || eval.ClassOf(first.By.Type) != eval.Ints && !first.By.Type.Equal(types.VarcharType) {
		return n
	}
	sort, block := *s, *k
	sort.Input, sort.cutoff = &block, c
	if v := c.value.Load(); v != nil && (!first.NullsFirst || !k.Columns[first.By.Index].HasNulls()) && fault.TopPushdown.Take() {
		op := "<="
		if first.Desc {
			op = ">="
		}
		reached := eval.Compare(op, first.By, &eval.Expr{Op: eval.OpValue, Type: first.By.Type, Value: v})
		block.Where = slices.Concat([]*eval.Expr{reached}, k.Where)
	}
	return &sort
}

// offer takes the key of the last of enough rows.
func (c *Cutoff) offer(o *eval.Order, v *eval.Vector) {
	if v.Null[0] || v.Class == eval.Strings && len(v.S[0]) > maxCutoffText {
		return
	}
	own := eval.NewVector(v.Type, 1)
	if own.Set(0, v, 0); v.Class == eval.Strings {
		own.S[0] = strings.Clone(own.S[0])
	}
	for {
		old := c.value.Load()
		if old != nil && o.Compare(own, 0, old, 0) >= 0 || c.value.CompareAndSwap(old, own) {
			return
		}
	}
}
