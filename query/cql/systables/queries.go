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

// LockWait says that one SQL session waits for another.
type LockWait struct {
	Node, BlockingNode string
	PID, BlockingPID   int32
	Lock, Mode         string
	Since              int64 // microseconds
	Queued             bool  // the other session waits too, ahead in the same queue
}

func lockWaitRows(e *emitter) error {
	host, ok := e.src.(interface{ LockWaits() []LockWait })
	if !ok {
		return nil
	}
	for i, w := range host.LockWaits() {
		waited := max(0, time.Since(time.UnixMicro(w.Since)))
		err := e.row(fields{
			"node": text(w.Node), "number": bigint(int64(i)), "pid": bigint(int64(w.PID)), "lock": text(w.Lock), "mode": text(w.Mode),
			"blocking_node": text(w.BlockingNode), "blocking_pid": bigint(int64(w.BlockingPID)), "blocker_waits": boolean(w.Queued),
			"waited_ms": bigint(waited.Milliseconds()),
		})
		if err != nil {
			return err
		}
	}
	return nil
}
