package bloom

import (
	"math/rand/v2"
	"testing"
)

func TestAFilterHasAllThatWasAddedAndLittleElse(t *testing.T) {
	const words, others = 1000, 100_000
	f, random := make(Filter, words), rand.NewPCG(1, 2)
	again := *random
	for range 4 * words {
		f.Add(random.Uint64())
	}
	for range 4 * words {
		if hash := again.Uint64(); !f.MayHave(hash) || f.Add(hash) {
			t.Fatalf("%x is lost", hash)
		}
	}
	passed := 0
	for range others {
		if f.MayHave(random.Uint64()) {
			passed++
		}
	}
	if passed > others*6/1000 {
		t.Errorf("%d of %d other hashes pass", passed, others)
	}
}
