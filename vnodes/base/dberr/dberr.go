// Package dberr says why a statement was refused, so that no layer has to match the text of an error. The errors of
// packages schema and wire embed a Detail, which is neither stored nor sent. Start reading at Reason.
package dberr

import "errors"

// Reason tells apart errors that share a CQL error code. The zero value is an error that no caller treats specially.
// A SQL session derives the SQLSTATE from the reason (query/sqlsession/states.go).
type Reason uint8

// The reasons. Most have the name of PostgreSQL's condition.
const (
	_ Reason = iota
	UndefinedColumn
	UndefinedTable    // also a view, and a query's table whose keyspace is missing
	UndefinedKeyspace // of USE, DESCRIBE or a schema change
	UndefinedFunction // Detail.Name is the function, if a query calls it without a keyspace
	UndefinedType     // Detail.Name is the type, if a schema change names it
	UndefinedObject   // an index, a role, or the type that ALTER TYPE or DROP TYPE names
	DuplicateColumn
	DuplicateIndex
	DuplicateObject // a type or a role
	IsView          // the statement requires a table
	ValueCount      // an INSERT has more or fewer values than columns
	NullValue       // a value that is required is null or missing
	OutOfRange      // an integer constant does not fit its type
	InvalidDatetime // a string constant is not a date or time
	InvalidText     // a string constant is not a value of its type
	TypeMismatch    // any other constant is not a value of its type
	DivisionByZero
	UnsupportedClause      // CQL cannot run this GROUP BY, ORDER BY or DISTINCT
	UnsupportedRestriction // CQL cannot run this LIKE, IS NOT NULL or NOT BETWEEN
	AlteredConcurrently    // a schema change was based on an outdated revision of its table
	DependentObjects       // a constraint or an index depends on what would be dropped
	Referenced             // a foreign key refers to the table that would be truncated
	ViolatedConstraint     // Detail.Name is the constraint
	RingChanged            // the ring changed while a node took a snapshot; the HTTP API reports this reason
)

// Detail is what a program may want to know about an error. An error type embeds it.
type Detail struct {
	Reason Reason
	Name   string // of the missing object; see the reasons
	// RowsWritten says that the statement wrote rows before it failed, and that they are not rolled back.
	RowsWritten bool
}

func (d *Detail) detail() *Detail { return d }

// detailed is an error that embeds a Detail.
type detailed interface {
	error
	detail() *Detail
}

// wrapped adds a Detail to an error that embeds none.
type wrapped struct {
	error
	Detail
}

func (e *wrapped) Unwrap() error { return e.error }

// Attach gives a new error this detail. An error that embeds a Detail is changed in place, and so keeps its type.
// REQUIRES: err is not nil and not shared.
func (d Detail) Attach(err error) error {
	if e, ok := err.(detailed); ok {
		*e.detail() = d
		return e
	}
	return &wrapped{err, d}
}

// With is Attach for a detail that has only a reason.
func With(r Reason, err error) error { return Detail{Reason: r}.Attach(err) }

// Of returns the outermost detail of an error, or the zero value. err may be nil.
func Of(err error) Detail {
	if e, ok := errors.AsType[detailed](err); ok {
		return *e.detail()
	}
	return Detail{}
}

// RingChangedName is what the HTTP API calls RingChanged.
const RingChangedName = "ring-changed"
