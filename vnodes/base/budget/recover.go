package budget

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
)

// ErrPanic is in the error of a request whose work panicked.
var ErrPanic = errors.New("internal error")

var panics atomic.Int64

// Panics returns the number of panics that this process has turned into errors.
func Panics() int64 { return panics.Load() }

// CountPanic counts a panic that the caller logs and reports itself.
func CountPanic(p any) {
	panics.Add(1)
	failTest(p)
}

// Recover turns a panic into *err. Defer it directly, on every goroutine that works on a client's data:
//
//	defer budget.Recover(&err, "reading a Parquet file")
func Recover(err *error, doing string) {
	if p := recover(); p != nil {
		*err = Panicked(nil, p, doing)
	}
}

// Panicked logs and counts a value that the caller has recovered, and returns the request's error. Call it from the
// deferred function, where the stack still shows the panic. A nil log means the default logger.
func Panicked(log *slog.Logger, p any, doing string) error {
	if log == nil {
		log = slog.Default()
	}
	CountPanic(p)
	log.Error("a request failed with a panic", "while", doing, "panic", p, "stack", string(debug.Stack()))
	return fmt.Errorf("%w while %s: %v", ErrPanic, doing, p)
}
