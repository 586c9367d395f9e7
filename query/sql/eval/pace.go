package eval

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Pace has a run leave time for others. Operators cut their work into steps, and call Run.Checkpoint between them.
type Pace interface {
	// Rest may wait, for the work that was done since the last.
	Rest()
	// Hurried reports whether others wait, so that steps should be short.
	Hurried() bool
	// Stretch returns how many times ShortRows make a short step of the work at hand.
	Stretch() int
	// Wait calls f, which isn't work.
	Wait(f func())
	// End says that the work is done. Afterwards nothing waits.
	End()
}

// Short steps take some tens of microseconds.
const (
	ShortRows   = 256  // that an operator works on
	ShortValues = 1024 // that are only moved
)

// hurriedRows is the size of the smallest step while other requests wait.
var hurriedRows = sizes.Vary("eval.hurriedRows", ShortRows, 1)

// Rest lets other requests run, if the run has a Pace.
func (x *Run) Rest() {
	if x.Pace != nil {
		x.Pace.Rest()
	}
}

// Checkpoint rests if it should, and fails when the query was cancelled.
func (x *Run) Checkpoint() {
	if x.Rest(); x.Ctx.Err() != nil {
		Fail(context.Cause(x.Ctx))
	}
}

func (x *Run) hurried() bool { return x.Pace != nil && x.Pace.Hurried() }

// StepRows is how many rows to work on at a time.
func (x *Run) StepRows() int {
	if x.hurried() {
		return min(hurriedRows*x.Pace.Stretch(), BatchRows)
	}
	return BatchRows
}

// DeliverInSteps gives rows a step at a time, and reports whether more are wanted.
func (x *Run) DeliverInSteps(b *Batch, yield func(*Batch) bool) bool {
	for at, step := 0, x.StepRows(); at < b.N; at += step {
		if x.Checkpoint(); !x.DeliverPart(b.Slice(at, min(at+step, b.N)), yield) {
			return false
		}
	}
	return true
}

// Grow is slices.Grow in short steps.
func Grow[T any](x *Run, list []T, more int) []T {
	if len(list)+more <= cap(list) {
		return list
	}
	return moved(x, list, more)
}

func moved[T any](x *Run, list []T, more int) []T {
	if len(list) < ShortValues {
		return slices.Grow(list, more)
	}
	out := make([]T, len(list), len(list)+max(more, len(list)*3/4))
	if !x.hurried() {
		copy(out, list)
		return out
	}
	for at := 0; at < len(list); at += ShortValues {
		x.Rest()
		copy(out[at:], list[at:min(at+ShortValues, len(list))])
	}
	return out
}

// Deliver passes an operator's batch to its consumer, in short steps if others wait, and reports whether more rows are
// wanted. It skips an empty batch. What was charged for the batch is released afterwards.
func (x *Run) Deliver(b *Batch, yield func(*Batch) bool) bool {
	if x.Checkpoint(); b.N > hurriedRows && x.hurried() && b.N > x.StepRows() {
		return x.handOn(b, func(b *Batch) bool { return x.DeliverInSteps(b, yield) })
	}
	return x.handOn(b, func(b *Batch) bool { return b.N == 0 || yield(b) })
}
