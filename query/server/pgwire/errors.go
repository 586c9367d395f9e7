package pgwire

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/wire"
)

var (
	errDone      = errors.New("the client stopped fetching rows")
	errCancelled = errorf("57014", "the statement was cancelled")
)

// coded is an error with its SQLSTATE.
type coded struct {
	error
	state string
}

func errorf(state, format string, args ...any) error {
	return coded{fmt.Errorf(format, args...), state}
}

var states = map[wire.ErrorCode]string{wire.CodeSyntax: "42601", wire.CodeInvalid: "42000", wire.CodeConfig: "42000", wire.CodeUnauthorized: "42501",
	wire.CodeAlreadyExists: "42P07", wire.CodeOverloaded: "53000", wire.CodeWriteTimeout: "40003", wire.CodeServer: "XX000"}

func (c *conn) complain(severity string, err error) {
	state := "22000"
	if e, ok := errors.AsType[coded](err); ok {
		state = e.state
	} else if e, ok := errors.AsType[*wire.Error](err); ok {
		state = cmp.Or(states[e.Code], "58000")
	}
	if severity == "ERROR" || state != "08P01" { // a connection that just ends is not a request
		c.observeError(err, state)
	}
	c.Send(&pgproto3.ErrorResponse{
		Severity: severity, SeverityUnlocalized: severity, Code: state, Message: plain(err.Error()), Hint: hintOfError(err),
	})
}

// plain makes a text fit for a field that a zero byte ends.
func plain(s string) string { return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", " "), "?") }
