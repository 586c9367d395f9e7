package exchange

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestScansYieldToRequests(t *testing.T) {
	for requests, want := range map[int64]time.Duration{3: 2 * time.Millisecond, 1000: 8 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorkers(4, func() int64 { return requests })
			time.Sleep(busyLook)
			begun := time.Now()
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() {
					defer w.enter(t.Context())()
					time.Sleep(time.Millisecond)
				})
			}
			if all.Wait(); time.Since(begun) != want {
				t.Errorf("beside %d requests: %v, want %v", requests, time.Since(begun), want)
			}
		})
	}
}
