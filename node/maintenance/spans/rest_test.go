package spans

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
)

func TestAnIdleBalancerWaitsLongerInALargerCluster(t *testing.T) {
	var requests int64
	b := &Balancer{idle: true, askedAt: time.Now().Add(-5 * time.Hour)}
	b.TakeLoad = func() (int64, []coordinator.LoadSample) { return requests, nil }
	if !b.rests(100, time.Hour) || b.rests(50, time.Hour) || b.rests(3, time.Hour) {
		t.Error("five intervals are the pause of 50 members")
	}
	if requests = 1; b.rests(100, time.Hour) {
		t.Error("it rests after a request")
	}
	if requests, b.ringSince = 0, time.Now(); b.rests(100, time.Hour) {
		t.Error("it rests after a change of the ring")
	}
}

func TestMovesWaitOnlyForWorkThatBeganEarly(t *testing.T) {
	for _, c := range []struct {
		working, ring time.Duration
		want          bool
	}{
		{0, time.Minute, false},
		{time.Second, time.Minute, true},
		{55 * time.Minute, time.Hour, true},
		{45 * time.Minute, time.Hour, false},
		{longestYield, longestYield, false},
	} {
		if yields(&report{Working: c.working}, c.ring, time.Minute) != c.want {
			t.Errorf("work of %v under a ring of %v: want %t", c.working, c.ring, c.want)
		}
	}
}
