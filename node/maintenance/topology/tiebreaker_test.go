package topology

import (
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// A node in a third place reaches both sides of a cut. If it began a return, the active side would end it at once.
func TestAThirdPlaceBeginsNoReturnAcrossACut(t *testing.T) {
	tie := vnodes.Node{ID: vnodes.HostID{1}, Address: "t", DC: "tie", State: vnodes.StateNormal}
	east := vnodes.Node{ID: vnodes.HostID{2}, Address: "e", DC: "east", State: vnodes.StateNormal, Tokens: []vnodes.Token{1}}
	west := vnodes.Node{ID: vnodes.HostID{3}, Address: "w", DC: "west", State: vnodes.StateNormal, Tokens: []vnodes.Token{2}}
	ring := vnodes.NewRing(1, []vnodes.Node{tie, east, west}, vnodes.Datacenter{Name: "west", Status: vnodes.Standby})
	tm := &Manager{Options: Options{Self: tie.ID}}
	if _, proposes := tm.rankAmongActive(&metalog.State{Ring: vnodes.NewRing(1, []vnodes.Node{tie})}); proposes {
		t.Error("a node without tokens proposes changes of status")
	}
	if checkReaches(ring, &east, []string{"w"}, "west") == nil {
		t.Error("west may return although east can't reach it")
	}
	if err := checkReaches(ring, &east, []string{"t"}, "west"); err != nil {
		t.Error(err)
	}
}
