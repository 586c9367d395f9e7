package budget

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"testing"
)

func TestLimits(t *testing.T) {
	p := &Pool{Request: 4 << 20, Total: 6 << 20, RequestSetting: "one", TotalSetting: "all"}
	a, b := p.Open(), p.Open()
	check := func(err, want error, text string) {
		t.Helper()
		if !errors.Is(err, want) || err != nil && !strings.Contains(err.Error(), text) {
			t.Fatalf("got %v, want %v with %q", err, want, text)
		}
	}
	check(a.Charge(4<<20), nil, "")
	check(a.Charge(1), ErrLimit, "one: 4 MiB")
	check(b.Charge(-1), ErrLimit, "")
	check(b.Charge(3<<20), ErrBusy, "all: 6 MiB")
	check(b.Charge(2<<20), nil, "")
	check(p.Open().Charge(step-1), nil, "") // small requests run although the pool is empty
	a.Release(1 << 20)
	check(b.Charge(1<<20), nil, "")
	a.Close()
	b.Close()
	check(a.Charge(1<<20), context.Canceled, "")
	if p.Used() != 0 || p.Refused() != 3 {
		t.Errorf("%d bytes used, %d charges refused", p.Used(), p.Refused())
	}
	check(From(context.Background()).Charge(math.MaxInt64), nil, "")
}

func TestConcurrentUseLeavesThePoolEmpty(t *testing.T) {
	p := &Pool{Request: 1 << 20, Total: 1 << 20}
	ctx := With(context.Background(), p.Open())
	var wg sync.WaitGroup
	for i := range int64(8) {
		wg.Go(func() {
			for n := range int64(2000) {
				if From(ctx).Charge(i*n*20) == nil {
					From(ctx).Release(i * n * 20)
				}
			}
		})
	}
	wg.Wait()
	if p.Used() != 0 || From(ctx).Held() != 0 {
		t.Errorf("the pool has lent %d bytes, the account holds %d", p.Used(), From(ctx).Held())
	}
}

func TestRecover(t *testing.T) {
	TolerateBugs(t)
	before := Panics()
	err := func() (err error) {
		defer Recover(&err, "testing")
		panic("boom")
	}()
	if !errors.Is(err, ErrPanic) || Panics() != before+1 {
		t.Errorf("error %v, %d panics", err, Panics()-before)
	}
}

func TestMeter(t *testing.T) {
	p := &Pool{Request: 1 << 20, Total: 1 << 20}
	var small Meter
	small.Open(context.Background(), p)
	if n := testing.AllocsPerRun(10, func() { _ = small.Charge(100) }); n > 0 || small.own.Held() > 0 {
		t.Errorf("small charges made %v allocations, and the account holds %d bytes", n, small.own.Held())
	}
	first := NewMeter(context.Background(), p)
	if err := first.Charge(600 << 10); err != nil {
		t.Fatal(err)
	}
	second := NewMeter(first.Share(context.Background()), p)
	if err := second.Charge(600 << 10); !errors.Is(err, ErrLimit) {
		t.Errorf("two meters of one request: %v", err)
	}
	if err := second.Charge(1); !errors.Is(err, ErrLimit) {
		t.Errorf("a charge after a failure: %v", err)
	}
	if first.Reset(); p.Used() != 0 {
		t.Errorf("the pool has lent %d bytes", p.Used())
	}
}
