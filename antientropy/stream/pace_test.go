package stream

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// busyClock is a bubble's clock on a machine whose timers come late: it jumps while a timer is waited for.
type busyClock struct {
	behind atomic.Int64 // nanoseconds that the bubble's clock is behind
}

func (c *busyClock) now() time.Time { return time.Now().Add(time.Duration(c.behind.Load())) }

// take takes n bytes so often, each time with a timer that comes so late, and gives how long one took.
func (c *busyClock) take(t *testing.T, p *Pace, times, n int, lateness time.Duration) time.Duration {
	t.Helper()
	began := c.now()
	for range times {
		jump := time.AfterFunc(time.Nanosecond, func() { c.behind.Add(int64(lateness)) })
		if err := p.Take(t.Context(), n, 0); err != nil {
			t.Fatal(err)
		}
		if jump.Stop() {
			t.Fatal("nothing was waited for")
		}
	}
	return c.now().Sub(began) / time.Duration(times)
}

// Timers that come late slow reading down, step by step to a bound; timers that come in time make it as fast again.
func TestPaceYieldsToABusyMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bytes = 10_000_000 // 100 ms at full speed
		full := 100 * time.Millisecond
		var c busyClock
		p := paceAt(100_000_000, nil)
		p.now = c.now
		c.take(t, p, 1, bytes, 0) // what may be read at once
		// What a Take costs is decided before it waits, so a timer slows the next one. A timer that comes late ends late: hence the tolerance.
		about := func(what string, got, want time.Duration) {
			t.Helper()
			if d := got - want; d < -6*time.Millisecond || d > 6*time.Millisecond {
				t.Errorf("%s: a Take takes %s, want %s", what, got, want)
			}
		}
		about("in time", c.take(t, p, 10, bytes, 0), full)
		about("a little late", c.take(t, p, 10, bytes, late), full)
		about("late once", c.take(t, p, 1, bytes, late+time.Millisecond), full)
		about("after one late timer", c.take(t, p, 1, bytes, 0), 2*full)
		about("after one in time", c.take(t, p, 1, bytes, 0), full)
		c.take(t, p, 5, bytes, late+time.Millisecond)
		about("late again and again", c.take(t, p, 5, bytes, late+time.Millisecond), maxBrake*full)
		about("as the machine has time again", c.take(t, p, maxBrake, bytes, 0), (maxBrake+1)*full/2)
		about("in time again", c.take(t, p, 10, bytes, 0), full)
		slow := paceAt(2*minBraked, nil)
		slow.now = c.now
		c.take(t, slow, 10, minBraked, late+time.Millisecond)
		about("late, and slow anyway", c.take(t, slow, 5, minBraked, late+time.Millisecond), time.Second)
	})
}

