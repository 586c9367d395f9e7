package profiler

import (
	"context"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"
)

func take(t *testing.T, k Kind, d time.Duration) (p *profile.Profile) {
	t.Helper()
	var parsing error
	if err := k.Take(t.Context(), d, func(b []byte) { p, parsing = profile.ParseData(b) }); err != nil || parsing != nil {
		t.Fatal(err, parsing)
	}
	return p
}

var retained []byte

//go:noinline
func allocateEarlier() { retained = make([]byte, 32<<20) }

//go:noinline
func allocateMeanwhile() { retained = make([]byte, 32<<20) }

func TestADurationGivesOnlyTheChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		allocateEarlier()
		time.AfterFunc(time.Second, allocateMeanwhile)
		var allocators string
		for _, s := range take(t, newKind("allocs", 0), time.Minute).Sample {
			if s.Value[1] >= int64(len(retained)) {
				allocators += s.Location[0].Line[0].Function.Name
			}
		}
		if !strings.Contains(allocators, "allocateMeanwhile") || strings.Contains(allocators, "allocateEarlier") {
			t.Errorf("the profile has %q", allocators)
		}
	})
}

func TestOneProfileOfAKindRunsUntilItIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, ended := newKind("mutex", 0), make(chan error)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { ended <- k.Take(ctx, MaxDuration, nil) }()
		synctest.Wait()
		if err := k.Take(t.Context(), time.Second, nil); !errors.Is(err, ErrBusy) {
			t.Errorf("a second profile: %v", err)
		}
		during := runtime.SetMutexProfileFraction(-1)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled profile: %v", err)
		}
		if after := runtime.SetMutexProfileFraction(-1); during != mutexFraction || after != 0 {
			t.Errorf("the sampling fraction is %d during the profile, and %d after it", during, after)
		}
		take(t, k, time.Second)
	})
}

func TestATraceEndsAtItsLimit(t *testing.T) {
	if err := recordTrace(t.Context(), MaxDuration, io.Discard, 1); !errors.Is(err, ErrTooLarge) {
		t.Error(err)
	}
}
