package eval

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

func TestDecimalsBecomeTheNearestFloat(t *testing.T) {
	mix := rand.New(rand.NewPCG(1, 2))
	digits := []int64{0, 1, -1, math.MaxInt64, math.MinInt64, 1<<53 + 1, 1<<53 + 3, (1<<53 + 1) * 5, (1<<53+1)*125 + 1}
	for range 5000 {
		digits = append(digits, int64(mix.Uint64())>>mix.IntN(16))
	}
	for _, n := range digits {
		for scale := range int32(maxPowerOfFive + 2) {
			want, _ := strconv.ParseFloat(fmt.Sprintf("%de-%d", n, scale), 64)
			if got := (Decimal{small: n, scale: scale}).float(); got != want {
				t.Fatalf("%de-%d: got %v, want %v", n, scale, got, want)
			}
		}
	}
}

func TestSiftOrdered(t *testing.T) {
	values := []int64{math.MinInt64, -1, 0, 1, math.MaxInt64}
	for _, op := range []string{"<", "<=", ">", ">="} {
		for at, constant := range values {
			want := slices.DeleteFunc(UpTo(len(values)), func(r int32) bool { return comparisons[op][outcome(int(r)-at)] == 0 })
			if got := siftOrdered(values, UpTo(len(values)), constant, comparisons[op]); !slices.Equal(got, want) {
				t.Errorf("%s %d: got rows %v, want %v", op, constant, got, want)
			}
		}
	}
}
