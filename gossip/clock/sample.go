package clock

// Settled reports whether only another node's disagreement could make Judge change anything: a majority has agreed with
// this clock, which has not jumped since, and its timestamps follow its time.
func (c *HLC) Settled() bool {
	c.Check()
	return c.Proven() && c.agreed.Load() && c.Doubt() == nil && c.Trusted() == nil && !c.isBehind()
}

// Contradicts reports whether a reading is a reason to Judge a settled clock by all members. A node with another wall
// clock that has already yielded is none, because it makes no other node yield.
func (c *HLC) Contradicts(r Reading) bool {
	at := c.mono().Microseconds()
	if !within(c.ownTime()-at-r.wall, c.maxSkew) {
		return !r.Distrusted
	}
	return !within(c.Stamp()-at-r.stamp, c.maxSkew)
}
