package clock

import (
	"testing"
	"time"
)

func TestWhatEndsUnchecked(t *testing.T) {
	for name, end := range map[string]func(*machine){
		"a peer agrees":    func(m *machine) { m.asks(newMachine(t, noon, 0)) },
		"a peer disagrees": func(m *machine) { m.asks(newMachine(t, noon-time.Hour.Microseconds(), 0)) },
		"a write":          func(m *machine) { m.Keep() },
		"waiting":          func(m *machine) { m.wall.advance(checkWait) },
	} {
		m := newMachine(t, noon, 1)
		m.Tentative()
		if m.Judge(2, nil); !m.Unchecked() || m.BeforeStart() != 1 {
			t.Errorf("before %s: unchecked %t, BeforeStart %d", name, m.Unchecked(), m.BeforeStart())
		}
		if end(m); m.Unchecked() {
			t.Errorf("unchecked after %s", name)
		}
	}
}

// After a quick restart, the timestamps of a slow clock stand near the others'.
func TestASlowClockIsFoundAtItsCeiling(t *testing.T) {
	m := newMachine(t, noon-time.Hour.Microseconds(), noon)
	if v := m.asks(newMachine(t, noon, 0), newMachine(t, noon, 0)); v.Trust == nil || m.Time() != noon {
		t.Errorf("trust: %v, time %+d", v.Trust, m.Time()-noon)
	}
}

// The peer asks before the corrected clock has had its jump confirmed.
func TestNobodyFollowsAFastClockThatWasCorrected(t *testing.T) {
	fast, peer := newMachine(t, noon+time.Hour.Microseconds(), 0), newMachine(t, noon, 0)
	fast.wall.jump(-time.Hour)
	peer.asks(fast)
	fast.asks(peer)
	if a, b := fast.Now()-noon, peer.Now()-noon; !within(a, time.Second) || !within(b, time.Second) {
		t.Errorf("the timestamps are %+d and %+d", a, b)
	}
}

func TestOnlyAClockWithPeersNeedsAComparison(t *testing.T) {
	m := newMachine(t, noon, 0)
	for _, others := range []int{0, 2} {
		if m.Judge(others, nil); m.NeedsComparison() != (others > 0) {
			t.Errorf("with %d other nodes: NeedsComparison is %t", others, m.NeedsComparison())
		}
	}
}
