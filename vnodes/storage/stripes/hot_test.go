package stripes_test

import (
	"fmt"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/storage/stripes"
)

func TestHotSlotsGoToTheMajority(t *testing.T) {
	var h stripes.Locks
	hot, cold := uint64(0x1111_0000_0100_0000), uint64(0x2222_0000_0100_0000) // one slot
	if (hot>>8)%stripes.HotSlots != (cold>>8)%stripes.HotSlots {
		t.Fatal("the two keys have different slots")
	}
	collapses := 0
	for i := range 300 {
		if h.Count(hot, 10, stripes.BytesPerWrite) != stripes.LeaveKey {
			collapses++
		}
		if i%3 == 0 && h.Count(cold, 10, stripes.BytesPerWrite) != stripes.LeaveKey {
			t.Error("the cold key was called hot")
		}
	}
	// Of 300 writes 100 are taken back: 200/16, give or take the changes of hands.
	if collapses < 10 || collapses > 14 {
		t.Errorf("%d collapses", collapses)
	}
	var spread stripes.Locks
	for i := range 200_000 { // unique keys: nothing is hot
		if spread.Count(xxhash.Sum64String(fmt.Sprint(i)), 2<<20, stripes.BytesPerWrite) != stripes.LeaveKey {
			t.Fatal("a key written once was called hot")
		}
	}
}
