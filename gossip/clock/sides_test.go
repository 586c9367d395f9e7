package clock

import (
	"errors"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestExactlyOneSideOutweighsTheOther(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		draw := func() side {
			nodes := rapid.IntRange(1, 6).Draw(rt, "nodes")
			return side{nodes, rapid.IntRange(0, nodes/2).Draw(rt, "datacenters"), rapid.IntRange(-nodes, nodes).Draw(rt, "credit")}
		}
		early, late := draw(), draw()
		members := early.nodes + late.nodes + rapid.IntRange(0, 3).Draw(rt, "silent")
		if early.outweighs(late, members, false) == late.outweighs(early, members, true) {
			rt.Fatalf("%+v and %+v of %d members come to different results", early, late, members)
		}
	})
}

// Of two nodes, the one that restarts with a wrong clock yields, and the other goes on.
func TestAProvenClockWinsATie(t *testing.T) {
	for _, wrong := range []time.Duration{time.Hour, -time.Hour} {
		proven := newMachine(t, noon, 0)
		proven.asks(newMachine(t, noon, 0))
		restarted := newMachine(t, noon+wrong.Microseconds(), 0)
		for range 2 {
			if own, other := proven.asks(restarted).Trust, restarted.asks(proven).Trust; own != nil || other == nil {
				t.Errorf("%v off: the proven clock: %v; the wrong one: %v", wrong, own, other)
			}
		}
	}
}

func TestASideThatHasYieldedMakesNobodyYield(t *testing.T) {
	slow := newMachine(t, noon-time.Hour.Microseconds(), 0)
	slow.asks(newMachine(t, noon, 0), newMachine(t, noon, 0))
	restarted := newMachine(t, noon, 0)
	for range 2 {
		if own, other := restarted.asks(slow).Trust, slow.asks(restarted).Trust; own != nil || other == nil {
			t.Errorf("the right clock: %v; the slow one: %v", own, other)
		}
	}
}

func TestAMajorityThatIsBehindItsDataYields(t *testing.T) {
	right := newMachine(t, noon, 0)
	a, b := newMachine(t, noon-time.Hour.Microseconds(), noon), newMachine(t, noon-time.Hour.Microseconds(), noon)
	for range 2 {
		if a.asks(b, right).Trust == nil || b.asks(a, right).Trust == nil || right.asks(a, b).Trust != nil {
			t.Errorf("the slow clocks: %v and %v; the right one: %v", a.Trusted(), b.Trusted(), right.Trusted())
		}
	}
}

// All members have agreed that their clocks were set back. One that comes with another time doesn't stop them.
func TestClocksThatAllStandOutweighALaterOne(t *testing.T) {
	a, b, c := setBack(t)
	judgeAll(a, b, c)
	judgeAll(a, b, newMachine(t, noon+time.Hour.Microseconds(), 0))
	mustAgree(t, a, b)
}

func TestAClockStaysAboveWhatItHasAdmitted(t *testing.T) {
	wall, ceiling := newWall(noon-time.Hour.Microseconds()), int64(0)
	c := New(Options{Wall: wall.now, Mono: wall.mono, Persist: func(us int64) error { ceiling = us; return nil }})
	defer c.Close()
	c.Judge(1, []Reading{c.Read("right", noon, noon, 0)})
	if err := errors.Join(c.Admit(noon), c.SaveAdmitted()); err != nil || ceiling != noon {
		t.Errorf("the ceiling is %+d: %v", ceiling-noon, err)
	}
	wall.advance(2 * silence)
	if c.Judge(1, nil).Trust == nil {
		t.Error("trusted again, because nobody answers")
	}
	if v := c.Judge(0, nil); v.Trust != nil || c.Now() <= noon {
		t.Errorf("as the only member: %v, Now %+d", v.Trust, c.Now()-noon)
	}
}
