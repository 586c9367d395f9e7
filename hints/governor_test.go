package hints

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestUrgencyRisesAsHintsNearALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		s := open(t, testOptions(disk.Crashable(), p))
		s.SetLimits(Limits{MaxAge: 100 * time.Second})
		add(t, s, host(1), strings.Repeat("x", 1000))
		p.set(func() { p.hold = true })
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { s.Run(ctx) })
		after := func(seconds time.Duration) uint8 {
			time.Sleep(seconds * time.Second)
			synctest.Wait()
			return s.Tag().Urgency
		}
		want(t, "by age", []uint8{after(50), after(20), after(20)}, []uint8{0, 3, sched.MaxUrgency})
		s.SetLimits(Limits{MaxBytes: 1500})
		want(t, "by size", after(1), 3)
		p.held[0](nil)
		want(t, "after the delivery", after(1), 0)
		cancel()
		running.Wait()
		closeStore(t, s)
	})
}

// Batches that are under way together shed once; each shedding after a pause doubles it.
func TestGovernorPausesWhenThePeerSheds(t *testing.T) {
	now := time.Unix(1000, 0)
	g := newGovernor(32<<20, 32<<10, now)
	for _, pause := range []time.Duration{100, 200, 400, 800, 1600, 3200, 5000, 5000} {
		for range 3 {
			g.shed(now)
		}
		want(t, "pause", g.delay(now), pause*time.Millisecond)
		now = now.Add(g.delay(now))
	}
	want(t, "rate", g.rate, float64(minRate))
	now = now.Add(maxShedPause + 1)
	g.adjust(now, 32<<20)
	want(t, "recovering rate", g.rate, float64(2*minRate))
	g.shed(now)
	want(t, "pause after a long while", g.delay(now), firstShedPause)
}

// Hints that the peer sheds are no failures: the replay goes on, slowly, until it takes them.
func TestShedHintsAreSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		s := open(t, testOptions(disk.Crashable(), p))
		for _, h := range numbered(0, 20) {
			add(t, s, host(1), h)
		}
		begun, tries := time.Now(), 0
		p.answer = func(_ vnodes.HostID, h string) error {
			if tries++; time.Since(begun) < 2*time.Second {
				return fmt.Errorf("busy: %w", ErrOverloaded)
			}
			return nil
		}
		run(s, 10*time.Second)
		want(t, "delivered", p.delivered(host(1)), numbered(0, 20))
		want(t, "failures", s.stats.failures.Load(), 0)
		if tries < 100 || tries > 200 { // at 0, 0.1, 0.3, 0.7, 1.5 and 3.1 s
			t.Errorf("%d tries of 20 hints in 2 s, want about 6 each", tries)
		}
		closeStore(t, s)
	})
}

// One batch takes many hints, and a refusal of one leaves the others be.
func TestHintsTravelTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		o := testOptions(disk.Crashable(), p)
		o.BatchBytes = 10 * (recordBytes + 9)
		var sizes []int
		o.Deliver = func(to vnodes.HostID, mutations [][]byte, done func(int, error)) {
			sizes = append(sizes, len(mutations))
			p.deliver(to, mutations, done)
		}
		s := open(t, o)
		for _, h := range numbered(0, 35) {
			add(t, s, host(1), h)
		}
		p.answer = func(_ vnodes.HostID, h string) error {
			switch h {
			case "hint 0003":
				return ErrRefused
			case "hint 0012":
				return errors.New("not yet")
			}
			return nil
		}
		run(s, time.Millisecond)
		want(t, "batches", sizes, []int{10, 10, 10, 5})
		want(t, "pending", s.Pending(host(1)), 1)
		p.set(func() { p.answer = nil })
		s.Wake(host(1))
		run(s, time.Second)
		want(t, "pending", s.Pending(host(1)), 0)
		want(t, "delivered, dropped, failures", []int64{s.stats.delivered.Load(), s.stats.dropped.Load(), s.stats.failures.Load()}, []int64{34, 1, 1})
		closeStore(t, s)
	})
}

// A peer that dies in the middle is not sent to any more, and its hints stay.
func TestAPeerThatDiesInTheMiddle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		o := testOptions(disk.Crashable(), p)
		o.BatchBytes = 1
		s := open(t, o)
		for _, h := range numbered(0, 100) {
			add(t, s, host(1), h)
		}
		tries := 0
		p.answer = func(to vnodes.HostID, _ string) error {
			if tries++; tries > 40 {
				p.down[to] = true // under p.mu
				return errors.New("unreachable")
			}
			return nil
		}
		run(s, time.Minute)
		want(t, "tries", tries, 41)
		want(t, "pending", s.Pending(host(1)), 60)
		p.set(func() { p.answer, p.down = nil, map[vnodes.HostID]bool{} })
		s.Wake(host(1))
		run(s, time.Second)
		want(t, "pending", s.Pending(host(1)), 0)
		closeStore(t, s)
	})
}

// Peers are sent to in parallel, so many at once; the others follow.
func TestReplaysAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		s := open(t, testOptions(disk.Crashable(), p))
		hosts := maxReplays + 3
		for id := byte(1); int(id) <= hosts; id++ {
			add(t, s, host(id), "a")
		}
		p.set(func() { p.hold = true })
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { s.Run(ctx) })
		synctest.Wait()
		want(t, "at once", p.most, maxReplays)
		p.held[4](nil)
		synctest.Wait()
		want(t, "the ninth has begun", len(p.held), maxReplays+1)
		cancel()
		running.Wait()
		closeStore(t, s)
	})
}
