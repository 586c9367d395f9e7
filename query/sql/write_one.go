package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// OneWrite is the fast path for a single-row write: an INSERT of one list of values, or an UPDATE or DELETE that names
// a primary key. It evaluates expressions without an operator tree.
type OneWrite struct {
	Input     Projection // of an INSERT
	Returning Projection
	Returned  eval.Set // the columns that RETURNING reads
	Width     int      // the number of the statement's columns

	row *OneRow // of an UPDATE or DELETE
}

// Projection computes columns in order. Each may read those before it.
type Projection []projected

type projected struct {
	value  *eval.Expr
	column int
}

// AddTo adds the columns to a batch.
func (p Projection) AddTo(x *eval.Run, b *eval.Batch) {
	for _, c := range p {
		b.Put(c.column, x.Eval(c.value, b))
	}
}

// projectionOf returns what the top of a tree computes for a single row, and the operator below that.
func projectionOf(n operators.Node) (p Projection, below operators.Node) {
	switch n := n.(type) {
	case *operators.Shared:
		return projectionOf(n.Input)
	case *operators.Project:
		p, below = projectionOf(n.Input)
		for i, e := range n.Exprs {
			p = append(p, projected{e, n.As[i]})
		}
		return p, below
	case *operators.Values:
		if len(n.List) == 1 {
			for i, e := range n.List[0] {
				p = append(p, projected{e, n.Columns[i].Index})
			}
			return p, &operators.One{}
		}
	}
	return nil, n
}

// oneWriteOf returns a writing statement as a OneWrite, or nil. REQUIRES: Root is placed.
func oneWriteOf(st *Statement) *OneWrite {
	w := st.Write
	if t := w.Table; !t.SQL || !t.Transactional() || t.Masked() || len(t.Statics) > 0 {
		return nil
	}
	if len(st.Scans) > 1 || st.Locks || st.Effects || w.InSteps || w.Repeated != nil || w.Mixed != nil ||
		w.Pinned != nil || w.Subqueries != nil {
		return nil
	}
	returning, top := projectionOf(st.Root)
	input, source := projectionOf(w.Input)
	one := &OneWrite{Input: input, Returning: returning, Width: len(st.columns)}
	for _, c := range returning {
		one.Returned = one.Returned.Or(eval.ColumnsOf(c.value))
	}
	_, isConstant := source.(*operators.One)
	switch {
	case top != w:
	case w.Kind == "INSERT" && w.Ordered && isConstant: // only VALUES is ordered
		return one
	case w.Scan != nil && source == w.Scan && input == nil && w.Change != nil && w.Change.Plan != nil:
		if one.row = w.namedRow(); one.row != nil {
			return one
		}
	}
	return nil
}

// namedRow returns the row that the scan reads, or nil unless its key and Where stand for all that the scan does.
func (w *Write) namedRow() *OneRow {
	s, named := w.Scan, &OneRow{}
	others := slices.DeleteFunc(slices.Clone(s.Where), func(e *eval.Expr) bool { return slices.Contains(w.Where, e) })
	if len(others) != len(w.Table.Key()) || s.Past != nil || len(s.Selectors) != len(w.Current) {
		return nil
	}
	for _, c := range w.Table.Key() {
		value := s.equalTo(c)
		if value == nil || !isEqualByBytes(c) {
			return nil
		}
		named.key = append(named.key, value)
	}
	return named
}

// isEqualByBytes is true for the usual types of keys, whose values are equal in SQL only if their stored bytes are.
func isEqualByBytes(c *schema.Column) bool {
	t := ColumnType(c)
	return (isWhole(t) || t.IsText() || t.Kind == types.UUID || t.Kind == types.Blob) &&
		!eval.IsRecoded(t) && !eval.IsJSON(t) && !isCharacter(c)
}

// NamedKey is OneRow.Key for an UPDATE or DELETE that has One.
func (w *Write) NamedKey(params [][]byte) [][]byte { return w.One.row.Key(params, w.Key.Plan) }
