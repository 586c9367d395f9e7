package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/query/wire"
)

// code is one of S3's errors.
type code struct {
	name   string
	status int
}

var (
	accessDenied        = code{"AccessDenied", 403}
	accessForbidden     = code{"AccessForbidden", 403}
	badRequest          = code{"BadRequest", 400}
	badDigest           = code{"BadDigest", 400}
	bucketAlreadyExists = code{"BucketAlreadyExists", 409}
	entityTooLarge      = code{"EntityTooLarge", 400}
	entityTooSmall      = code{"EntityTooSmall", 400}
	incompleteBody      = code{"IncompleteBody", 400}
	internalError       = code{"InternalError", 500}
	invalidArgument     = code{"InvalidArgument", 400}
	invalidBucketName   = code{"InvalidBucketName", 400}
	invalidDigest       = code{"InvalidDigest", 400}
	invalidPart         = code{"InvalidPart", 400}
	invalidPartOrder    = code{"InvalidPartOrder", 400}
	invalidRange        = code{"InvalidRange", 416}
	invalidRequest      = code{"InvalidRequest", 400}
	invalidURI          = code{"InvalidURI", 400}
	keyTooLong          = code{"KeyTooLongError", 400}
	malformedXML        = code{"MalformedXML", 400}
	messageTooLong      = code{"MaxMessageLengthExceeded", 400}
	metadataTooLarge    = code{"MetadataTooLarge", 400}
	missingLength       = code{"MissingContentLength", 411}
	noSuchCORS          = code{"NoSuchCORSConfiguration", 404}
	noSuchLifecycle     = code{"NoSuchLifecycleConfiguration", 404}
	invalidTag          = code{"InvalidTag", 400}
	noSuchTagSet        = code{"NoSuchTagSet", 404}
	noSuchKey           = code{"NoSuchKey", 404}
	notImplemented      = code{"NotImplemented", 501}
	operationAborted    = code{"OperationAborted", 409}
	payloadMismatch     = code{"XAmzContentSHA256Mismatch", 400}
	preconditionFailed  = code{"PreconditionFailed", 412}
	requestTimeout      = code{"RequestTimeout", 400}
	serviceUnavailable  = code{"ServiceUnavailable", 503}
	slowDown            = code{"SlowDown", 503}
)

// apiError is an error as the client gets it.
type apiError struct {
	code
	message string
}

// Error implements error.
func (e *apiError) Error() string { return e.message }

func errorf(c code, format string, args ...any) *apiError {
	return &apiError{c, fmt.Sprintf(format, args...)}
}

var errNoKey = errorf(noSuchKey, "the key does not exist")

var storeCodes = map[error]code{
	objectstore.ErrNoBucket:  {"NoSuchBucket", 404},
	objectstore.ErrNoUpload:  {"NoSuchUpload", 404},
	objectstore.ErrNotEmpty:  {"BucketNotEmpty", 409},
	objectstore.ErrClosing:   operationAborted,
	objectstore.ErrTruncated: serviceUnavailable,
	objectstore.ErrAbandoned: requestTimeout,
	objectstore.ErrContended: slowDown,
	objectstore.ErrPartLost:  invalidPart,
	objectstore.ErrTooLarge:  entityTooLarge,
}

var signatureCodes = map[sigv4.Failure]code{
	sigv4.Missing:        accessDenied,
	sigv4.Malformed:      {"AuthorizationHeaderMalformed", 400},
	sigv4.Unsupported:    invalidRequest,
	sigv4.NoDate:         accessDenied,
	sigv4.WrongScope:     {"AuthorizationHeaderMalformed", 400},
	sigv4.UnsignedHeader: accessDenied,
	sigv4.UnknownKey:     {"InvalidAccessKeyId", 403},
	sigv4.Mismatch:       {"SignatureDoesNotMatch", 403},
	sigv4.Skewed:         {"RequestTimeTooSkewed", 403},
	sigv4.Expired:        accessDenied,
}

func apiErrorOf(err error) *apiError {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e
	}
	return &apiError{codeOf(err), err.Error()}
}

func codeOf(err error) code {
	for known, c := range storeCodes {
		if errors.Is(err, known) {
			return c
		}
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		if e.Presigned && (e.Failure == sigv4.Malformed || e.Failure == sigv4.WrongScope) {
			return code{"AuthorizationQueryParametersError", 400}
		}
		return signatureCodes[e.Failure]
	}
	e, ok := errors.AsType[*wire.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return serviceUnavailable
	case !ok:
		return internalError
	case e.Code == wire.CodeUnauthorized, e.Code == wire.CodeCredentials:
		return accessDenied
	case e.Code == wire.CodeOverloaded:
		return slowDown
	case objectstore.IsTransient(err):
		return serviceUnavailable
	case e.Code == wire.CodeInvalid, e.Code == wire.CodeConfig: // a guardrail, or a table that was altered
		return invalidRequest
	}
	return internalError
}

// auditedError gives an error one of the kinds that the audit log knows.
func auditedError(err error) error {
	if _, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return err
	}
	switch e := apiErrorOf(err); {
	case e.status == http.StatusForbidden:
		return wire.Errorf(wire.CodeUnauthorized, "%s", e.name)
	case e.status < http.StatusInternalServerError:
		return wire.Errorf(wire.CodeInvalid, "%s", e.name)
	}
	return wire.Errorf(wire.CodeServer, "%v", err)
}

// charge reserves memory until the request ends.
func (r *request) charge(bytes int64) error {
	if err := r.memory.Charge(bytes); err != nil {
		return plan.MemoryError(err)
	}
	return nil
}

// chargeTransfer is charge for a transfer, which lasts as long as its client likes. So it counts as slow from the start,
// while a refusal can still be told.
func (r *request) chargeTransfer(bytes int64) error {
	if err := r.charge(bytes); err != nil {
		return err
	}
	err := r.client.Admit()
	if err != nil {
		r.memory.Release(bytes) // or the refusal could not be sent
	}
	return plan.MemoryError(err)
}

// discardTimeout bounds how long net/http may wait for the rest of a body that was refused.
const discardTimeout = 5 * time.Second

// fail sends an error. In the middle of an object it can only break the connection, so that the client sees a short body.
func (r *request) fail(e *apiError) {
	if r.response == streaming {
		panic(http.ErrAbortHandler)
	}
	if r.ContentLength != 0 {
		_ = r.control.SetReadDeadline(time.Now().Add(discardTimeout)) // it fails only if the connection is closed
	}
	r.sendXML(e.status, struct {
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
		Resource      string
		RequestID     string `xml:"RequestId"`
	}{Code: e.name, Message: e.message, Resource: r.URL.EscapedPath(), RequestID: r.id})
}
