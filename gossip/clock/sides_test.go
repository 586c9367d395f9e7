package clock

import (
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
