package clock

import "time"

// tentativeLife is how long after it was given a tentative timestamp is expected to be written, at most.
const tentativeLife = 10 * time.Minute

// Tentative is Now for a timestamp that may never be written, as of a read, or of a write that can still be refused. Call
// Keep before anything is stored with it.
//
// While no other node has agreed with this clock, its time may be wrong. Then the timestamp raises no ceiling, and is
// withdrawn if the wall clock is corrected. So only a node that has written with a fast clock stays ahead. The timestamp is
// above all earlier ones and below all later ones, but may equal one that Now gives at the same moment.
func (c *HLC) Tentative() int64 {
	for !c.agreed.Load() && c.distrust.Load() == nil {
		newest := c.tentative.Load()
		next := max(newest+1, c.last.Load()+1, c.ownTime())
		// If a node has agreed meanwhile, another caller may have got the same timestamp from Now.
		if c.tentative.CompareAndSwap(newest, next) && !c.agreed.Load() {
			return next
		}
	}
	return c.Now()
}

// Keep makes all tentative timestamps as binding as those of Now: the clock stays above them, also after a restart.
func (c *HLC) Keep() {
	newest := c.tentative.Load()
	if newest == 0 {
		return
	}
	c.lift(newest)
	for waited := true; waited && newest >= c.extend.Load(); {
		waited = c.raise(newest)
	}
}

// HasWithdrawn reports whether IsWithdrawn can be true of any timestamp. It costs one atomic load.
func (c *HLC) HasWithdrawn() bool { return c.withdrawn.Load() != 0 }

// IsWithdrawn reports whether a timestamp may be a tentative one from before the wall clock was corrected. Nothing may be
// written with it, because later timestamps are lower. REQUIRES: Keep was called first.
func (c *HLC) IsWithdrawn(timestamp int64) bool {
	newest := c.withdrawn.Load()
	return timestamp <= newest && timestamp > newest-tentativeLife.Microseconds() &&
		timestamp > max(c.last.Load(), c.ownTime()+c.maxSkew.Microseconds())
}

// withdrawTentative lets tentative timestamps go on from the time that was set back. REQUIRES: comparing.
func (c *HLC) withdrawTentative(now int64) {
	if newest := c.tentative.Load(); newest > now {
		c.withdrawn.Store(newest) // before Keep can miss it
		atLeast(&c.withdrawn, c.tentative.Swap(now-1))
	}
}