// What was not read for a while is not made up for, but for a burst; no bound and an ended context wait for nothing.
func TestPaceBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := paceAt(1_000_000, nil)
		time.Sleep(time.Hour)
		began := time.Now()
		for range 10 {
			if err := p.Take(t.Context(), 10_000, 0); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := time.Since(began), 100*time.Millisecond-paceBurst; got != want {
			t.Errorf("after an hour 100 ms' worth took %s, want %s", got, want)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		began = time.Now()
		for _, p := range []*Pace{p, paceAt(0, nil)} {
			if err := p.Take(ended, 1<<30, 0); !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		if err := paceAt(0, nil).Take(t.Context(), 1<<30, 0); err != nil || time.Since(began) != 0 {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

// Beside requests reading gets a twentieth of a processor, all that read at once together, whatever the throttle; what took long rests long, to a bound.
func TestPaceRestsBesideRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests := true
		p := paceAt(1<<30, func() bool { return requests })
		took := func(readers, times int, each time.Duration) time.Duration {
			began := time.Now()
			var all sync.WaitGroup
			for range readers {
				all.Go(func() {
					for range times {
						if err := p.Take(t.Context(), 1, each); err != nil {
							t.Error(err)
						}
					}
				})
			}
			all.Wait()
			return time.Since(began)
		}
		const page = 200 * time.Microsecond
		for readers := range 3 {
			if got, want := took(readers+1, 100, page), time.Duration(readers+1)*100*background.RestFactor*page; got != want {
				t.Errorf("%d readers rested %s, want %s", readers+1, got, want)
			}
		}
		time.Sleep(time.Hour) // gives no credit
		if got, want := took(1, 1, time.Minute), background.MaxRest; got != want {
			t.Errorf("after a page that took a minute reading rested %s, want %s", got, want)
		}
		const tiny = time.Microsecond // a timer each would cost more than what was read
		if got := took(1, 52, tiny); got != 0 {
			t.Errorf("52 tiny pages rested %s: they are not yet worth a timer", got)
		}
		if got, want := took(1, 1, tiny), 53*background.RestFactor*tiny; got != want {
			t.Errorf("the 53rd rested %s, want %s for all", got, want)
		}
		if requests = false; took(1, 100, page) != 0 {
			t.Error("it rests without requests")
		}
	})
}

// Everything that is read is paced, on both sides: ranges of one page, and answers that end early so as to be there in time.
func TestSessionsArePaced(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const perSecond = 20_000 // bytes
	for _, rows := range []int{100, 10_000} {
		bubble(t, 2, func(t *testing.T, k *kit) {
			for _, r := range k.nodes {
				for n := range rows {
					r.write(insert(n, 1, 10, "a value of thirty letters, like"))
				}
			}
			for i, r := range k.nodes {
				r.server.Pace = nil
				s, peers := k.session()
				if i == 0 {
					s.Pace = paceAt(perSecond, nil)
				} else {
					r.server.Pace = paceAt(perSecond, nil)
				}
				began := time.Now()
				out, err := s.Run(t.Context(), peers)
				if err != nil || !out.Agreed() || out.Rows > 0 {
					t.Fatal(out, err)
				}
				due := time.Duration(float64(out.Scanned) / perSecond * float64(time.Second)) // the peer reads as much
				if took := time.Since(began); took < due-paceBurst || took > due+time.Second {
					t.Errorf("%d rows with node %d paced: %d bytes took %s, want %s", rows, i, out.Scanned, took, due)
				}
			}
		})
	}
}

// slowStore takes a millisecond a page.
type slowStore struct{ Store }

func (s slowStore) Read(ctx context.Context, spec *storage.ReadSpec, buf []byte) ([]byte, error) {
	<-time.After(time.Millisecond)
	return s.Store.Read(ctx, spec, buf)
}

// Beside requests, a table that has grown tenfold by dead rows is compared in less than twice the time: else its purge would never catch up.
func TestDeadRowsEarnNoRests(t *testing.T) {
	testscale.Require(t, testscale.CI)
	var took [2]time.Duration
	for i, rows := range []int{200, 2000} {
		bubble(t, 2, func(t *testing.T, k *kit) {
			for _, r := range k.nodes {
				for n := range rows {
					r.write(insert(n, 1, 10, strings.Repeat("x", 2000)))
				}
			}
			s, peers := k.session()
			s.Store, s.Pace = slowStore{s.Store}, paceAt(1<<40, func() bool { return true })
			s.Pace.Live = func(row.StorageID) float64 { return 200 / float64(rows) }
			began := time.Now()
			if out, err := s.Run(t.Context(), peers); err != nil || !out.Agreed() {
				t.Fatal(out, err)
			}
			took[i] = time.Since(began)
		})
	}
	if took[1] > 2*took[0] {
		t.Errorf("%v, and %v with nine dead rows beside each", took[0], took[1])
	}
}

// paceAt returns the pace of a node that has requests while requested says so; nil: never.
func paceAt(perSecond int64, requested func() bool) *Pace {
	var pacer background.Pacer
	pacer.Repair.Set(perSecond)
	pacer.Connect(background.Queued, func() (l background.Load) {
		if requested != nil && requested() {
			l.Requests = 1
		}
		return l
	})
	return NewPace(&pacer)
}

func TestChangedThrottleEndsAPause(t *testing.T) {
	for rate, want := range map[int64]time.Duration{1000: time.Minute - paceBurst, 0: 0} {
		synctest.Test(t, func(t *testing.T) {
			p, began := paceAt(1, nil), time.Now()
			time.AfterFunc(time.Second, func() { p.pacer.Repair.Set(rate) })
			for range 2 {
				if err := p.Take(t.Context(), 60_000, 0); err != nil {
					t.Fatal(err)
				}
			}
			if got := time.Since(began) - time.Second; got != want {
				t.Errorf("after a change to %d bytes/s reading took %v, want %v", rate, got, want)
			}
		})
	}
}

// A target waits on another node than the one whose throttle changes.
func TestChangedThrottleEndsAStreamingPause(t *testing.T) {
	bubble(t, 2, func(t *testing.T, k *kit) {
		g := &FileSource{Pacer: new(background.Pacer)}
		limit := &g.Pacer.Streaming
		limit.Set(1)
		s, peers := k.session()
		g.Register(k.nodes[1].net)
		defer g.Close()
		for _, c := range []struct {
			bytes        int
			change, want time.Duration
		}{{5, time.Hour, 5 * time.Second}, {3600, 2500 * time.Millisecond, 3 * time.Second}} {
			change, began := time.AfterFunc(c.change, func() { limit.Set(1 << 20) }), time.Now()
			if err := AwaitTurn(t.Context(), s.Transport, peers[0].Addr, began.Add(g.pause(c.bytes, 0))); err != nil {
				t.Fatal(err)
			}
			if got := time.Since(began).Round(time.Second); got != c.want {
				t.Errorf("the pause for %d bytes lasted %v, want %v", c.bytes, got, c.want)
			}
			change.Stop()
		}
	})
}

func TestStreamingYieldsToRequests(t *testing.T) {
	cores := time.Duration(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		name       string
		rate       int64
		busy       bool
		took, want time.Duration
	}{
		{"idle", 100 * minYielding, false, 10 * time.Millisecond * cores, 10 * time.Millisecond},
		{"busy", 100 * minYielding, true, 10 * time.Millisecond * cores, 200 * time.Millisecond},
		{"overloaded", 100 * minYielding, true, time.Minute * cores, time.Second},
		{"unlimited", 0, true, time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &FileSource{Pacer: new(background.Pacer)}
			if g.Pacer.Streaming.Set(c.rate); c.busy {
				g.Pacer.Touch()
			}
			if got := g.pause(minYielding, c.took); got != c.want {
				t.Errorf("%s: a pause of %v, want %v", c.name, got, c.want)
			}
		})
	}
}

// Pages take long on a busy machine, which must not stop a repair.
func TestRestsDoNotStarveAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := paceAt(1<<30, func() bool { return true }), time.Now()
		for range minBraked / pageBytes {
			if err := p.takeOf(t.Context(), testTable, pageBytes, 50*time.Millisecond); err != nil {
				t.Fatal(err)
			}
		}
		if rested := time.Since(began).Round(time.Millisecond); rested != time.Second {
			t.Errorf("%d bytes rested %s, want a second", minBraked, rested)
		}
	})
}
