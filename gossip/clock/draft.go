package clock

import "time"

// draftLife is how long after it was given a draft is expected to be written, at most.
const draftLife = 10 * time.Minute

// Draft is Now for a timestamp that may never be written, as of a read, or of a write that can still be refused. Call Keep
// before anything is stored with it.
//
// While no other node has agreed with this clock, its time may be wrong. Then a draft raises no ceiling, and is withdrawn if the
// wall clock is corrected. So only a node that has written with a fast clock stays ahead. Drafts are above all earlier
// timestamps and below all later ones, but may equal one that Now gives at the same moment.
func (c *HLC) Draft() int64 {
	if c.agreed.Load() || c.distrust.Load() != nil {
		return c.Now()
	}
	for {
		draft := c.draft.Load()
		next := max(draft+1, c.last.Load()+1, c.ownTime())
		if c.draft.CompareAndSwap(draft, next) {
			return next
		}
	}
}

// Keep makes all drafts as binding as the timestamps of Now: the clock stays above them, also after a restart.
func (c *HLC) Keep() {
	draft := c.draft.Load()
	if draft == 0 {
		return
	}
	c.lift(draft)
	for waited := true; waited && draft >= c.extend.Load(); {
		waited = c.raise(draft)
	}
}

// HasWithdrawn reports whether IsWithdrawn can be true of any timestamp. It costs one atomic load.
func (c *HLC) HasWithdrawn() bool { return c.withdrawn.Load() != 0 }

// IsWithdrawn reports whether a timestamp may be a draft from before the wall clock was corrected. Nothing may be written with
// it, because later timestamps are lower. REQUIRES: Keep was called first.
func (c *HLC) IsWithdrawn(timestamp int64) bool {
	newest := c.withdrawn.Load()
	return timestamp <= newest && timestamp > newest-draftLife.Microseconds() &&
		timestamp > max(c.last.Load(), c.ownTime()+c.maxSkew.Microseconds())
}

// withdrawDrafts lets drafts go on from the time that was set back. REQUIRES: comparing.
func (c *HLC) withdrawDrafts(now int64) {
	if draft := c.draft.Load(); draft > now {
		c.withdrawn.Store(draft) // before Keep can miss it
		atLeast(&c.withdrawn, c.draft.Swap(now-1))
	}
}
