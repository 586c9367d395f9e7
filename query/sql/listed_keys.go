package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file finds the primary keys that a scan's conditions list, whichever way the scan reads its rows.

// ListsKeys reports whether the conditions list the values of each column of the primary key, however long the lists are.
func (s *Scan) ListsKeys() bool {
	return !slices.ContainsFunc(s.Table.Key(), func(c *schema.Column) bool {
		return !slices.ContainsFunc(s.Where, func(e *eval.Expr) bool { return s.lists(e, c) })
	})
}

// lists reports whether a condition allows only listed values of a column.
func (s *Scan) lists(e *eval.Expr, c *schema.Column) bool {
	switch e.Op {
	case eval.OpAnd:
		return slices.ContainsFunc(e.Args, func(a *eval.Expr) bool { return s.lists(a, c) })
	case eval.OpOr:
		return !slices.ContainsFunc(e.Args, func(a *eval.Expr) bool { return !s.lists(a, c) })
	}
	values, _ := s.comparedWith(e, c, "=")
	return values != nil
}

// ListedKeys returns the values of those keys, maybe some of them twice. ok is false if there are more than most.
// REQUIRES: ListsKeys.
func (s *Scan) ListedKeys(x *eval.Run, most int) (keys [][][]byte, ok bool) {
	var conditions []*eval.Expr
	for _, e := range s.Where {
		conditions = append(conditions, operandsOf(eval.OpAnd, e)...)
	}
	return s.appendListedKeys(x, nil, conditions, most)
}

// appendListedKeys appends the keys that some conditions allow, none of which is an AND.
func (s *Scan) appendListedKeys(x *eval.Run, keys [][][]byte, conditions []*eval.Expr, most int) (_ [][][]byte, ok bool) {
	x.Checkpoint()
	product := &Keys{Values: oneRead}
	for _, c := range s.Table.Key() {
		i := slices.IndexFunc(conditions, func(e *eval.Expr) bool { return !isOr(e) && s.lists(e, c) })
		if i < 0 {
			i = slices.IndexFunc(conditions, func(e *eval.Expr) bool { return s.lists(e, c) })
			for _, branch := range operandsOf(eval.OpOr, conditions[i]) {
				own := slices.Concat(operandsOf(eval.OpAnd, branch), conditions[:i], conditions[i+1:])
				if keys, ok = s.appendListedKeys(x, keys, own, most); !ok {
					return nil, false
				}
			}
			return keys, true
		}
		values := s.possibleValues(x, conditions[i], c)
		if len(keys)+len(values)*len(product.Values) > most {
			return nil, false
		}
		product.add(slices.Collect(slices.Chunk(values, 1)))
	}
	return append(keys, product.Values...), true
}

// possibleValues returns the values that a condition lists for a column, except those that the column cannot hold.
func (s *Scan) possibleValues(x *eval.Run, e *eval.Expr, c *schema.Column) (values [][]byte) {
	for _, v := range s.vectorsOf(x, e, c, "=") {
		for i := range v.Null {
			func() {
				defer eval.Catch(new(error))
				if b := valueAs(x, ColumnType(c), v, i); b != nil {
					values = append(values, b)
				}
			}()
		}
	}
	return values
}
