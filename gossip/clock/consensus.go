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
// accepts the timestamps of the nodes that outweigh it, and follows them only if it is trusted again.
func (c *HLC) Admit(seen int64) error {
	limit := c.maxSkew.Microseconds()
	if behind := c.consensus.Load() != nil && seen-c.Time() <= limit && seen-c.Stamp() > limit; !behind {
		if err := c.Update(seen); err != nil {
			return err
		}
	}
	atLeast(&c.admitted, seen)
	return nil
}

// SaveAdmitted raises the ceiling to the newest timestamp that Admit has accepted. So a node that has only stored other
// nodes' writes starts above them too, and can tell that its clock is slow. It adds no lead: nodes that restart in turn
// would push each other ahead.
func (c *HLC) SaveAdmitted() error {
	c.saving <- struct{}{}
	defer func() { <-c.saving }()
	if c.admitted.Load() <= c.saved {
		return nil
	}
	return c.save(0)
}

// save persists a ceiling, or the newest admitted timestamp if that is higher. REQUIRES: saving.
func (c *HLC) save(ceiling int64) error {
	ceiling = max(ceiling, c.admitted.Load())
	err := c.persist(ceiling)
	if err == nil {
		c.saved = ceiling
	}
	return err
}

// isBehind reports whether this node's time is far behind a timestamp that it has given or stored.
func (c *HLC) isBehind() bool {
	return max(c.last.Load(), c.admitted.Load())-c.ownTime() > c.maxSkew.Microseconds()
}
