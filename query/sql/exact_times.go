package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// exactTime returns a value for a column of the written table that fails if the column cannot keep its digits: see
// plan.NeedsExactTimes. A time that comes from the node's clock is rounded, because no client has chosen its digits.
func (b *binder) exactTime(e *eval.Expr, c *schema.Column) *eval.Expr {
	if b.written == nil || !plan.NeedsExactTimes(b.written, c) {
		return e
	}
	switch fine := FineType(ColumnType(c)); {
	case b.isLiteral(e) && plan.HasFinerTime([]byte(e.Value.S[0])):
		eval.Fail(plan.FinerTimeError(c.Name))
	case e.Op == eval.OpParam && (b.loose[e] || !eval.IsRecoded(e.Type) && !e.Type.IsText()):
		b.exactFor = append(b.exactFor, exactParameter{e.Index, c.Name})
	case b.loose[e], fine == nil, readsClock(e), b.timed && e.Op == eval.OpColumn:
	case eval.IsRecoded(e.Type) || e.Type.IsText():
		if e.Op == eval.OpParam {
			b.exactFor = append(b.exactFor, exactParameter{e.Index, c.Name})
		}
		return eval.Custom("exact", fine, b.convert(e, fine), func(_ *eval.Run, value []byte) []byte {
			if HasMicroseconds(fine, value) {
				eval.Fail(plan.FinerTimeError(c.Name))
			}
			return value
		})
	}
	return e
}

// exactParameter is a bind parameter with its plan.ColumnSpec.ExactFor.
type exactParameter struct {
	index  int
	column string
}

func readsClock(e *eval.Expr) bool {
	return e.Op == eval.OpNow || e.Op == eval.OpBegan || e.Op == eval.OpClock || slices.ContainsFunc(e.Args, readsClock)
}

// FineType returns the type in microseconds for a timestamp in milliseconds or a list of those, or else nil.
func FineType(t *types.Type) *types.Type {
	if t.Kind == types.Timestamp {
		return fineTypeOf(t)
	}
	if t.Kind == types.List && FineType(t.Elems[0]) != nil {
		return t.WithElement(FineType(t.Elems[0]))
	}
	return nil
}

// HasMicroseconds reports whether a value of a FineType has digits below a millisecond.
func HasMicroseconds(t *types.Type, value []byte) bool {
	if t.Kind != types.List || value == nil {
		us := types.Int64(value)
		return us%1000 != 0 && !types.IsInfinite(us)
	}
	for it := t.Elements(value); it.Next(); {
		if HasMicroseconds(t.Elems[0], it.Value()) {
			return true
		}
	}
	return false
}

// roundsBounds reports whether a time is rounded as in a write before an expression is compared with it. It then finds
// the row that was written with it.
func (b *binder) roundsBounds(e *eval.Expr) bool {
	if e.Type.Kind != types.Timestamp || e.Fixed() {
		return false
	}
	for _, s := range b.Scans {
		i := slices.IndexFunc(s.Selectors, func(c Selector) bool { return c.Equal(e) })
		if i >= 0 {
			c, ok := s.Table.Column(s.Selectors[i].Name)
			return !ok || !plan.DeclaresPrecision(c)
		}
	}
	return true
}
