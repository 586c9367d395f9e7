package clock

import (
	"context"
	"time"
)

const (
	// checkWait is how long after its start a clock counts as unchecked, at most. NTP has corrected it by then, or won't.
	checkWait = 5 * time.Minute
	checkPoll = 100 * time.Millisecond
)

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
