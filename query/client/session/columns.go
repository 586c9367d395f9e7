package session

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

var errColumnsChanged = errors.New("the table's columns changed while its rows were read, so the output is " +
	"incomplete: run the command again")

// CheckColumns fails if a page's rows don't have the columns that a result began with. Each page of SELECT * has the
// table's columns at the time of that page, so ALTER TABLE would move values under other names.
func CheckColumns(columns []wire.Column, page *wire.Result) error {
	same := func(a, b wire.Column) bool { return a.Name == b.Name && sameEncoding(a.Type, b.Type) }
	if page.RowCount > 0 && !slices.EqualFunc(columns, page.Columns, same) {
		return errColumnsChanged
	}
	return nil
}

// sameEncoding compares two types, but allows ALTER TYPE to have added or renamed fields.
func sameEncoding(a, b *types.Type) bool {
	shared := min(len(a.Elems), len(b.Elems))
	return a.Kind == b.Kind && slices.EqualFunc(a.Elems[:shared], b.Elems[:shared], sameEncoding)
}
