package distributed

import (
	"testing"
	"time"
)

func TestStepsFollowTheirSlowestOperator(t *testing.T) {
	var p pace
	for _, c := range []struct {
		shortStep   time.Duration // of the slowest operator
		steps, want int
	}{
		{time.Microsecond, stepsInSample, maxStretch},
		{stepTime, 1, 1},
		{stepTime / 3, 5 * stepsInSample, 3},
		{10 * stepTime, 5 * stepsInSample, 1},
	} {
		for i := range c.steps {
			if i%4 == 0 {
				p.steps.note(c.shortStep * time.Duration(p.Stretch()))
			} else {
				p.steps.note(0)
			}
		}
		if p.Stretch() != c.want {
			t.Errorf("steps of %v are stretched %d times, want %d", c.shortStep, p.Stretch(), c.want)
		}
	}
}
