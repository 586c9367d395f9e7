package stream

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

// What was not read for a while is not made up for, but for a burst; no bound and an ended context wait for nothing.
func TestPaceBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := paceAt(1_000_000)
		time.Sleep(time.Hour)
		began := time.Now()
		for range 10 {
			if err := p.Take(t.Context(), 10_000); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := time.Since(began), 100*time.Millisecond-paceBurst; got != want {
			t.Errorf("after an hour 100 ms' worth took %s, want %s", got, want)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		began = time.Now()
		for _, p := range []*Pace{p, paceAt(0)} {
			if err := p.Take(ended, 1<<30); !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		if err := paceAt(0).Take(t.Context(), 1<<30); err != nil || time.Since(began) != 0 {
			t.Errorf("%v after %s", err, time.Since(began))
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
					s.Pace = paceAt(perSecond)
				} else {
					r.server.Pace = paceAt(perSecond)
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

func paceAt(perSecond int64) *Pace {
	var limit throttle.Limit
	limit.Set(perSecond)
	return NewPace(&limit)
}

func TestChangedThrottleEndsAPause(t *testing.T) {
	for rate, want := range map[int64]time.Duration{1000: time.Minute - paceBurst, 0: 0} {
		synctest.Test(t, func(t *testing.T) {
			p, began := paceAt(1), time.Now()
			time.AfterFunc(time.Second, func() { p.limit.Set(rate) })
			for range 2 {
				if err := p.Take(t.Context(), 60_000); err != nil {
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
			if err := AwaitTurn(t.Context(), s.Transport, peers[0].Addr, began.Add(g.pause(c.bytes))); err != nil {
				t.Fatal(err)
			}
			if got := time.Since(began).Round(time.Second); got != c.want {
				t.Errorf("the pause for %d bytes lasted %v, want %v", c.bytes, got, c.want)
			}
			change.Stop()
		}
	})
}
