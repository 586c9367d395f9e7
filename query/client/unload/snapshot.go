package unload

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// asOneQuery returns a SQL query of the whole table, which has one snapshot for all its pages. It returns "" if the table
// is not transactional, or with a note if SQL would not return what CQL does. SQL has its own names for computed
// columns.
func (u *unload) asOneQuery(ctx context.Context) (string, []wire.Column) {
	if !u.transactional {
		return "", nil
	}
	query := "SELECT " + u.selectList() + " FROM (" + u.cql + ") AS unloaded" // CQL has no subqueries
	p, err := u.s.Prepare(ctx, query)
	if err == nil && slices.EqualFunc(p.Columns, u.columns, func(a, b wire.Column) bool { return a.Type.String() == b.Type.String() }) {
		return query, p.Columns
	}
	u.note("The table could not be read by one SQL query, so the file may have parts of transactions " +
		"that committed meanwhile")
	return "", nil
}

// inMicroseconds turns a timestamp into the number that CQL shows. The CQL protocol would cut it to milliseconds.
const inMicroseconds = "CASE WHEN isfinite(%[1]s) THEN (extract(epoch FROM %[1]s) * 1000000)::bigint " +
	"WHEN %[1]s > 'epoch' THEN 9223372036854775807 WHEN %[1]s < 'epoch' THEN -9223372036854775808 END"

func (u *unload) selectList() string {
	isMoment := func(c wire.Column) bool { return u.fileTypes[c.Name] == formats.Microseconds }
	if !slices.ContainsFunc(u.columns, isMoment) {
		return "*"
	}
	var items []string
	for _, c := range u.columns {
		item := schema.QuoteSQL(c.Name)
		if isMoment(c) {
			item = fmt.Sprintf(inMicroseconds, item)
		}
		items = append(items, item)
	}
	return strings.Join(items, ", ")
}
