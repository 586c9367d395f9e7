package plan

import (
	"bytes"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Equal returns the first filter that a store can decide by comparing bytes, for the bound values in env, or nil.
func (s *Select) Equal(env *Env) *storeapi.Equal {
	// A store would compare a hidden cell, in whose place the row may have the column's default.
	if s.reduction == nil || s.Where.Keys == nil || s.Table.Hidden() != nil || s.Table.Series != nil {
		return nil
	}
	for _, r := range s.Where.Filters {
		if !r.comparesBytes() {
			continue
		}
		if want, err := r.Operand.eval(env, r.Columns); err == nil && len(want[0]) <= maxReduction {
			return &storeapi.Equal{Column: r.Columns[0].ID, Value: bytes.Clone(want[0])} // a slow replica may outlive env
		}
	}
	return nil
}

// comparesBytes reports whether a relation holds only if a regular column has the bytes of a fixed value.
func (r *Relation) comparesBytes() bool {
	anyCall := func(*Expr) bool { return true }
	if r.Op != cql.Eq || !r.plain() || len(r.Columns) != 1 || r.Columns[0].Kind != schema.Regular || r.by != nil || r.calls(anyCall) {
		return false
	}
	switch t := r.Columns[0].Type; t.Kind {
	case types.Ascii, types.Varchar, types.Blob, types.Inet, types.UUID, types.Timeuuid, types.Date, types.Time,
		types.Timestamp, types.Tinyint, types.Smallint, types.Int, types.Bigint:
		return !t.IsJSONText()
	}
	return false
}
