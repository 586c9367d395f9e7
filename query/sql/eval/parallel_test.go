package eval

import (
	"errors"
	"slices"
	"testing"
)

func forkingRun(t *testing.T) *Run {
	x := &Run{Ctx: t.Context(), Pool: &Pool{Query: 1000, Total: 1 << 20}, MaxCores: 4}
	t.Cleanup(func() {
		if x.Close(); x.Pool.Used() != 0 {
			t.Errorf("%d bytes are still held", x.Pool.Used())
		}
	})
	return x
}

func failureOf(f func()) (err error) {
	defer Catch(&err)
	f()
	return nil
}

func TestForksShareTheQuerysMemory(t *testing.T) {
	x := forkingRun(t)
	forks := []*Run{x.Fork(), x.Fork(), x.Fork()}
	hold := func() { x.Parallel(forks, func(_ int, w *Run) { (&Account{Run: w}).Grow(300) }) }
	if err := failureOf(hold); err != nil || x.InUse() != 900 {
		t.Fatalf("%d bytes are in use, error %v", x.InUse(), err)
	}
	if err := failureOf(hold); !errors.Is(err, ErrMemory) {
		t.Fatalf("beyond the limit: %v", err)
	}
}

func TestMapKeepsTheOrderAndStops(t *testing.T) {
	rows := func(yield func(*Batch) bool) {
		for n := 1; n <= 100 && yield(&Batch{N: n}); {
			n++
		}
	}
	var want []int
	for b := range rows {
		want = append(want, slices.Repeat([]int{b.N}, 5)...)
	}
	broken := errors.New("broken")
	for _, c := range []struct{ stopAt, failAt, rows int }{{0, 0, 500}, {252, 0, 252}, {0, 51, 250}} {
		var got []int
		err := failureOf(func() {
			forkingRun(t).Map(rows, func(_ *Run, b *Batch, emit func(*Batch) bool) {
				if b.N == c.failAt {
					Fail(broken)
				}
				for i := 0; i < 5 && emit(b); {
					i++
				}
			}, func(b *Batch) bool { got = append(got, b.N); return len(got) != c.stopAt })
		})
		if !slices.Equal(got, want[:c.rows]) || errors.Is(err, broken) != (c.failAt > 0) {
			t.Errorf("%+v: got %v, error %v", c, got, err)
		}
	}
}
