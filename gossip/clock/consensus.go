package clock

import "slices"

// overrule makes Time follow the median of other nodes' times, because this node's own time is wrong. Without answers,
// Time is this node's own again.
func (c *HLC) overrule(by []Reading) {
	before := c.Time()
	if len(by) == 0 {
		c.consensus.Store(nil)
	} else {
		times := make([]int64, len(by))
		for i, r := range by {
			times[i] = r.time()
		}
		slices.Sort(times)
		c.consensus.Store(&times[(len(times)-1)/2])
	}
	if before-c.Time() > c.maxSkew.Microseconds() {
		c.seconds.Store(0)
	}
}

// Time is the time for what expires or grows old, in microseconds since 1970: the wall clock without its jumps. While this
// node's clock is not trusted, it is the time of the nodes that outweigh it, so that a wrong clock neither hides nor removes
// live data.
func (c *HLC) Time() int64 {
	if at := c.consensus.Load(); at != nil {
		return *at + c.mono().Microseconds()
	}
	return c.ownTime()
}

// Admit is Update for a replica that is about to store another node's write. A node that knows that its clock is behind
// accepts the timestamps of the nodes that outweigh it, without following them.
func (c *HLC) Admit(seen int64) error {
	if c.consensus.Load() != nil && seen-c.Time() <= c.maxSkew.Microseconds() && seen-c.Stamp() > c.maxSkew.Microseconds() {
		return nil
	}
	return c.Update(seen)
}
