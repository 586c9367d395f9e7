package distributed

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestLazyTimeout(t *testing.T) {
	for name, wait := range map[string]func(context.Context){
		"awaited": func(ctx context.Context) { <-ctx.Done() },
		"polled":  func(context.Context) { <-time.After(time.Second) },
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := &lazyTimeout{Context: t.Context(), begun: time.Now(), timeout: time.Second}
			defer ctx.stop()
			if ctx.Err() != nil || ctx.started.Load() != nil {
				t.Errorf("%s: it has ended, or has a timer, before anything waits", name)
			}
			if wait(ctx); ctx.Err() == nil || !errors.Is(context.Cause(ctx), timedOut(time.Second)) {
				t.Errorf("%s: got %v, want the timeout", name, context.Cause(ctx))
			}
		})
	}
}
