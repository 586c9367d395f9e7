package wire

import (
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// WithState sets the SQLSTATE that the PostgreSQL port reports, and returns e.
func (e *Error) WithState(state string) *Error {
	e.State = state
	return e
}

// From makes an error of a code with the message, SQLSTATE, hint and detail of err.
func From(code ErrorCode, err error) *Error {
	return &Error{
		Code: code, Message: err.Error(), State: sqlstate.Of(err), Hint: sqlstate.HintOf(err), Detail: dberr.Of(err),
	}
}

// SQLDetails is for package sqlstate.
func (e *Error) SQLDetails() (state, hint string) { return e.State, e.Hint }
