package load

import (
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/wire"
)

// advanceSequences has the table's serial and identity columns go on above the numbers that the file gave them. It
// also follows a load that failed, since that may have written rows.
func (l *loader) advanceSequences(ctx context.Context) {
	generated := func(c column) bool { return slices.Contains(l.generated, c.name) }
	if l.sender == nil || l.number == 0 || !slices.ContainsFunc(l.stmt.columns, generated) {
		return
	}
	conn, _, err := dialFirst(ctx, &l.o)
	if err == nil {
		_, err = conn.Query(ctx, cells.AdvanceSequences(l.keyspace, l.table), &wire.Params{Consistency: l.o.Consistency})
		err = errors.Join(err, conn.Close())
	}
	if err != nil {
		l.result.Notes = append(l.result.Notes, cells.SequencesBehind(l.keyspace, l.table, err))
	}
}
