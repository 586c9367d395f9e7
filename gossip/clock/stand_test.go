package clock

import (
	"testing"
	"time"
)

// setBack gives three machines that have stamped at noon, and whose wall clocks show an hour less. None has judged that yet.
func setBack(t *testing.T) (a, b, c *machine) {
	a, b, c = newMachine(t, noon, 0), newMachine(t, noon, 0), newMachine(t, noon, 0)
	for _, m := range []*machine{a, b, c} {
		m.Now()
		m.wall.jump(-time.Hour)
	}
	return a, b, c
}

func judgeAll(a, b, c *machine) {
	a.asks(b, c)
	b.asks(a, c)
	c.asks(a, b)
}

// mustAgree fails unless all are trusted and take each other's timestamps.
func mustAgree(t *testing.T, all ...*machine) {
	t.Helper()
	for _, from := range all {
		if err := from.Trusted(); err != nil {
			t.Fatal(err)
		}
		for _, to := range all {
			if err := to.Update(from.Now()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestSetBackTwice(t *testing.T) {
	a, b, c := setBack(t)
	judgeAll(a, b, c)
	for _, m := range []*machine{a, b, c} {
		m.wall.jump(-time.Minute)
		m.Accept(-time.Minute) // all at once
	}
	judgeAll(a, b, c)
	mustAgree(t, a, b, c)
}

func TestOneLearnsLateThatAllWereSetBack(t *testing.T) {
	a, b, c := setBack(t)
	a.asks(b, c)
	b.asks(a, c)
	for _, m := range []*machine{a, b, c} {
		m.wall.advance(time.Minute)
	}
	judgeAll(c, a, b)
	judgeAll(c, a, b)
	mustAgree(t, a, b, c)
}

// Timestamps that stand still grow by a microsecond each: six million are more than MaxSkew.
func TestManyWritesWhileTimestampsStand(t *testing.T) {
	a, b, c := setBack(t)
	judgeAll(a, b, c)
	for range 6 {
		for range 1_000_000 {
			a.Now()
		}
		mustAgree(t, a, b, c)
	}
}

func TestWhoStandsFarAheadIsNotFollowed(t *testing.T) {
	a, b, _ := setBack(t)
	c := newMachine(t, noon-time.Hour.Microseconds(), noon+24*time.Hour.Microseconds())
	judgeAll(a, b, c)
	if ahead := a.Now() - noon; !within(ahead, time.Second) || c.Trusted() == nil {
		t.Errorf("timestamps are %s from noon; the one a day ahead: %v", span(ahead), c.Trusted())
	}
}

// A majority of the wall clocks jumps ahead and comes back. Only one node has followed, and it was never trusted there.
func TestAJumpThatNobodyStampedWithIsForgotten(t *testing.T) {
	a, b, c := newMachine(t, noon, 0), newMachine(t, noon, 0), newMachine(t, noon, 0)
	a.Now()
	a.wall.jump(time.Hour)
	b.wall.jump(time.Hour)
	if a.asks(b, c); a.Doubt() != nil || a.Trusted() == nil {
		t.Fatalf("want the jump followed and not trusted, got %v and %v", a.Doubt(), a.Trusted())
	}
	a.wall.jump(-time.Hour)
	b.wall.jump(-time.Hour)
	judgeAll(a, b, c)
	mustAgree(t, a, b, c)
}
