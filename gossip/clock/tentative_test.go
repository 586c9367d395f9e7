package clock

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestOnlyKeptTimestampsRaiseTheCeiling(t *testing.T) {
	wall := newWall(noon)
	var stored atomic.Int64
	c := New(Options{Wall: wall.now, Mono: wall.mono, Persist: persistTo(&stored)})
	defer c.Close()
	first, second := c.Tentative(), c.Tentative()
	if second <= first || stored.Load() != 0 {
		t.Errorf("tentative timestamps %+d and %+d, and the ceiling %d", first-noon, second-noon, stored.Load())
	}
	if c.Keep(); stored.Load() < second {
		t.Errorf("the ceiling is %+d from a kept timestamp", stored.Load()-second)
	}
	if tentative, now := c.Tentative(), c.Now(); now <= tentative || c.Tentative() <= now {
		t.Errorf("timestamps are out of order: %+d, %+d", tentative-noon, now-noon)
	}
}

// A statement takes its timestamp, the clock is corrected, and then the statement writes.
func TestATentativeTimestampIsWithdrawnUnlessItWasKept(t *testing.T) {
	for _, kept := range []bool{false, true} {
		m := newMachine(t, noon+time.Hour.Microseconds(), 0)
		tentative := m.Tentative()
		if kept {
			m.Keep()
		}
		m.Seconds()
		m.wall.jump(-time.Hour)
		m.asks()
		m.Keep()
		if m.IsWithdrawn(tentative) == kept || (m.Tentative() > tentative) != kept || m.Seconds() != noon/1e6 {
			t.Errorf("kept %t: withdrawn %t, next %+d, seconds %+d", kept, m.IsWithdrawn(tentative), m.Tentative()-tentative, m.Seconds()-noon/1e6)
		}
		if m.IsWithdrawn(m.Tentative()) {
			t.Errorf("kept %t: a new timestamp is withdrawn", kept)
		}
	}
}

// While timestamps stand, tentative timestamps can pass the short lead of a ceiling.
func TestNowAfterManyTentativeTimestamps(t *testing.T) {
	m := newMachine(t, noon, noon+time.Hour.Microseconds())
	var tentative int64
	for range 2 * shortLead.Microseconds() {
		tentative = m.Tentative()
	}
	if now := m.Now(); now != tentative+1 {
		t.Errorf("Now gave %+d from the last tentative timestamp", now-tentative)
	}
}

// Another node agrees, and a second caller takes a timestamp, while the first caller reads the time.
func TestTentativeTimestampsDifferAtTheFirstAgreement(t *testing.T) {
	wall := newWall(noon)
	var meanwhile atomic.Pointer[func()]
	c := New(Options{Wall: wall.now, Mono: func() time.Duration {
		if f := meanwhile.Swap(nil); f != nil {
			(*f)()
		}
		return wall.mono()
	}})
	defer c.Close()
	var second int64
	meanwhile.Store(new(func() {
		c.Judge(1, []Reading{c.Read("peer", noon, noon, 0)})
		second = c.Tentative()
	}))
	if first := c.Tentative(); first == second || second == 0 {
		t.Errorf("the callers got %+d and %+d", first-noon, second-noon)
	}
}
