package rpc

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// roundTripSamples is how many pings the delay of a link is taken from.
const roundTripSamples = 4

// health is what pings and dials have shown of one link.
type health struct {
	// roundTrip is the least of the last samples, in nanoseconds. A lost packet or a busy processor doesn't raise it; a
	// longer route or a standing queue does.
	roundTrip atomic.Int64
	broken    atomic.Bool

	mu struct {
		sync.Mutex
		samples [roundTripSamples]int64
		count   int
	}
}

// answered records that the peer has answered a hello or a ping after so many nanoseconds.
func (h *health) answered(after int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.samples[h.mu.count%roundTripSamples] = max(after, 1)
	h.mu.count++
	h.roundTrip.Store(slices.Min(h.mu.samples[:min(h.mu.count, roundTripSamples)]))
	h.broken.Store(false)
}

// mainLink returns the link for small calls by which a peer is judged, or nil.
func (t *TCP) mainLink(id vnodes.HostID) *link {
	l, _ := t.mainLinks.Load(id)
	main, _ := l.(*link)
	return main
}

// offerMainLink is called when a link is dialled, and when it has connected. A peer that has moved has a link for each
// address, and a late call may dial the former one. So a connected link gives way only to another connected link.
func (t *TCP) offerMainLink(l *link) {
	t.choosingMain.Lock()
	defer t.choosingMain.Unlock()
	if main := t.mainLink(l.to.ID); main == nil || !main.connected.Load() || l.connected.Load() {
		t.mainLinks.Store(l.to.ID, l)
	}
}

// RoundTrip implements Transport.
func (t *TCP) RoundTrip(id vnodes.HostID) time.Duration {
	if l := t.mainLink(id); l != nil {
		return time.Duration(l.health.roundTrip.Load())
	}
	return 0
}

// Broken implements Transport. It dials a broken peer again, because callers that avoid the peer never would.
func (t *TCP) Broken(id vnodes.HostID) bool {
	l := t.mainLink(id)
	if l == nil || !l.health.broken.Load() {
		return false
	}
	_, _ = l.connect() // an error says that the pause after the last dial hasn't ended
	return true
}
