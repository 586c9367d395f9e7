// Package sqlstate attaches PostgreSQL's error codes (SQLSTATEs) and hints to errors. It imports nothing of nodedb.
// Start reading at Errorf.
package sqlstate

import (
	"errors"
	"fmt"
)

// The common SQLSTATEs, by PostgreSQL's condition names.
const (
	Warning                   = "01000"
	ProtocolViolation         = "08P01"
	FeatureNotSupported       = "0A000"
	DataException             = "22000"
	StringTooLong             = "22001"
	NumericValueOutOfRange    = "22003"
	NullValueNotAllowed       = "22004"
	InvalidDatetimeFormat     = "22007"
	DatetimeFieldOverflow     = "22008"
	DivisionByZero            = "22012"
	InvalidParameterValue     = "22023"
	InvalidTextRepresentation = "22P02"
	InvalidBinary             = "22P03"
	NotNullViolation          = "23502"
	ForeignKeyViolation       = "23503"
	CheckViolation            = "23514"
	DependentObjects          = "2BP01"
	UniqueViolation           = "23505"
	ActiveTransaction         = "25001"
	ReadOnlyTransaction       = "25006"
	NoActiveTransaction       = "25P01"
	InFailedTransaction       = "25P02"
	InvalidStatementName      = "26000"
	InvalidAuthorization      = "28000"
	InvalidPassword           = "28P01"
	InvalidCursorName         = "34000"
	InvalidSchemaName         = "3F000"
	SyntaxOrAccessRule        = "42000"
	InsufficientPrivilege     = "42501"
	SyntaxError               = "42601"
	DuplicateColumn           = "42701"
	AmbiguousColumn           = "42702"
	UndefinedColumn           = "42703"
	UndefinedObject           = "42704"
	DuplicateObject           = "42710"
	GroupingError             = "42803"
	DatatypeMismatch          = "42804"
	WrongObjectType           = "42809"
	CannotCoerce              = "42846"
	UndefinedFunction         = "42883"
	UndefinedTable            = "42P01"
	DuplicateSchema           = "42P06"
	DuplicateTable            = "42P07"
	InvalidColumnReference    = "42P10"
	WindowingError            = "42P20"
	ProgramLimitExceeded      = "54000"
	DeadlockDetected          = "40P01"
	LockNotAvailable          = "55P03"
	NotInPrerequisiteState    = "55000"
	CannotChangeParameter     = "55P02"
	QueryCanceled             = "57014"
	AdminShutdown             = "57P01"
	InternalError             = "XX000"
)

// detailed is implemented by errors that may have a SQLSTATE or a hint, here and in package wire.
type detailed interface {
	SQLDetails() (state, hint string)
}

type annotated struct {
	error
	state, hint string
}

func (e annotated) Unwrap() error                    { return e.error }
func (e annotated) SQLDetails() (state, hint string) { return e.state, e.hint }

// Errorf is fmt.Errorf with a SQLSTATE.
func Errorf(state, format string, args ...any) error { return With(state, fmt.Errorf(format, args...)) }

// With gives an error a SQLSTATE, in place of any that it has. It returns nil for nil.
func With(state string, err error) error {
	if err == nil {
		return nil
	}
	return annotated{error: err, state: state}
}

// Default gives an error a SQLSTATE unless it has one. It returns nil for nil.
func Default(state string, err error) error {
	if Of(err) != "" {
		return err
	}
	return With(state, err)
}

// WithHint adds advice, which psql prints as HINT. It returns nil for nil.
func WithHint(err error, hint string) error {
	if err == nil {
		return nil
	}
	return annotated{error: err, hint: hint}
}

// Of returns the outermost SQLSTATE of an error, or "".
func Of(err error) string { return find(err, func(state, _ string) string { return state }) }

// HintOf returns the outermost hint of an error, or "".
func HintOf(err error) string { return find(err, func(_, hint string) string { return hint }) }

func find(err error, pick func(state, hint string) string) string {
	for ; err != nil; err = errors.Unwrap(err) {
		if e, ok := err.(detailed); ok {
			if found := pick(e.SQLDetails()); found != "" {
				return found
			}
		}
	}
	return ""
}
