package eval

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSortNumbersAsFarAsAsked(t *testing.T) {
	r, x := rand.New(rand.NewPCG(3, 3)), &Run{Ctx: t.Context()}
	for range 200 {
		list, distinct := make([]int64, 1+r.IntN(5000)), 1+r.Int64N(3000)
		for i := range list {
			list[i] = r.Int64N(distinct)
		}
		want, from := slices.Sorted(slices.Values(list)), r.IntN(len(list))
		to := from + 1 + r.IntN(len(list)-from)
		if sortNumbers(x, list, from, to); !slices.Equal(list[from:to], want[from:to]) {
			t.Fatalf("%d to %d of %d values differ", from, to, len(list))
		}
	}
}
