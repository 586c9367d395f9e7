package distributed

import (
	"iter"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// spareCoroutines is how many are kept between queries.
var spareCoroutines = sizes.Vary("distributed.spareCoroutines", 32, 1)

// coroutine runs one job after the other. Switching to it wakes no thread, and its stack has grown already.
type coroutine struct {
	job   func()
	next  func() (ended, ok bool)
	yield func(ended bool) bool
	stop  func()
}

// resume runs the job until it pauses or ends.
func (c *coroutine) resume() (ended bool) {
	ended, _ = c.next()
	return ended
}

// pause is called by the job. It returns at the next resume.
func (c *coroutine) pause() { c.yield(false) }

// takeCoroutine REQUIRES: mu is held.
func (r *Runner) takeCoroutine() (c *coroutine) {
	if n := len(r.mu.spare); n > 0 {
		c, r.mu.spare = r.mu.spare[n-1], r.mu.spare[:n-1]
		return c
	}
	c = &coroutine{}
	c.next, c.stop = iter.Pull(func(yield func(bool) bool) {
		for c.yield = yield; ; {
			if c.job(); !yield(true) {
				return
			}
		}
	})
	return c
}

// leaveCoroutine takes one whose job has ended. REQUIRES: mu is held.
func (r *Runner) leaveCoroutine(c *coroutine) {
	if c.job = nil; len(r.mu.spare) < spareCoroutines {
		r.mu.spare = append(r.mu.spare, c)
	} else {
		c.stop()
	}
}

// stopCoroutines REQUIRES: no query runs or can begin.
func (r *Runner) stopCoroutines() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.mu.spare {
		c.stop()
	}
	r.mu.spare = nil
}
