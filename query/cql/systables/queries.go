package systables

import (
	"strings"
	"time"
)

// Query is one of SQL that is under way, as system_views.sql_queries shows it.
type Query struct {
	ID                      int64
	Text, Role              string
	Age                     time.Duration
	Waits                   bool // for its client
	Rows, Pages, KnownPages int64
}

func queryRows(e *emitter) error {
	host, ok := e.src.(interface{ Queries() []Query })
	if !ok {
		return nil
	}
	for _, q := range host.Queries() {
		if err := e.row(fields{"id": bigint(q.ID), "statement": text(strings.ToValidUTF8(q.Text, "?")), "username": text(q.Role), "age_ms": bigint(q.Age.Milliseconds()),
			"waits_for_client": boolean(q.Waits), "rows_read": bigint(q.Rows), "pages_read": bigint(q.Pages), "pages_known": bigint(q.KnownPages)}); err != nil {
			return err
		}
	}
	return nil
}
