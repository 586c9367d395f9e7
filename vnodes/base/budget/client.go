package budget

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// slowAfter is how long a node waits for a client, in all, before it counts the client as slow.
const slowAfter = time.Second

// The most memory of a client that may use all of the share. Admit has the lower bound, because it can refuse politely.
const (
	smallClient   = 8 << 20
	smallAdmitted = 1 << 20
)

// slowShare returns the memory that the slow clients of all ports may hold together when one more comes. The rest is for
// other requests. Large clients leave a part of the share to small ones.
func (p *Pool) slowShare(small bool) int64 {
	if small {
		return p.Total / 4 * 3
	}
	return p.Total / 8 * 5
}

// SlowBytes returns the memory that slow clients hold.
func (p *Pool) SlowBytes() int64 { return p.slow.Load() }

// HungUp returns the number of slow clients that were disconnected.
func (p *Pool) HungUp() int64 { return p.hungUp.Load() }

// Client watches the memory that a node holds while it waits for one client to send or to read. A slow client's memory
// counts towards a share of the pool. A client that would exceed the share is disconnected, unless it is the only one.
// Those that have their place keep it.
//
// The exported fields don't change after the first use. A Client is safe for concurrent use.
type Client struct {
	Pool   *Pool        // nil: there is no limit
	Holds  func() int64 // the bytes that the node holds for the client now
	HangUp func()       // it must not wait
	// Slow, if not nil, hears when a slow client begins and ends to make the node wait. It may hear either repeatedly.
	Slow func(waiting bool)

	engaged atomic.Bool // there was a Wait or Admit since Done

	mu      sync.Mutex
	timer   *time.Timer
	waits   int // that have not ended
	since   time.Time
	waited  time.Duration // before since
	slow    bool
	counted int64 // its part of Pool.slow; negative after HangUp
}

// Wait begins a wait for the client, which Resume ends.
func (c *Client) Wait() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waits++; c.waits > 1 {
		return
	}
	c.engaged.Store(true)
	c.since = time.Now()
	next := slowAfter - c.waited
	if next <= 0 {
		next = slowAfter
		c.judge()
	}
	if c.timer == nil {
		c.timer = time.AfterFunc(next, c.stillWaiting)
	} else {
		c.timer.Reset(next)
	}
}

// Resume ends a wait.
func (c *Client) Resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waits == 0 { // Done has ended it
		return
	}
	if c.waits--; c.waits == 0 {
		c.timer.Stop()
		if c.waited += time.Since(c.since); c.slow && c.Slow != nil {
			c.Slow(false)
		}
	}
}

func (c *Client) stillWaiting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waits == 0 {
		return
	}
	if c.waited+time.Since(c.since) >= slowAfter { // else the timer was that of an earlier wait
		c.judge()
	}
	c.timer.Reset(slowAfter) // responses may pile up behind the one that waits
}

// judge counts a slow client, or hangs up. REQUIRES: mu is held.
func (c *Client) judge() {
	if c.slow = true; c.Slow != nil {
		c.Slow(true)
	}
	if c.counted >= 0 && !c.count(smallClient) {
		c.Pool.hungUp.Add(1)
		c.Pool.slow.Add(-c.counted)
		c.counted = -1
		c.HangUp()
	}
}

// count reports whether what the client holds fits into the share. REQUIRES: mu is held, and counted is not negative.
func (c *Client) count(small int64) bool {
	if c.Pool == nil {
		return true
	}
	holds := drawn(c.Holds())
	more := holds - c.counted
	if all := c.Pool.slow.Add(more); more > 0 && all > holds && all > c.Pool.slowShare(holds <= small) {
		c.Pool.slow.Add(-more)
		return false
	}
	c.counted = holds
	return true
}

// Admit counts the client as slow from now on, or returns an ErrBusy in place of hanging up.
func (c *Client) Admit() error {
	if c.Holds() <= step {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.engaged.Store(true)
	if c.waited = slowAfter; c.counted < 0 || !c.count(smallAdmitted) {
		c.Pool.refused.Add(1)
		return fmt.Errorf("%w: transfers and slow clients hold their share of it (%s); try again later",
			ErrBusy, describe(c.Pool.TotalSetting, c.Pool.Total))
	}
	return nil
}

// Done says that the node holds nothing for the client any more. The Client can then be used again.
func (c *Client) Done() {
	if !c.engaged.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.engaged.Store(false)
	if c.waits > 0 {
		c.timer.Stop()
	}
	if c.counted > 0 {
		c.Pool.slow.Add(-c.counted)
	}
	c.waits, c.waited, c.slow, c.counted = 0, 0, false, 0
}

// WaitIfLarge is Wait, or Done if the client holds too little to count. Only then it returns false, and needs no Resume.
func (c *Client) WaitIfLarge() bool {
	if c.Holds() < step {
		c.Done()
		return false
	}
	c.Wait()
	return true
}

// Read reads from the client, and waits only if it is large.
func (c *Client) Read(r io.Reader, p []byte) (int, error) {
	if c.WaitIfLarge() {
		defer c.Resume()
	}
	return r.Read(p)
}
