package pgwire

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

var (
	errDone      = errors.New("the client stopped fetching rows")
	errCancelled = errorf(sqlstate.QueryCanceled, "canceling statement due to user request")
	errTimeout   = errorf(sqlstate.QueryCanceled, "canceling statement due to statement timeout")
	errShutdown  = errorf(sqlstate.AdminShutdown, "terminating the connection because the node is shutting down")
)

func errorf(state, format string, args ...any) error { return sqlstate.Errorf(state, format, args...) }

// interrupted returns why the context has ended, or else err.
func interrupted(ctx context.Context, err error) error { return cmp.Or(context.Cause(ctx), err) }

// complain sends an error.
func (c *conn) complain(severity string, err error) {
	state := sqlsession.StateOf(err)
	if severity == "ERROR" || state != sqlstate.ProtocolViolation { // a connection that just ends is not a request
		c.observeError(err, state)
	}
	response := &pgproto3.ErrorResponse{
		Severity: severity, SeverityUnlocalized: severity, Code: state, Message: plain(wire.Shorten(err.Error())),
		Hint: plain(sqlstate.HintOf(err)),
	}
	if e, ok := errors.AsType[located](err); ok {
		response.Position = e.position
	}
	if detail := dberr.Of(err); detail.Reason == dberr.ViolatedConstraint { // ORMs make their own errors from these fields
		response.ConstraintName = plain(detail.Name)
		if _, key, found := strings.Cut(response.Message, ": Key "); found {
			response.Detail = "Key " + key + "."
		}
	}
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Table != "" && sqlsession.IsViolation(err) {
		response.SchemaName, response.TableName = plain(c.state.SchemaName(e.Keyspace)), plain(e.Table)
	}
	if detail := dberr.Of(err); detail.Reason == dberr.NullValue {
		response.ColumnName = plain(detail.Name)
	}
	if errors.Is(err, errResultType) {
		response.Routine = "RevalidateCachedQuery" // JDBC and asyncpg look for it
	}
	c.Send(response)
}

// notify sends a warning or a notice.
func (c *conn) notify(severity, state, message string) {
	c.Send(&pgproto3.NoticeResponse{Severity: severity, SeverityUnlocalized: severity, Code: state, Message: plain(message)})
}

// plain makes a text fit for a field that a zero byte ends.
func plain(s string) string { return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", " "), "?") }
