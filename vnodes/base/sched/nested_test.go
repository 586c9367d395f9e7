package sched

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestJoinedWorkSharesSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waits := 0
		s := New(Options{Cores: 1, Yield: func(bool) { waits++ }})
		s.Served()
		ctx, _, end := Join(s.ForJob(t.Context(), "repair"))
		defer end()
		page := func(ctx context.Context, want int) {
			t.Helper()
			s.Served() // a new task would queue
			ctx, _, end := Join(ctx)
			defer end()
			var steps Steps
			defer steps.End()
			if err := steps.Add(ctx, stepsPerCheckpoint); err != nil || waits != want {
				t.Errorf("%d waits, want %d: %v", waits, want, err)
			}
		}
		page(ctx, 1)
		page(ctx, 1)
		time.Sleep(maxSlice)
		page(AsControl(ctx), 1)
		page(ctx, 2)
	})
}
