package purge

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const year = 365 * 24 * time.Hour

func TestClockJumpCarriesNoHorizonIntoTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		c := startWith(t, func() int64 { return time.Now().UnixMicro() + ahead.Load() })
		expiry := time.Now().Add(year / 2).UnixMicro()
		c.after(t, 250, 0, func() {
			for _, m := range c.members {
				m.census = storeapi.Census{Due: expiry, Newest: row.NoDeletion}
			}
		})
		c.after(t, 20, 0, func() { ahead.Store(year.Microseconds()) })
		c.after(t, 20, 0, func() { ahead.Store(0) })
		c.after(t, 40, 3, func() { ahead.Store(year.Microseconds()) }) // a jump that lasts is believed
	})
}

func TestRestartWithAClockThatIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		last := time.Now().UnixMicro()
		for _, step := range []time.Duration{-year, time.Minute, year} {
			wall, want := last+step.Microseconds(), last+step.Microseconds()
			if step > trustedJump {
				want = last
			}
			if c := newSteadyClock(last, wall); c.advance(wall) != want {
				t.Errorf("after a step of %v: %d, want %d", step, c.time, want)
			}
		}
	})
}

func TestTheCorrectionOfASlowClockIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		right, slow := time.Now().UnixMicro(), time.Now().Add(-8*time.Hour).UnixMicro()
		c := newSteadyClock(right, slow)
		c.advance(slow)
		restarted, late := newSteadyClock(c.latest(), right), c
		if c.advance(right) != right || restarted.advance(right) != right {
			t.Errorf("%+d from the right time, and %+d after a restart", c.time-right, restarted.time-right)
		}
		time.Sleep(believedAfter)
		late.advance(slow + believedAfter.Microseconds())
		if wall := time.Now().UnixMicro(); late.advance(wall) == wall {
			t.Error("a jump was followed although the step back had lasted for a day")
		}
	})
}

// An older release may have closed a table a year ahead.
func TestHorizonInTheFutureIsReopened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ahead := start(t), time.Now().Add(year).UnixMicro()
		for range 3 {
			raise := metalog.Raise{Table: 1, From: c.State().Horizons.Of(1), To: ahead}
			if _, _, err := c.Propose(t.Context(), &metalog.Entry{Kind: metalog.EntryHorizons, Ring: 1, Raises: []metalog.Raise{raise}}); err != nil {
				t.Fatal(err)
			}
		}
		c.after(t, 5, 0, func() {})
		if h := c.State().Horizons.Of(1); h.Stale(0) != ahead {
			t.Errorf("%+v no longer fences stale writes", h)
		}
		c.after(t, 250, 3, func() {})
	})
}

// Two agreements at one timestamp, with a reopening between them, are told apart.
func TestCopyFromBeforeAReopeningIsOutdated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		second := c.members[1]
		c.after(t, 250, 3, func() {})
		copied := locked(c, func() *member { return &member{ledger: second.ledger} })
		if _, _, err := c.Propose(t.Context(), &metalog.Entry{Kind: metalog.EntryReopen, Table: 1}); err != nil {
			t.Fatal(err)
		}
		c.after(t, 230, 0, func() {}) // no round for a grace
		if err := Outdated(copied, second.purger.Self, c.State()); err != nil {
			t.Errorf("before the second agreement: %v", err)
		}
		c.after(t, 20, 3, func() {})
		if now, old := Outdated(second, second.purger.Self, c.State()), Outdated(copied, second.purger.Self, c.State()); now != nil || old == nil {
			t.Errorf("the directory: %v; its copy: %v", now, old)
		}
		if err := AcceptOutdated(copied, c.State()); err != nil || Outdated(copied, second.purger.Self, c.State()) != nil {
			t.Errorf("the copy is refused after it was accepted (%v)", err)
		}
	})
}
