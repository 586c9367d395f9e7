package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// KeysMetIfEmpty returns the clustering columns of a keyspace's table whose zero-length value, such as blobAsInt(0x),
// meets all the scan's conditions on that column in CQL. It is the least value there, and NULL in SQL.
func (s *Scan) KeysMetIfEmpty() (keys []Selector) {
	if s.Table.SQL || s.Table.Virtual || s.Table.Series != nil {
		return nil
	}
	for _, c := range s.Table.Clustering {
		if c.Type.IsText() || c.Type.Kind == types.Blob || c.Mask != nil {
			continue
		}
		i := slices.IndexFunc(s.Selectors, func(sel Selector) bool { return !sel.Computed && sel.Name == c.Name })
		if i >= 0 && boundsOnlyAbove(s.Where, s.Selectors[i].Index) {
			keys = append(keys, s.Selectors[i])
		}
	}
	return keys
}

// mayBeNull reports whether a column of the key may be NULL in a row that meets the scan's conditions.
func (s *Scan) mayBeNull(x *eval.Run, c *schema.Column) bool {
	// A table that has or had COMPACT STORAGE may lack the values of all clustering columns but the first.
	if s.Table.SQL || c.Kind != schema.Clustering || c.Position == 0 && (c.Type.IsText() || c.Type.Kind == types.Blob) {
		return false
	}
	return !slices.ContainsFunc([]string{"=", "<", "<=", ">", ">="}, func(op string) bool {
		_, compared := s.valuesOf(x, c, op)
		return compared
	})
}

// boundsOnlyAbove reports whether a column has conditions, and all of them are <, <= or <> with a constant.
func boundsOnlyAbove(conditions []*eval.Expr, column int) (some bool) {
	for _, e := range conditions {
		if !e.Columns().Has(column) {
			continue
		}
		op, _, _ := strings.Cut(e.Op, " ") // see eval.CompareBothWays
		if len(e.Args) != 2 {
			return false
		}
		above := (op == "<" || op == "<=" || op == "<>") && e.Args[1].Fixed() ||
			(op == ">" || op == ">=" || op == "<>") && e.Args[0].Fixed()
		if !above {
			return false
		}
		some = true
	}
	return some
}
