package clock

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestOnlyKeptDraftsRaiseTheCeiling(t *testing.T) {
	wall := newWall(noon)
	var stored atomic.Int64
	c := mustNew(t, Options{Wall: wall.now, Mono: wall.mono, Persist: persistTo(&stored)})
	defer c.Close()
	first, second := c.Draft(), c.Draft()
	if second <= first || stored.Load() != 0 {
		t.Errorf("drafts %+d and %+d, and the ceiling %d", first-noon, second-noon, stored.Load())
	}
	if c.Keep(); stored.Load() < second {
		t.Errorf("the ceiling is %+d from a kept draft", stored.Load()-second)
	}
	if draft, now := c.Draft(), c.Now(); now <= draft || c.Draft() <= now {
		t.Errorf("drafts and timestamps are out of order: %+d, %+d", draft-noon, now-noon)
	}
}

// A statement takes its timestamp, the clock is corrected, and then the statement writes.
func TestADraftIsWithdrawnUnlessItWasKept(t *testing.T) {
	for _, kept := range []bool{false, true} {
		m := newMachine(t, noon+time.Hour.Microseconds(), 0)
		draft := m.Draft()
		if kept {
			m.Keep()
		}
		m.Seconds()
		m.wall.jump(-time.Hour)
		m.asks()
		m.Keep()
		if m.IsWithdrawn(draft) == kept || (m.Draft() > draft) != kept || m.Seconds() != noon/1e6 {
			t.Errorf("kept %t: withdrawn %t, next %+d, seconds %+d", kept, m.IsWithdrawn(draft), m.Draft()-draft, m.Seconds()-noon/1e6)
		}
		if m.IsWithdrawn(m.Draft()) {
			t.Errorf("kept %t: a new draft is withdrawn", kept)
		}
	}
}

// While timestamps stand, drafts can pass the short lead of a ceiling.
func TestNowAfterManyDrafts(t *testing.T) {
	m := newMachine(t, noon, noon+time.Hour.Microseconds())
	var draft int64
	for range 2 * shortLead.Microseconds() {
		draft = m.Draft()
	}
	if now := m.Now(); now != draft+1 {
		t.Errorf("Now gave %+d from the last draft", now-draft)
	}
}
