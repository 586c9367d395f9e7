package series

import (
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestHeadFindsSeriesInAnyOrder(t *testing.T) {
	const series = 6
	var h Head
	random, n := rand.New(rand.NewPCG(1, 1)), 0
	for range 1000 {
		if n = (n + 1) % series; random.IntN(3) == 0 {
			n = random.IntN(series)
		}
		token, key := vnodes.Token(n/2), []byte{byte(n % 2)} // Neither tells the series apart by itself.
		if got := h.seriesFor(token, key); got != &h.series[h.find(token, key)-1] {
			t.Fatalf("the series %d %x was taken for %d %x", token, key, got.token, got.key)
		}
	}
	if h.Series() != series {
		t.Errorf("the head has %d series, want %d", h.Series(), series)
	}
}
