package rpc

import (
	"cmp"
	"fmt"
	"time"
)

// sweepStep is the least time between two looks at the deadlines: how late ErrTimeout may be.
const sweepStep = 2 * time.Millisecond

const (
	// MaxWatched is how many main links are pinged while they have no calls. A small cluster thus knows of a broken link
	// before a request needs it, and an idle node of a large cluster pays no more than that.
	MaxWatched = 6
	// watchedFactor is how many times Options.Idle a watched connection stays open without calls.
	watchedFactor = 10
	// trailingPings is for how many intervals after its last call any other main link is pinged.
	trailingPings = 2
)

// keep times out calls, pings, and closes the connection when it is idle. Deadlines are looked at when the earliest
// that there was at the last look has passed, so calls that are answered in time cost no timer each (measured in
// DESIGN.md).
func (c *clientConn) keep() {
	nextPing := c.t.now() + int64(c.t.opts.Ping)
	timer := time.NewTimer(c.t.opts.Ping)
	defer timer.Stop()
	for {
		select {
		case <-c.done:
			if c.watched {
				<-c.t.watched
			}
			return
		case <-c.kick:
		case <-timer.C:
		}
		now := c.t.now()
		next := c.sweep(now)
		if now >= nextPing {
			c.ping(now)
			nextPing = now + int64(c.t.opts.Ping)
		}
		if next == 0 || nextPing < next {
			next = nextPing
		}
		timer.Reset(max(time.Duration(next-now), sweepStep))
	}
}

// sweep fails the calls that are out of time and gives the earliest deadline left.
func (c *clientConn) sweep(now int64) int64 {
	c.mu.Lock()
	if c.mu.next == 0 || c.mu.next > now {
		defer c.mu.Unlock()
		return c.mu.next
	}
	late, next := c.mu.calls.expired(nil, now)
	c.mu.next = next
	c.mu.Unlock()
	c.t.stats.TimedOut.Add(int64(len(late)))
	for _, call := range late {
		call.Done(nil, fmt.Errorf("%w: %s did not answer %s in time", ErrTimeout, c.link.to.Addr, call.Verb))
	}
	return next
}

// ping keeps the connection from falling silent, or closes it when nobody has used it for long.
func (c *clientConn) ping(now int64) {
	c.mu.Lock()
	ready, used, s := c.mu.ready, c.mu.used, c.mu.socket
	var idle, rest bool
	if ready && c.mu.calls.live == 0 {
		restAfter, closeAfter := c.idleLimits()
		idle = now-used > int64(closeAfter)
		rest = c.mu.mayRest && now-used >= int64(restAfter)
	}
	if idle {
		c.mu.ended = true // from here on send dials anew
	}
	c.mu.Unlock()
	if c.link.lane >= laneSpread {
		c.t.link(c.link.to, laneData).noteUse(used) // Its pings show the health of a peer that is in use.
	}
	switch {
	case idle:
		c.abort(errIdle)
	case !ready:
	case !rest:
		c.noteSilence(s.heard.Swap(false))
		c.rested = 0
		c.sendPing(0, now)
	case c.rested <= used || now-c.rested >= restFactor*int64(c.t.opts.Ping):
		c.rested = now
		c.sendPing(pingRest, now)
	case c.pinged.Load() == 0: // the peer owes nothing, so its silence is no failure
		_ = s.renew(time.Now(), 1) // the reader meets the same error
	}
}

// idleLimits returns how long after its last call the connection rests, and when it closes. A main link becomes watched
// if there is room.
func (c *clientConn) idleLimits() (restAfter, closeAfter time.Duration) {
	o := &c.t.opts
	if !c.link.main() {
		return 0, o.Idle
	}
	if !c.watched {
		select {
		case c.t.watched <- struct{}{}:
			c.watched = true
		default:
			return trailingPings * o.Ping, o.Idle
		}
	}
	return watchedFactor * o.Idle, watchedFactor * o.Idle
}

func (c *clientConn) sendPing(code byte, now int64) {
	c.pinged.CompareAndSwap(0, now)
	c.out.bare(kindPing, code, uint64(now))
}

// noteSilence marks the link as broken well before Options.Silence ends the connection.
func (c *clientConn) noteSilence(heard bool) {
	if c.silent += c.t.opts.Ping; heard || c.pinged.Load() == 0 {
		c.silent = 0
	}
	c.link.health.broken.Store(c.silent > c.t.opts.Ping*3/2+c.t.grace(c.link.to.ID)/2)
}

// pong measures the round trip of the oldest unanswered ping.
func (c *clientConn) pong(f *frame) {
	c.backlog.answered(int64(f.id), c.t.now(), c.t.RoundTrip(c.link.to.ID))
	oldest := c.pinged.Load()
	sent := cmp.Or(int64(f.id), oldest)
	if f.code != pongProgress && oldest != 0 && sent >= oldest && c.pinged.CompareAndSwap(oldest, 0) {
		c.link.health.answered(c.t.now() - sent)
	}
}
