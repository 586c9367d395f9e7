package coordinator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhatALongWriteRepeats(t *testing.T) {
	plain := func(ctx context.Context, refusal error) error {
		return Persist(ctx, nil, func() error { return refusal })
	}
	bulk := func(ctx context.Context, refusal error) error {
		return WriteBulk(ctx, func(_ context.Context, _ *WriteRequest, done func(error)) { done(refusal) }, make([]Write, 1))
	}
	for name, c := range map[string]struct {
		write   func(context.Context, error) error
		refusal error
		want    time.Duration
	}{
		"overload":                 {plain, &Overloaded{}, 8 * time.Second},
		"a timeout":                {plain, &Timeout{}, 0},
		"overload in bulk":         {bulk, &Overloaded{}, 8 * time.Second},
		"a timeout in bulk":        {bulk, &Timeout{}, 8 * time.Second},
		"too few replicas in bulk": {bulk, &Unavailable{}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			err := c.write(t.Context(), c.refusal)
			if took := time.Since(begun); !errors.Is(err, c.refusal) || took.Truncate(time.Second) != c.want {
				t.Errorf("%s: %v after %v, want %v", name, err, took, c.want)
			}
		})
	}
}
