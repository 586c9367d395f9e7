package clock

import (
	"context"
	"errors"
	"time"
)

const (
	// checkWait is how long after its start a clock counts as unchecked, at most. NTP has corrected it by then, or won't.
	checkWait = 5 * time.Minute
	checkPoll = 100 * time.Millisecond
	// contactWait is how long a write waits for the clocks to be compared, at most. It allows for a comparison that gets
	// no answer, and for the next one.
	contactWait = 3 * time.Second
	contactPoll = time.Millisecond
)

// ErrCorrected reports that a statement began with a time that the clock has given up since.
var ErrCorrected = errors.New("this node's clock was corrected while the statement ran")

// Unchecked reports whether the time may be wrong without this node knowing, and nothing has been written with it yet.
// Background work must not be the first to write then: the clock would stay ahead after its correction.
func (c *HLC) Unchecked() bool {
	return !c.agreed.Load() && c.distrust.Load() == nil && c.stored.Load() == 0 && c.mono()-c.started < checkWait
}

// AwaitCheck waits while the clock is Unchecked, unless the cluster has no other node that could check it. It returns
// ctx's error.
func (c *HLC) AwaitCheck(ctx context.Context) error {
	for ctx.Err() == nil && c.Unchecked() && !c.alone.Load() {
		_ = Sleep(ctx, checkPoll) // returned below
	}
	return ctx.Err()
}

// NoteContact records that another node can be reached, so that a comparison of the clocks is about to follow.
func (c *HLC) NoteContact() { c.contacted.Store(true) }

// NeedsComparison reports whether the clock is Unchecked, and the cluster has another node that could check it.
func (c *HLC) NeedsComparison() bool { return !c.alone.Load() && c.Unchecked() }

// AwaitsComparison reports whether the clock NeedsComparison, and such a node has been reached.
func (c *HLC) AwaitsComparison() bool { return c.NeedsComparison() && c.contacted.Load() }

// AdmitWrite returns why a statement may not write with this clock, or nil. It waits while AwaitsComparison is true,
// because a single write with a fast clock would keep the node from writing until that time has come.
func (c *HLC) AdmitWrite() error {
	if !c.AwaitsComparison() {
		return c.Trusted()
	}
	base := c.base.Load()
	for begun := time.Now(); c.AwaitsComparison(); time.Sleep(contactPoll) {
		if time.Since(begun) >= contactWait {
			c.contacted.Store(false) // the node is gone again, and further writes need not wait
		}
	}
	if err := c.Trusted(); err != nil || within((c.base.Load()-base)/1000, c.maxSkew) {
		return err
	}
	return ErrCorrected
}

// BeforeStart returns a timestamp that no earlier process of this node has passed. It takes no timestamp, and a wrong
// clock doesn't raise it. The time of the start counts too, because storing a ceiling can fail.
func (c *HLC) BeforeStart() int64 {
	if c.Unchecked() {
		return c.ceiling
	}
	return max(c.ceiling, c.Time()-(c.mono()-c.started).Microseconds())
}

// Report returns the wall clock and the Stamp for another node to judge by, µs. A clock whose wall clock was corrected
// before it wrote anything leaves out its former time. The other node would take that for timestamps that stand, and follow.
func (c *HLC) Report() (wall, stamp int64) {
	c.Check()
	wall, stamp = c.Wall(), c.Stamp()
	if !c.agreed.Load() && c.stored.Load() == 0 && c.doubt.Load() != nil {
		stamp = min(stamp, max(wall, c.ceiling))
	}
	return wall, stamp
}
