package native

import (
	"time"
)

// leastQueued is how many requests of a connection may wait however slowly others end.
const leastQueued = 2

// backlog says when a request isn't worth queueing.
//
// A burst is no overload: all of it is queued. But once a request has waited out its time, and until a worker finds nothing to do, more comes than ends. A queue that is
// filled then only makes its answers late, and gives the collector more to look through. So connections share as many places as requests were begun in half that time
// (Little's law), and who has its part is refused at once.
type backlog struct {
	timeout     time.Duration
	standing    bool
	since       time.Time // the window began
	begun, pace int       // requests in this window, and in the one before
}

// late notes that a request has its turn, and reports whether it has waited too long.
func (b *backlog) late(arrived time.Time) bool {
	if arrived.IsZero() {
		return false
	}
	now := time.Now()
	if age := now.Sub(b.since); age >= b.timeout/2 {
		b.since, b.pace, b.begun = now, int(float64(b.begun)*float64(b.timeout/2)/float64(max(age, 1))), 0
	}
	if now.Sub(arrived) > b.timeout {
		b.standing = true
		return true
	}
	b.begun++
	return false
}

// full reports whether a connection has its part, with so many requests queued while so many connections have any.
func (b *backlog) full(queued, connections int) bool {
	return b.standing && queued >= max(leastQueued, max(b.pace, b.begun)/max(connections, 1))
}
