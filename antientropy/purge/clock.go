package purge

import (
	"time"
)

const (
	// trustedJump is the largest step forward of the node's clock that purging follows at once. A restart is such a step.
	trustedJump = 10 * time.Minute
	// believedAfter is how long a larger step has to last, in one process, before purging follows it.
	believedAfter = 24 * time.Hour
	// storeClockEvery keeps the stored time near enough that a quick restart is a trusted step.
	storeClockEvery = trustedJump / 2
)

// steadyClock is the time by which horizons are chosen. It follows the node's clock, except through a large jump forward: then it goes on at the
// pace of monotonic time. So a clock that is wrong for some hours carries no horizon into the future, and purges no row before its TTL ends.
// The price is that after a long downtime purging lags by that downtime, for believedAfter. A jump that only makes up for an
// earlier step back is followed at once, because that is the correction of a slow clock.
type steadyClock struct {
	time   int64     // µs
	read   time.Time // when time was right; only its monotonic part counts
	agreed time.Time // when it last followed the node's clock
	stored int64     // the time that was last given to the ledger
	lost   int64     // how far time has stepped back and not forward again, µs
	fell   time.Time // when lost last was 0
}

// newSteadyClock goes on from the time that the last process stored; 0: none did.
func newSteadyClock(last, wall int64) steadyClock {
	if last == 0 {
		return steadyClock{time: wall, read: time.Now(), agreed: time.Now()}
	}
	return steadyClock{time: last, read: time.Now(), agreed: time.Now(), stored: last}
}

// advance returns the time, given what the node's clock shows.
func (c *steadyClock) advance(wall int64) int64 {
	now := time.Now()
	c.time += now.Sub(c.read).Microseconds()
	c.read = now
	if c.lost <= trustedJump.Microseconds() || now.Sub(c.fell) >= believedAfter {
		c.lost, c.fell = 0, now
	}
	if wall-c.latest() <= trustedJump.Microseconds() || now.Sub(c.agreed) >= believedAfter {
		c.time, c.lost, c.agreed = wall, max(0, c.latest()-wall), now
	}
	return c.time
}

// latest is the time as if it had not stepped back. The next process goes on from there.
func (c *steadyClock) latest() int64 { return c.time + c.lost }

// due reports whether the time has to be stored again, and takes it as stored.
func (c *steadyClock) due() bool {
	if c.latest() >= c.stored && c.latest()-c.stored < storeClockEvery.Microseconds() {
		return false
	}
	c.stored = c.latest()
	return true
}

// SteadyTime is the time, in µs, by which this node lets data be removed. It follows no large jump ahead at once.
func (p *Purger) SteadyTime() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now()
}

// now is the steady time, µs. REQUIRES: mu.
func (p *Purger) now() int64 { return p.mu.clock.advance(p.Now()) }
