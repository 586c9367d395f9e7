package rpc

import (
	"testing"
	"time"
)

// A link of 1 MB/s is offered calls of 10 kB for a minute.
func TestASlowLinkCarriesCallsThatEndInTime(t *testing.T) {
	const size, perCall, roundTrip, timeout = 10_000, 10 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second
	for _, load := range []float64{0.9, 1.2, 3, 10} {
		var b backlog
		var free, probe, pong time.Duration // when the link has sent all; when the probe left, and when it returns
		offered, inTime := 0, 0
		for now := time.Second; now < time.Minute; now += time.Duration(float64(perCall) / load) {
			if offered++; pong != 0 && pong <= now {
				b.answered(int64(probe), int64(pong), roundTrip)
				pong = 0
			}
			ok, probes := b.admit(int64(now), size, timeout, roundTrip)
			if !ok {
				continue
			}
			if free = max(free, now) + perCall; free+roundTrip-now < timeout {
				inTime++
			}
			if probes {
				probe, pong = now, free+roundTrip
			}
		}
		if most := min(offered, int(time.Minute/perCall)); inTime < most*2/3 || load < 1 && inTime < offered {
			t.Errorf("at %.1f times its rate, the link carried %d of a possible %d calls in time", load, inTime, most)
		}
	}
}
