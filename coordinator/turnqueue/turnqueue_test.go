package turnqueue

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestOldestGoesFirstAndACancelledRequestIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queues
		leave, waited, err := q.Enter(t.Context(), "a", 0)
		if waited || err != nil {
			t.Fatalf("the first request waited: %v, %v", waited, err)
		}
		var order []time.Duration
		enter := func(ctx context.Context, age time.Duration) {
			if leave, _, err := q.Enter(ctx, "a", age); err == nil {
				order = append(order, age)
				leave()
			}
		}
		cancelled, cancel := context.WithCancel(t.Context())
		go enter(t.Context(), 1)
		go enter(cancelled, 2)
		go enter(t.Context(), 3)
		synctest.Wait()
		cancel()
		synctest.Wait()
		leave()
		synctest.Wait()
		if !slices.Equal(order, []time.Duration{3, 1}) || len(q.lanes.waiting) > 0 {
			t.Errorf("the requests of ages %v had turns, and %d queues remain", order, len(q.lanes.waiting))
		}
	})
}
