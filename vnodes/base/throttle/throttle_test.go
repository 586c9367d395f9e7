package throttle

import (
	"testing"
	"time"
)

func TestCharge(t *testing.T) {
	var b Bucket
	now := time.Unix(0, 0)
	for _, step := range []struct {
		name  string
		after time.Duration
		n     int
		rate  float64
		want  time.Duration
	}{
		{"the first charge waits", 0, 500, 1000, 500 * time.Millisecond},
		{"debts add up", 0, 4500, 1000, 5 * time.Second},
		{"a new rate keeps the debt", time.Second, 100, 100, 5 * time.Second},
		{"no limit", 0, 100, 0, 0},
		{"a pause saves nothing", time.Hour, 1, 0.5, 2 * time.Second},
	} {
		now = now.Add(step.after)
		if got := b.Charge(now, step.n, step.rate); got != step.want {
			t.Errorf("%s: wait %s, want %s", step.name, got, step.want)
		}
	}
}
