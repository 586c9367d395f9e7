package purge

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func (m *member) Full() bool { return false }

func (m *member) wantSweeps(t *testing.T, after time.Duration, want int) {
	t.Helper()
	<-time.After(after)
	synctest.Wait()
	if got := locked(m.cluster, func() int { return m.counted }); got != want {
		t.Fatalf("%d sweeps, want %d", got, want)
	}
}

func TestExpiredTableIsSweptEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t).members[0]
		m.wantSweeps(t, 5*time.Minute, 0)
		m.expired.Store(true)
		m.wantSweeps(t, 2*time.Minute, 1)
		if m.wantSweeps(t, 20*time.Minute, 1); m.purger.Hurried(1) {
			t.Error("the table stays hurried")
		}
		m.purger.mu.Lock()
		m.purger.mu.tables[1].busy = true
		m.purger.mu.Unlock()
		m.expired.Store(true)
		if m.wantSweeps(t, 2*time.Minute, 1); !m.purger.Hurried(1) {
			t.Error("a running sweep stays throttled")
		}
		if !m.purger.Backlog().MuchExpired {
			t.Error("the backlog lacks the expired table")
		}
	})
}

func TestSweepNowWaitsForOtherWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t).members[0]
		setBusy := func(busy bool) {
			synctest.Wait()
			m.purger.mu.Lock()
			defer m.purger.mu.Unlock()
			m.purger.mu.tables[1].busy = busy
		}
		setBusy(true)
		done := make(chan error, 1)
		go func() { done <- m.purger.SweepNow(t.Context(), 1) }()
		if m.wantSweeps(t, time.Second, 0); !m.purger.Hurried(1) {
			t.Error("the running sweep stays throttled")
		}
		setBusy(false)
		if err := <-done; err != nil || m.purger.Hurried(1) {
			t.Errorf("got %v, or the table stays hurried", err)
		}
		m.wantSweeps(t, 0, 1)
	})
}

func TestSweepsGoOnWhileARoundIsStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		m := c.members[1]
		sweeps := func() int { return m.counted }
		c.after(t, 244, 1, func() { m.undelivered = errors.New("hints for a full node") })
		before := locked(c, sweeps)
		if c.after(t, 5, 1, func() {}); locked(c, sweeps) < before+4 {
			t.Errorf("%d sweeps in five intervals", locked(c, sweeps)-before)
		}
	})
}
