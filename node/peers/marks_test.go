package peers

import "testing"

func TestLineageLacksTheMarksThatItsStartsSkipped(t *testing.T) {
	l := lineage{newest: 10}.advanced(20, true).advanced(30, false).advanced(40, true).advanced(5, true)
	for mark, want := range map[uint64]bool{0: false, 10: false, 15: true, 20: false, 30: false, 35: true, 40: false, 41: false, 42: true} {
		if l.lacks(mark) != want {
			t.Errorf("%+v lacks %d: %t", l, mark, !want)
		}
	}
	for range 2 * maxGaps {
		l = l.advanced(0, true)
	}
	if len(l.gaps) != maxGaps {
		t.Errorf("%d gaps", len(l.gaps))
	}
}
