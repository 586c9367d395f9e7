// Package profiler takes Go's profiles and execution traces of this process. It imports nothing of nodedb. It avoids
// net/http/pprof, which would add routes without a login to the programs that embed a node. Start reading at Take.
package profiler

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/nodedb/nodedb/gossip/clock"
)

const (
	// MaxDuration bounds the time that one profile covers.
	MaxDuration = 2 * time.Minute
	// maxTraceBytes bounds a trace, which is kept in memory until it ends.
	maxTraceBytes = 64 << 20
	// maxTurnWait is how long a profile waits for another of its kind to end.
	maxTurnWait = 3 * time.Second

	mutexFraction = 10                     // one in so many contended unlocks is sampled
	blockRate     = 100 * time.Microsecond // one wait is sampled for each such time spent blocked
)

var (
	// ErrBusy reports that the process is already taking a profile of the same kind.
	ErrBusy = errors.New("another profile of this kind is being taken; try again when it has ended")
	// ErrTooLarge reports a trace that has outgrown its limit.
	ErrTooLarge = fmt.Errorf("the trace is larger than %d MiB; take a shorter trace", maxTraceBytes>>20)
)

// Kind is a kind of profile.
type Kind struct {
	Name string
	// Default is the usual duration. It is 0 for the kinds that can describe a moment.
	Default time.Duration

	turn chan struct{} // holds a token during a profile
}

// kinds is global because the runtime's profilers are: all nodes of a process share them.
var kinds = []Kind{
	newKind("cpu", 10*time.Second), newKind("heap", 0), newKind("allocs", 0), newKind("goroutine", 0),
	newKind("mutex", 10*time.Second), newKind("block", 10*time.Second), newKind("trace", time.Second),
}

func newKind(name string, usual time.Duration) Kind { return Kind{name, usual, make(chan struct{}, 1)} }

// Names lists the kinds.
func Names() (names []string) {
	for _, k := range kinds {
		names = append(names, k.Name)
	}
	return names
}

// Lookup returns the kind of a name.
func Lookup(name string) (Kind, error) {
	for _, k := range kinds {
		if k.Name == name {
			return k, nil
		}
	}
	return Kind{}, fmt.Errorf("%.30q is not a kind of profile; use one of %s", name, strings.Join(Names(), ", "))
}

// Take records a profile for the duration d, and passes it to send. A kind that describes a moment reports the change
// during d, unless d is 0. The next profile of the kind starts after send returns, which bounds the memory in use.
func (k Kind) Take(ctx context.Context, d time.Duration, send func([]byte)) error {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-time.After(maxTurnWait):
		return ErrBusy
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	var out bytes.Buffer
	if err := k.record(ctx, d, &out); err != nil {
		return err
	}
	send(out.Bytes())
	return nil
}

func (k Kind) record(ctx context.Context, d time.Duration, out io.Writer) error {
	switch k.Name {
	case "cpu":
		if pprof.StartCPUProfile(out) != nil {
			return ErrBusy
		}
		defer pprof.StopCPUProfile()
		_ = clock.Sleep(ctx, d) // the cause says more
		return context.Cause(ctx)
	case "trace":
		return recordTrace(ctx, d, out, maxTraceBytes)
	case "mutex":
		before := runtime.SetMutexProfileFraction(mutexFraction)
		defer runtime.SetMutexProfileFraction(before)
	case "block":
		runtime.SetBlockProfileRate(int(blockRate))
		defer runtime.SetBlockProfileRate(0) // the runtime does not report the earlier rate
	}
	if d == 0 {
		return k.writeTotals(out)
	}
	return k.writeChange(ctx, d, out)
}

// writeTotals uses the binary format. The text format of goroutines has the arguments of calls, which may be user data.
func (k Kind) writeTotals(out io.Writer) error {
	if k.Name == "heap" || k.Name == "allocs" {
		runtime.GC() // these profiles date from the last collection
	}
	return pprof.Lookup(k.Name).WriteTo(out, 0)
}

func (k Kind) totals() (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := k.writeTotals(&encoded); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}

func (k Kind) writeChange(ctx context.Context, d time.Duration, out io.Writer) error {
	before, err := k.totals()
	if err != nil {
		return err
	}
	if clock.Sleep(ctx, d) != nil {
		return context.Cause(ctx)
	}
	after, err := k.totals()
	if err != nil {
		return err
	}
	before.Scale(-1)
	change, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return err
	}
	change.DurationNanos = after.TimeNanos - before.TimeNanos
	return change.Write(out)
}

func recordTrace(ctx context.Context, d time.Duration, out io.Writer, limit int) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if trace.Start(&traceWriter{out, limit, cancel}) != nil {
		return ErrBusy
	}
	_ = clock.Sleep(ctx, d) // the cause is read after Stop, whose last writes can exceed the limit too
	trace.Stop()
	return context.Cause(ctx)
}

// traceWriter cancels a trace at its limit, because the runtime ignores the errors of writes.
type traceWriter struct {
	out    io.Writer
	left   int
	cancel context.CancelCauseFunc
}

// Write implements io.Writer.
func (w *traceWriter) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left < 0 {
		w.cancel(ErrTooLarge)
		return 0, ErrTooLarge
	}
	return w.out.Write(p)
}
