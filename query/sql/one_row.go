package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// OneRow is a query for some columns of the row with a primary key. The rows of CQL's query are its result.
type OneRow struct {
	Scan      *Scan
	Selectors []string // for each column of the result
	Where     Restriction

	key []*eval.Expr // a parameter or a constant for each column
}

// oneRow returns the statement as a OneRow, or nil. REQUIRES: Root is placed.
func (b *binder) oneRow() *OneRow {
	if len(b.Scans) != 1 || b.Explain || b.Writes() || b.Copy != nil || b.Locks || b.Effects || b.Draws || len(b.Columns) == 0 {
		return nil
	}
	s, columns := b.Scans[0], slices.Clone(b.Columns)
	t := s.Table
	if t.Virtual || t.View != nil || t.Series != nil || t.Masked() || len(t.Statics) > 0 || s.Past != nil || s.Group != nil ||
		len(s.Where) != len(t.Key()) || !onlySelects(b.Root, columns) {
		return nil
	}
	one := &OneRow{Scan: s, Where: Restriction{Where: build.Equal(build.Names(t.Key())...)}}
	for _, c := range t.Key() {
		if one.key = append(one.key, s.equalTo(c)); one.key[len(one.key)-1] == nil {
			return nil
		}
	}
	for _, e := range columns {
		i := slices.IndexFunc(s.Selectors, func(c Selector) bool {
			return c.Expr == e.Relabelled() && !c.Computed && c.Type.Kind == e.Type.Kind && len(c.Type.Elems) == 0
		})
		if i < 0 {
			return nil
		}
		one.Selectors = append(one.Selectors, s.Selectors[i].ID)
	}
	return one
}

// onlySelects reports whether a tree gives the one row of its scan, and rewrites some of its columns as the scan's.
func onlySelects(n operators.Node, columns []*eval.Expr) bool {
	switch n := n.(type) {
	case *Scan:
		return true
	case *operators.Project:
		for i := range columns {
			columns[i] = substitute(columns[i], n.As, n.Exprs)
		}
	case *operators.Limit:
		if n.Count == nil || n.Offset != nil {
			return false
		}
		if count := n.Count.Relabelled(); count.Op != eval.OpValue || count.Value.I[0] < 1 {
			return false
		}
	case *operators.Sort, *InOrder:
	default:
		return false
	}
	return onlySelects(*n.Shape().Inputs[0], columns)
}

// equalTo returns the parameter or constant that a condition compares a column with, if that needs no conversion but
// between integers.
func (s *Scan) equalTo(c *schema.Column) *eval.Expr {
	for _, e := range s.Where {
		if e.Op != "=" || !s.isColumn(e.Args[0], c) {
			continue
		}
		v, of := e.Args[1].Relabelled(), ColumnType(c)
		if (v.Op == eval.OpParam || v.Op == eval.OpValue) && (v.Type.Equal(of) || isWhole(v.Type) && isWhole(of)) {
			return v
		}
	}
	return nil
}

// Key returns the values of the primary key. It returns nil if no row can have them, which is left to the operators.
func (o *OneRow) Key(params [][]byte, read *plan.Plan) [][]byte {
	key := make([][]byte, len(o.key))
	for i, e := range o.key {
		if e.Op == eval.OpParam {
			key[i] = params[e.Index]
		} else {
			key[i] = e.Value.Value(0)
		}
		if len(key[i]) == 0 || len(key[i]) >= row.MaxKeyBytes/16 {
			return nil
		}
		if of := read.Markers[i].Type; of.Kind != e.Type.Kind {
			n := types.Integer(key[i])
			if key[i] = types.AppendInt64(nil, n)[8-integerBytes[of.Kind]:]; types.Integer(key[i]) != n {
				return nil
			}
		}
	}
	return key
}

var integerBytes = map[types.Kind]int{types.Tinyint: 1, types.Smallint: 2, types.Int: 4, types.Bigint: 8}
