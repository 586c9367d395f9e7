package pressure

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
)

func TestRatesFindOnlyHotPartitions(t *testing.T) {
	for _, c := range []struct {
		perSecond int
		hot       bool
	}{{50, false}, {400, true}} {
		const all, limit = 50_000, 200
		var r Rates
		random, start, found, asked := rand.New(rand.NewPCG(1, 2)), time.Unix(1e9, 0), 0, 0
		for i := range 2 * all {
			now := start.Add(time.Duration(i) * time.Second / all)
			if r.Exceeds(1, []byte(strconv.Itoa(random.IntN(1e5))), now, limit) {
				t.Fatal("a partition of the uniform load is hot")
			}
			if i%(all/c.perSecond) != 0 {
				continue
			}
			if hot := r.Exceeds(1, []byte("hot"), now, limit); i >= all {
				if asked++; hot {
					found++
				}
			}
		}
		if c.hot && found < asked || !c.hot && found > 0 {
			t.Errorf("at %d a second, %d of %d requests are found hot", c.perSecond, found, asked)
		}
	}
}
