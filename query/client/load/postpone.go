package load

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// In a table with a foreign key to itself, a row may come before its parent. So the rows that the server refuses are sent
// again after the last row, for as long as that writes some of them. CQL's errors don't say which constraint has failed.

// refusal is a row that waits for another attempt, with the error of its last one.
type refusal struct {
	row *row
	why error
}

// childrenInFlight bounds the requests for a table with foreign keys, whose rows contend for their parents.
const childrenInFlight = 16

// readForeignKeys learns whether the table refers to others, or to itself.
func (l *loader) readForeignKeys(ctx context.Context, conn Conn) error {
	rows, err := queryRows(ctx, conn, 1, cells.DescribeTable(l.keyspace, l.table))
	if err != nil && session.Passing(err) {
		return fmt.Errorf("%w %s: reading its foreign keys: %w", ErrTable, l.name, err)
	}
	itself := " REFERENCES " + types.QuoteName(l.keyspace) + "." + types.QuoteName(l.table) + "("
	for _, r := range rows {
		if len(r) == 4 && string(r[1]) == "constraint" && strings.Contains(string(r[3]), " REFERENCES ") {
			l.o.InFlight = min(l.o.InFlight, childrenInFlight)
			l.refersToItself = l.refersToItself || strings.Contains(unquoted(string(r[3])), unquoted(itself))
		}
	}
	return nil
}

// unquoted removes the quotes of names, because SQL and CQL quote different ones.
func unquoted(text string) string { return strings.ReplaceAll(text, `"`, "") }

// postpone keeps a refused row, and reports whether it has room for it.
func (s *sender) postpone(w *row, why error) bool {
	s.postponing.Lock()
	defer s.postponing.Unlock()
	size := int64(w.memory())
	if !s.postpones || s.postponedBytes+size > int64(s.o.Bytes) || s.o.account.Charge(size) != nil {
		return false
	}
	s.postponed, s.postponedBytes = append(s.postponed, refusal{w, why}), s.postponedBytes+size
	return true
}

// sendPostponed writes or rejects all postponed rows.
func (s *sender) sendPostponed(ctx context.Context) {
	for written := int64(0); s.postpones; {
		s.jobs.Wait()
		list, bytes := s.postponed, s.postponedBytes
		s.postponed, s.postponedBytes = nil, 0
		s.postpones = list != nil && s.rows.Load() > written
		written = s.rows.Load()
		s.o.account.Release(bytes)
		slices.SortFunc(list, func(a, b refusal) int { return int(a.row.number - b.row.number) })
		for _, r := range list {
			if s.postpones {
				s.submit(ctx, []*row{r.row})
			} else if ctx.Err() == nil {
				s.refuse(r.row, r.why)
			}
		}
	}
}
