package unload

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/wire"
)

// asOneQuery returns a SQL query of the whole table, which has one snapshot for all its pages. It returns "" if the table
// is not transactional, or with a note if SQL would not return what CQL does.
func (u *unload) asOneQuery(ctx context.Context) string {
	if !u.transactional {
		return ""
	}
	query := "SELECT * FROM (" + u.cql + ") AS unloaded" // CQL has no subqueries
	p, err := u.s.Prepare(ctx, query)
	if err == nil && slices.EqualFunc(p.Columns, u.columns, func(a, b wire.Column) bool { return a.Type.String() == b.Type.String() }) {
		return query
	}
	u.notes = append(u.notes, "The table could not be read by one SQL query, so the file may have parts of transactions "+
		"that committed meanwhile")
	return ""
}
