package operators

import (
	"fmt"
	"iter"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// BatchRows is how many rows operators put into a batch.
const BatchRows = 4096

// Rows are the batches of an operator.
type Rows = iter.Seq[*Batch]

// failure unwinds the operators.
type failure struct{ err error }

func (f failure) Error() string { return f.err.Error() }

// Fail ends the query. REQUIRES: the goroutine has deferred Catch.
func Fail(err error) { panic(failure{err}) }

// Failf is Fail with a message.
func Failf(format string, args ...any) { Fail(fmt.Errorf(format, args...)) }

// Check fails on an error.
func Check(err error) {
	if err != nil {
		Fail(err)
	}
}

// Must gives a value, or fails.
func Must[T any](v T, err error) T {
	Check(err)
	return v
}

// Catch, deferred, stores what the query failed with. Other panics go on.
func Catch(err *error) {
	switch r := recover().(type) {
	case nil:
	case failure:
		*err = r.err
	default:
		panic(r)
	}
}

// FailAs is Failf with a SQLSTATE.
func FailAs(state, format string, args ...any) { Fail(sqlstate.Errorf(state, format, args...)) }

// Fails calls f, and reports whether f called Fail.
func Fails(f func()) bool {
	var err error
	func() { defer Catch(&err); f() }()
	return err != nil
}
