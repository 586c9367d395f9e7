package budget

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowClientsHoldAShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &Pool{Total: 16 << 20}
		var hungUp [4]atomic.Bool
		var clients [4]Client
		for i, holds := range []int64{14 << 20, 8 << 20, 4 << 20, 1 << 20} {
			clients[i].Pool, clients[i].Holds, clients[i].HangUp = pool, func() int64 { return holds }, func() { hungUp[i].Store(true) }
		}
		wait := func(i int, long time.Duration) {
			clients[i].Wait()
			time.Sleep(long)
			clients[i].Resume()
		}
		if wait(0, time.Minute); hungUp[0].Load() || pool.SlowBytes() != 14<<20 {
			t.Errorf("the only slow client was disconnected, or counts as %d", pool.SlowBytes())
		}
		clients[0].Done()
		wait(1, 2*time.Second)
		wait(2, 2*time.Second)
		if wait(3, 900*time.Millisecond); hungUp[3].Load() {
			t.Error("a quick client was disconnected")
		}
		for range 20 { // it trickles
			wait(3, 10*time.Millisecond)
		}
		if wait(1, time.Minute); hungUp[1].Load() || hungUp[2].Load() || !hungUp[3].Load() || pool.HungUp() != 1 {
			t.Errorf("%d clients were disconnected, and not just the last", pool.HungUp())
		}
		if clients[3].Done(); !errors.Is(clients[3].Admit(), ErrBusy) {
			t.Error("a transfer was admitted beyond the share")
		}
		if clients[2].Done(); !errors.Is(clients[2].Admit(), ErrBusy) {
			t.Error("a transfer has taken the part of small clients")
		}
		for i := range clients {
			clients[i].Done()
		}
		if pool.SlowBytes() != 0 {
			t.Errorf("%d bytes are left", pool.SlowBytes())
		}
	})
}
