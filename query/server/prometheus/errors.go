package prometheus

import (
	"context"
	"errors"
	"net/http"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// badData is the error of a wrong parameter.
func badData(parameter string, why any) error {
	return wire.Errorf(wire.CodeSyntax, "invalid parameter %q: %v", parameter, why)
}

// unprocessable is the error of a valid query that can't be evaluated. An error that has a code keeps it.
func unprocessable(err error) error {
	var coded *wire.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &coded):
		return coded
	case errors.Is(err, budget.ErrPanic), errors.Is(err, context.Canceled):
		return wire.Errorf(wire.CodeServer, "%v", err)
	}
	return wire.Errorf(wire.CodeInvalid, "%v", err)
}

// Failure returns the status and the JSON body with which Prometheus reports such an error.
func Failure(err error) (status int, body []byte) {
	status, kind, message := http.StatusInternalServerError, "internal", err.Error()
	if coded := (*wire.Error)(nil); errors.As(err, &coded) {
		switch message = coded.Message; coded.Code {
		case wire.CodeSyntax, wire.CodeProtocol:
			status, kind = http.StatusBadRequest, "bad_data"
		case wire.CodeInvalid:
			status, kind = http.StatusUnprocessableEntity, "execution"
		case wire.CodeCredentials:
			status, kind = http.StatusUnauthorized, "unauthorized"
		case wire.CodeUnauthorized:
			status, kind = http.StatusForbidden, "forbidden"
		case wire.CodeReadTimeout:
			status, kind = http.StatusServiceUnavailable, "timeout"
		case wire.CodeUnavailable, wire.CodeOverloaded, wire.CodeBootstrapping:
			status, kind = http.StatusServiceUnavailable, "unavailable"
		default:
		}
	}
	var out output
	out.raw(`{"status":"error","errorType":"` + kind + `","error":`)
	out.text(message)
	out.raw("}")
	return status, out.bytes
}
