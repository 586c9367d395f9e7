package vecmath

import (
	"math"
	"math/rand/v2"
	"testing"
)

// To test NEON on another processor: GOARCH=arm64 go test -exec qemu-aarch64 ./vnodes/vector/vecmath

func TestDotEqualsThePortableCode(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for n := Lanes; n <= 512; n += Lanes {
		a, b := make([]int16, n+1)[1:], make([]int8, n+1)[1:] // unaligned
		for i := range a {
			a[i], b[i] = int16(rng.Uint32()), int8(rng.Uint32())
		}
		if got, want := Dot(a, b), plainDot(a, b); got != want {
			t.Errorf("%d dimensions: got %d, want %d", n, got, want)
		}
	}
}

func TestSumsEqualThePortableCode(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{1, 2, 7, 48, 258} {
		tables, bits := make([]byte, 32*n), make([]byte, Block*n)
		for i := range tables {
			tables[i], bits[i] = byte(rng.IntN(MaxTerm+1)), byte(rng.Uint32())
			if n == 258 { // sums close to the largest
				tables[i] |= 0x78
			}
		}
		var got, want [Block]uint16
		Sums(tables, bits, &got)
		if plainSums(tables, bits, &want); got != want {
			t.Errorf("%d bytes: got %d, want %d", n, got, want)
		}
	}
}

func TestAboveEqualsThePortableCode(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 3))
	small := func() float32 { return float32(rng.IntN(9) - 4) } // whole numbers: nothing is rounded
	for range 200 {
		var sums [Block]uint16
		var f Factors
		for i := range sums {
			sums[i] = uint16(rng.IntN(5) + 40000*rng.IntN(2))
			f.Slope[i], f.Base[i], f.Spread[i] = small(), small(), small()
		}
		nan := rng.IntN(Block)
		f.Base[nan] = float32(math.NaN())
		terms := Terms{small(), small(), small(), small()}
		if got, want := Above(&sums, &f, &terms), plainAbove(&sums, &f, &terms); got != want || got>>nan&1 == 0 {
			t.Fatalf("got %032b, want %032b with bit %d", got, want, nan)
		}
	}
}
