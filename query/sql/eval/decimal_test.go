package eval

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"testing"
)

// TestDecimalsAreExact holds batches, packed and unpacked, against fractions, on both sides of what 64 bits hold.
func TestDecimalsAreExact(t *testing.T) {
	r, x := rand.New(rand.NewPCG(1, 1)), &Run{Ctx: t.Context()}
	ops := map[string]func(z, a, b *big.Rat) *big.Rat{"+": (*big.Rat).Add, "-": (*big.Rat).Sub, "*": (*big.Rat).Mul}
	rat := func(v *Vector, i int) *big.Rat { n, _ := new(big.Rat).SetString(v.Text(i)); return n }
	ofDecimals := len(integerTypes)
	for range 3000 {
		b := &Batch{N: 3}
		for c := range 2 {
			v, shift, scale := NewVector(decimal, 0), r.IntN(64), r.IntN(12)-1
			for range b.N {
				v.Push(Parse(decimal, fmt.Sprintf("%d7e%d", int64(r.Uint64())>>shift, r.IntN(20)/19-scale)), 0)
			}
			b.Put(c, Pack(v).Unpack())
		}
		inner, outer := string("+-*"[r.IntN(3)]), string("+-*"[r.IntN(3)])
		e := Overloads(outer)[ofDecimals].Call(Column(0, "a", decimal), Overloads(inner)[ofDecimals].Call(Cast(Integer(3), decimal), Column(1, "b", decimal)))
		got := x.Eval(e, b)
		for i := range b.N {
			if want := ops[outer](new(big.Rat), rat(b.Cols[0], i), ops[inner](new(big.Rat), big.NewRat(3, 1), rat(b.Cols[1], i))); rat(got, i).Cmp(want) != 0 {
				t.Fatalf("%s of %s and %s: %s", e, b.Cols[0].Text(i), b.Cols[1].Text(i), got.Text(i))
			}
		}
	}
}
