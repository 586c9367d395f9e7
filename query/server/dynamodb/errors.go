package dynamodb

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// DynamoDB's names of errors, beside those of package attribute.
const (
	accessDenied        = "AccessDeniedException"
	badRequest          = "BadRequestException"
	conditionFailed     = "ConditionalCheckFailedException"
	incompleteSignature = "IncompleteSignatureException"
	inUse               = "ResourceInUseException"
	internalError       = "InternalServerError"
	invalidSignature    = "InvalidSignatureException"
	limitExceeded       = "LimitExceededException"
	missingSignature    = "MissingAuthenticationTokenException"
	notFound            = "ResourceNotFoundException"
	throttled           = "ThrottlingException"
	tokenMismatch       = "IdempotentParameterMismatchException"
	tooLarge            = "RequestEntityTooLargeException"
	transactionCanceled = "TransactionCanceledException"
	trimmed             = "TrimmedDataAccessException"
	unavailable         = "ServiceUnavailable"
	unknownKey          = "UnrecognizedClientException"
	unknownOperation    = "UnknownOperationException"
)

// failure is an error as a client gets it.
type failure struct {
	name, message string
	more          object      // further members of the response
	cause         *wire.Error // nil: this package has refused the request
}

// Error implements error.
func (f *failure) Error() string { return f.message }

func failf(name, format string, args ...any) error {
	return &failure{name: name, message: fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error { return attribute.Invalid(format, args...) }

func invalidParameter(format string, args ...any) error {
	return invalid("One or more parameter values were invalid: "+format, args...)
}

func missing(parameter string) error {
	return invalid("Value null at '%s' failed to satisfy constraint: Member must not be null", parameter)
}

// oneOf returns the value of an enumeration. If it is absent, that is the first of the allowed ones.
func oneOf(parameter string, value *string, allowed ...string) (string, error) {
	if value == nil {
		return allowed[0], nil
	}
	if !slices.Contains(allowed, *value) {
		return "", invalid("Value '%.100s' at '%s' failed to satisfy constraint: Member must satisfy enum value set: %v", *value, parameter, allowed)
	}
	return *value, nil
}

// required is oneOf for an enumeration that may not be absent.
func required(parameter string, value *string, allowed ...string) (string, error) {
	if value == nil {
		return "", missing(parameter)
	}
	return oneOf(parameter, value, allowed...)
}

// limitOf returns the parameter Limit. If it is absent, that is the highest value.
func limitOf(limit *int, most int) (int, error) {
	if limit == nil {
		return most, nil
	}
	if *limit < 1 || *limit > most {
		return 0, invalid("Value '%d' at 'Limit' failed to satisfy constraint: Member must have a value from 1 to %d", *limit, most)
	}
	return *limit, nil
}

func checkLength(parameter string, length, least, most int) error {
	if length < least || length > most {
		return invalid("Value at '%s' failed to satisfy constraint: Member must have length from %d to %d, but has %d", parameter, least, most, length)
	}
	return nil
}

var (
	namesOfCodes = map[wire.ErrorCode]string{
		wire.CodeCredentials: unknownKey, wire.CodeUnauthorized: accessDenied, wire.CodeAlreadyExists: inUse,
		wire.CodeInvalid: attribute.Validation, wire.CodeConfig: attribute.Validation,
		wire.CodeOverloaded: throttled, wire.CodeUnavailable: unavailable, wire.CodeBootstrapping: unavailable,
	}
	namesOfRefusals = map[sigv4.Failure]string{
		sigv4.Missing: missingSignature, sigv4.UnknownKey: unknownKey,
		sigv4.Malformed: incompleteSignature, sigv4.Unsupported: incompleteSignature, sigv4.NoDate: incompleteSignature,
	}
)

func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	if e, ok := errors.AsType[*attribute.Error](err); ok {
		return &failure{name: e.Name, message: e.Message}
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return &failure{name: cmp.Or(namesOfCodes[e.Code], internalError), message: e.Message, cause: e}
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return &failure{name: cmp.Or(namesOfRefusals[e.Failure], invalidSignature), message: e.Message, cause: wire.Errorf(wire.CodeCredentials, "")}
	}
	return &failure{name: internalError, message: err.Error(), cause: wire.Errorf(wire.CodeServer, "")}
}

func (f *failure) status() int {
	switch f.name {
	case internalError:
		return http.StatusInternalServerError
	case unavailable:
		return http.StatusServiceUnavailable
	case tooLarge:
		return http.StatusRequestEntityTooLarge
	}
	return http.StatusBadRequest
}

func (f *failure) kind() metrics.ErrorKind {
	if f.cause == nil {
		return metrics.ErrorInvalid
	}
	return query.ErrorKindOf(f.cause.Code)
}

// body is the response. DynamoDB capitalizes the member "message" in some errors, and SDKs rely on that.
func (f *failure) body() []byte {
	member := "message"
	if f.name == transactionCanceled || f.name == tokenMismatch {
		member = "Message"
	}
	return f.more.value("__type", "com.amazonaws.dynamodb.v20120810#"+f.name).value(member, f.message).close()
}

// auditError is the error that the audit log gets. A failed condition is none, as in CQL.
func auditError(err error) error {
	if err == nil {
		return nil
	}
	switch f := failureOf(err); {
	case f.cause != nil:
		return f.cause
	case f.name == conditionFailed || f.name == transactionCanceled:
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "")
}

// unlessDropped explains a lower layer's refusal by a table that was deleted or truncated while the request ran.
func (c *call) unlessDropped(err error) error {
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.CodeInvalid {
		return err
	}
	for _, t := range c.plan.Tables {
		switch now, exists := c.exec.Catalog().Table(t.Keyspace, t.Name); {
		case !exists:
			return failf(notFound, "Requested resource not found: the table was deleted while the request ran")
		case now.Storage != t.Storage:
			return failf(throttled, "The table was truncated while the request ran; send it again")
		}
	}
	return err
}
