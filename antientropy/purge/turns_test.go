package purge

import (
	"math/bits"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// turnsMakeEqual explores all sequences of turns of five replicas, each of which begins with a tombstone that only it
// has. It reports whether every replica has every tombstone whenever the stage completes.
func turnsMakeEqual(leastPresent int, twoPasses bool) bool {
	const replicas, everything = 5, 1<<5 - 1
	type state struct {
		holds [replicas]uint8
		turns metalog.Turns
	}
	queue, seen := []state{{holds: [replicas]uint8{1, 2, 4, 8, 16}}}, map[state]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		for present := range uint8(everything + 1) {
			if bits.OnesCount8(present) < leastPresent {
				continue
			}
			next, merged, common := queue[0], uint8(0), uint8(everything)
			var absent []vnodes.HostID
			for r, holds := range next.holds {
				if present>>r&1 == 0 {
					absent, common = append(absent, vnodes.HostID{byte(r)}), common&holds
				} else {
					merged |= holds
				}
			}
			for r := range next.holds {
				next.holds[r] |= merged * (present >> r & 1)
			}
			var complete bool
			if next.turns, complete = next.turns.After(absent, twoPasses); complete && common&merged != everything {
				return false
			}
			if !complete && !seen[next] {
				queue, seen[next] = append(queue, next), true
			}
		}
	}
	return true
}

func TestModelOfTurns(t *testing.T) {
	if !turnsMakeEqual(3, true) {
		t.Error("an agreement completes while a replica lacks a tombstone")
	}
	if turnsMakeEqual(2, true) || turnsMakeEqual(3, false) {
		t.Error("nothing goes wrong with a minority, or with one pass")
	}
}
