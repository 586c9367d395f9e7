// Package eval computes SQL expressions over batches of column vectors. It has the vectors and their encodings, the
// scalar, aggregate and set-returning functions, and the Run that holds a query's parameters, memory and cores. It knows
// nothing of relational operators. Start reading at Vector, then Expr and Run.Eval.
//
// Invariants:
//  1. A column has one number in the whole query, and that is its place in every Batch.
//  2. A batch or vector that was given out is never changed.
//  3. Errors unwind by Fail, and end at Catch. Only the packages in query/sql do this; others use convert.go.
package eval

import (
	"fmt"
	"iter"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// MaxBatchRows bounds BatchRows. The frames between nodes and the limit on a column's text depend on it.
const MaxBatchRows = 4096

// BatchRows is how many rows operators put into a batch.
var BatchRows = sizes.Vary("eval.BatchRows", MaxBatchRows, 2)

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
