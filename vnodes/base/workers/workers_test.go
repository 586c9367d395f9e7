package workers

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// Jobs that block occupy all workers and no more. Surplus workers then end, and Close runs what is still queued.
func TestLimitsAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, idleLimit, jobs = 5, 2, 20
		var (
			mu    sync.Mutex
			queue Queue[func()]
			set   *Set
			begun atomic.Int64
		)
		set = New(&mu, limit, idleLimit, func(w *Worker) {
			mu.Lock()
			defer mu.Unlock()
			for queue.Len() > 0 || set.Park(w) {
				job, ok := queue.Take()
				if !ok {
					continue
				}
				if queue.Len() > 0 {
					set.Wake()
				}
				mu.Unlock()
				job()
				mu.Lock()
			}
		})
		release := make(chan struct{})
		submit := func() {
			mu.Lock()
			defer mu.Unlock()
			for range jobs {
				queue.Push(func() {
					begun.Add(1)
					<-release
				})
			}
			set.Wake()
		}

		submit()
		synctest.Wait()
		if n := begun.Load(); n != limit {
			t.Errorf("%d jobs run at once, want %d", n, limit)
		}
		close(release)
		synctest.Wait()
		if set.count != idleLimit {
			t.Errorf("%d workers are left, want %d", set.count, idleLimit)
		}
		submit()
		set.Close()
		if n := begun.Load(); n != 2*jobs {
			t.Errorf("%d jobs ran, want %d", n, 2*jobs)
		}
	})
}

func TestQueue(t *testing.T) {
	var f Queue[int]
	next, want := 0, 0
	for i := range 10_000 {
		if i%7 < 4 {
			f.Push(next)
			next++
		} else if v, ok := f.Take(); ok {
			if v != want {
				t.Fatalf("got %d, want %d", v, want)
			}
			want++
		}
		if f.Len() != next-want {
			t.Fatalf("length %d, want %d", f.Len(), next-want)
		}
	}
}
