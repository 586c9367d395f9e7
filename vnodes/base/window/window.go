// Package window decides how many messages of a bulk transfer may be in flight to a peer. Hints, streaming and repair
// use it. It imports nothing of nodedb. Start reading at Window.
package window

import "time"

const (
	// Distant is the round trip from which a peer needs more than the smallest window.
	Distant = 2 * time.Millisecond
	// stalled is the least latency at which a window collapses, and stalledTrips the same in round trips.
	stalled      = time.Second
	stalledTrips = 8
)

// Window is the number of messages, each of bounded size, that may be in flight to one peer. It never reads the clock,
// and is not safe for concurrent use.
//
// A message that is answered within two round trips has mostly waited for the distance, so the window grows by one: it
// doubles in each round trip. A slower message has mostly waited for the link, a disk, a CPU or a throttle. More
// messages would only lengthen that queue, so the window shrinks.
//
// Rejected: a window computed from the round trip and an assumed bandwidth. On a slow link its messages time out.
type Window struct {
	least, most int
	halves      int           // twice the size
	roundTrip   time.Duration // the shortest seen, because the transfer's own queue lengthens later ones
}

// New returns a window that starts at its least size. Make one for each transfer, since routes change.
func New(least, most int) Window {
	return Window{least: least, most: max(least, most), halves: 2 * least}
}

// Size returns how many messages may be in flight.
func (w *Window) Size() int { return w.halves / 2 }

// IsDistant reports whether the peer was found to be far enough for the window to grow.
func (w *Window) IsDistant() bool { return w.roundTrip >= Distant }

// Answered takes the latency of a message that succeeded, and the network's round trip to the peer, or 0 if that is
// unknown.
func (w *Window) Answered(latency, roundTrip time.Duration) {
	if roundTrip > 0 && (w.roundTrip == 0 || roundTrip < w.roundTrip) {
		w.roundTrip = roundTrip
	}
	switch {
	case !w.IsDistant() || latency > max(stalled, stalledTrips*w.roundTrip):
		w.halves = 2 * w.least
	case latency > 2*w.roundTrip:
		w.halves = max(w.halves-1, 2*w.least)
	default:
		w.halves = min(w.halves+2, 2*w.most)
	}
}

// Failed takes a message that was lost or refused. It halves the window.
func (w *Window) Failed() { w.halves = max(w.halves/2, 2*w.least) }
