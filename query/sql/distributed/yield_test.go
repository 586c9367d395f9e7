package distributed

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Eight tasks work for 1 ms each on three cores, and wait for as long.
func TestQueriesYieldToRequests(t *testing.T) {
	for requests, want := range map[int64]time.Duration{3: 6 * time.Millisecond, 1000: 21 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var told atomic.Int64
			w := newWorkers(3, func() int64 { return requests }, func() { told.Add(1) })
			time.Sleep(busyLook)
			begun, busy := time.Now(), requests > busyRequests
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() {
					defer w.enter(t.Context())()
					p := w.newPace()
					p.Wait(func() { time.Sleep(time.Millisecond) })
					time.Sleep(time.Millisecond)
					if p.Rest(); p.Hurried() != busy {
						t.Errorf("beside %d requests steps are short: %v", requests, p.Hurried())
					}
				})
			}
			if all.Wait(); time.Since(begun) != want || (told.Load() == 1) != busy {
				t.Errorf("beside %d requests: %v, want %v; told %d times", requests, time.Since(begun), want, told.Load())
			}
		})
	}
}

func TestQueriesDoNotYieldToTheirOwnReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkers(2, func() int64 { return 1000 }, func() {})
		w.own.Add(990)
		if time.Sleep(busyLook); w.busy() {
			t.Error("busy")
		}
	})
}
