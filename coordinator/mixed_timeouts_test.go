package coordinator

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type timedRequest struct {
	deadline
	want    int64 // Unix nanoseconds; 0: it was removed
	expired atomic.Int64
}

func (r *timedRequest) expire() { r.expired.Store(time.Now().UnixNano()) }

func TestMixedTimeoutsExpireOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list deadlines
		random, requests := rand.New(rand.NewPCG(1, 2)), make([]timedRequest, 2000)
		for i := range requests {
			r, until := &requests[i], time.Now().Add(10*time.Millisecond<<(2*random.IntN(3)))
			r.want = until.UnixNano()
			list.add(&r.deadline, until, r)
			if other := &requests[max(0, i-random.IntN(20))]; random.IntN(2) == 0 && list.remove(&other.deadline) {
				other.want = 0
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
		for i := range requests {
			if r := &requests[i]; r.expired.Load() != r.want {
				t.Fatalf("request %d expired at %d, want %d", i, r.expired.Load(), r.want)
			}
		}
	})
}
