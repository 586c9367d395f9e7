package window

import (
	"testing"
	"time"
)

// A window fills a link, and keeps the queue before the link near one round trip.
func TestWindowFollowsTheLink(t *testing.T) {
	const least, most = 4, 256
	for name, c := range map[string]struct {
		roundTrip, perMessage time.Duration
		from, to              int
	}{
		"a LAN":            {200 * time.Microsecond, time.Microsecond, least, least},
		"an unknown delay": {0, time.Microsecond, least, least},
		"a distant link":   {80 * time.Millisecond, 2 * time.Millisecond, 40, 90},
		"a fast link":      {80 * time.Millisecond, time.Microsecond, most, most},
		"a slow link":      {80 * time.Millisecond, time.Second, least, least},
	} {
		w := New(least, most)
		for range 1000 {
			latency := max(c.roundTrip, time.Duration(w.Size())*c.perMessage)
			w.Answered(latency, c.roundTrip)
			if c.roundTrip > 0 {
				w.Answered(latency, latency) // pings wait in the same queue
			}
		}
		if w.Size() < c.from || w.Size() > c.to {
			t.Errorf("%s: %d messages, want %d to %d", name, w.Size(), c.from, c.to)
		}
		for range 8 {
			w.Failed()
		}
		if w.Size() != least {
			t.Errorf("%s: %d messages after failures", name, w.Size())
		}
	}
}
