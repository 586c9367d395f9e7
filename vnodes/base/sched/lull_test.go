package sched

import (
	"testing"
	"time"
)

func TestMaintenanceGetsLongerSlicesBetweenRareRequests(t *testing.T) {
	for _, c := range []struct {
		class      Class
		lull, want time.Duration
	}{
		{Maintenance, pollEvery, pollEvery},
		{Maintenance, 8 * pollEvery, 2 * pollEvery},
		{Maintenance, memory / 2, maxHurriedSlice},
		{Bulk, memory / 2, pollEvery},
	} {
		p, tag := policy{cores: 1, hurriedUntil: memory}, Tag{Class: c.class}
		p.push(c.lull, &waiter{tag: tag, path: pathOf(tag, Level{})})
		if got := p.round(c.lull, 0, nil)[0].cost; got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
