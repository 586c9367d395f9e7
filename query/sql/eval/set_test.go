package eval

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSetsAgreeWithTheirBits(t *testing.T) {
	random, columns := rand.New(rand.NewPCG(1, 1)), []int{0, 63, 64, 200}
	setOf := func(bits int) Set {
		var list []int
		for i, c := range columns {
			if bits>>i&1 == 1 {
				list = append(list, c)
			}
		}
		return append(SetOf(list...), make(Set, random.IntN(2))...) // a set may end with an empty word
	}
	for pair := range 256 {
		a, b := pair/16, pair%16
		s, o := setOf(a), setOf(b)
		got := []Set{s.Or(o), s.And(o), s.Without(o), s, o}
		for i, want := range []int{a | b, a & b, a &^ b, a, b} {
			if !slices.Equal(got[i].List(), setOf(want).List()) {
				t.Errorf("result %d of %04b and %04b is %v", i, a, b, got[i].List())
			}
		}
	}
}
