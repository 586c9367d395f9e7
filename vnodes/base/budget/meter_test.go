package budget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAWatchedMeterStopsPlanning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		slow, left := NewMeter(ctx, nil), NewMeter(ctx, nil)
		slow.Watch(t.Context())
		left.Watch(ctx)
		if err := errors.Join(slow.Charge(meterStep), left.Charge(meterStep)); err != nil {
			t.Fatal(err)
		}
		cancel()
		if err := left.Charge(meterStep); !errors.Is(err, context.Canceled) {
			t.Errorf("after the context has ended: %v", err)
		}
		time.Sleep(MaxPlanning)
		if err := slow.Check(); err != nil {
			t.Errorf("at the limit: %v", err)
		}
		time.Sleep(time.Millisecond)
		if err := slow.Check(); !errors.Is(err, ErrSlow) || !errors.Is(slow.Charge(1), ErrSlow) {
			t.Errorf("beyond the limit: %v", err)
		}
		slow.Reset()
		if slow.Watch(t.Context()); slow.Check() != nil {
			t.Errorf("a later planning: %v", slow.Err())
		}
	})
}
