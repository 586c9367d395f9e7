package peers

import (
	"math/rand/v2"
	"testing"
)

func TestLineageLacksTheMarksThatItsStartsSkipped(t *testing.T) {
	first := lineage{newest: 10}.started(20, rand.IntN)
	l := first.advanced().started(4*maxSkip, rand.IntN)
	for mark, want := range map[uint64]bool{0: false, 10: false, 15: true, first.newest: false, first.newest + 1: false,
		first.newest + 2: true, l.newest: false, l.newest + 1: true} {
		if l.lacks(mark) != want {
			t.Errorf("%+v lacks %d: %t", l, mark, !want)
		}
	}
	for range 2 * maxGaps {
		l = l.started(0, rand.IntN)
	}
	if len(l.gaps) != maxGaps {
		t.Errorf("%d gaps", len(l.gaps))
	}
}
