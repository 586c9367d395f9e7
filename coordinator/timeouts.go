package coordinator

import "time"

// Timeouts are those in force: at first Options'.
type Timeouts struct{ Write, Read, Range time.Duration }

// Timeouts returns those in force.
func (c *Coordinator) Timeouts() Timeouts { return *c.timeouts.Load() }

// SetTimeouts changes them for requests that begin from now on.
func (c *Coordinator) SetTimeouts(t Timeouts) { c.timeouts.Store(&t) }
