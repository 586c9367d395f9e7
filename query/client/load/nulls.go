package load

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
)

// emptyCheckTimeout bounds the search for a table's first row, which may lie behind many tombstones.
const emptyCheckTimeout = time.Second

// nulls decides what a file's nulls do. By default they are not written, because each would be a tombstone.
type nulls struct {
	write     bool // Options.WriteNulls
	hadRows   bool // the table may have had rows before the load
	writable  bool // Options.WriteNulls would write some of the unwritten nulls
	unwritten int64
	first     string // where the first unwritten null is
}

// isEmpty reports whether the table is known to have no rows.
func (l *loader) isEmpty(ctx context.Context, conn Conn, all []column) (bool, error) {
	query := "SELECT " + quote(all[0].name) + " FROM " + quote(l.keyspace) + "." + quote(l.table) + " LIMIT 1"
	res, err := conn.Query(ctx, query, &wire.Params{Consistency: l.o.Consistency})
	return err == nil && !res.Next(), err
}

// prepareNulls finds out whether an unwritten null can leave an old value.
func (l *loader) prepareNulls(ctx context.Context, conn Conn, all []column) {
	drawn, _ := l.sequences()
	if l.nulls.write = l.o.WriteNulls; l.o.Create || drawn || l.drawsKey || l.log != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, emptyCheckTimeout)
	defer cancel()
	empty, _ := l.isEmpty(ctx, conn, all) // a role may load without the permission to read
	l.nulls.hadRows = !empty
}

// apply binds a row's nulls, or counts them. The nulls of a row that is written apart cannot be bound.
func (n *nulls) apply(w *row, columns []column, apart bool) {
	for i, c := range columns {
		switch {
		case !w.null[i] || !w.unset[i] || c.isKey() || c.kind == "times":
		case n.write && !apart:
			w.set(i, nil)
		case n.hadRows && (c.kind == "static" || !apart || !w.onlyStatics(columns)):
			n.writable = n.writable || !apart
			if n.unwritten++; n.unwritten == 1 {
				n.first = fmt.Sprintf("line %d, column %s", w.line, c.name)
			}
		}
	}
}

func (n *nulls) report() []string {
	if n.unwritten == 0 {
		return nil
	}
	advice := "--write-nulls clears those values"
	if !n.writable {
		advice = "--write-nulls does not apply to counters, to rows over 16 MiB, or to rows with write times or a partial key"
	}
	return []string{fmt.Sprintf("%s not written (first: %s), so rows that existed keep their old values there; %s",
		formats.Counted(n.unwritten, "null"), n.first, advice)}
}
