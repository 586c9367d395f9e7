package connlimit

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
)

// Dismissed is the message for a request that Begin has refused.
const Dismissed = "the node is leaving the cluster; nothing was done, use another node"

const drainPoll = 10 * time.Millisecond

// Begin reports whether a request for data may run. If so, End must follow.
func (l *Limit) Begin(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.dismissed {
		l.working[c]++
	}
	return !l.dismissed
}

// End records the end of a request.
func (l *Limit) End(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.working[c]--; l.working[c] == 0 {
		delete(l.working, c)
	}
}

// Dismiss refuses requests for data until Resume, and returns once the running ones have ended, or ctx has.
func (l *Limit) Dismiss(ctx context.Context) error {
	for len(l.refuseWork()) > 0 {
		if err := clock.Sleep(ctx, drainPoll); err != nil {
			return err
		}
	}
	return nil
}

// Interrupt cuts off the requests that have outlasted Dismiss.
func (l *Limit) Interrupt() {
	for _, c := range l.refuseWork() {
		HangUp(c)
	}
}

// Resume reverses Dismiss and EndKeepAlive.
func (l *Limit) Resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dismissed = false
	l.noKeepAlive.Store(false)
}

func (l *Limit) refuseWork() (busy []net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dismissed = true
	return slices.Collect(maps.Keys(l.working))
}
