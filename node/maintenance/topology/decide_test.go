package topology

import (
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
)

func TestWhatAReplacementNeeds(t *testing.T) {
	nodes := []api.PlanMember{{Address: "a", DC: "x", Before: .5, After: .5}, {Address: "dead", DC: "x", Before: .5}, {Address: "b", DC: "x", After: .5}}
	for spare, want := range map[uint64]bool{999: true, 1000: false} {
		if err := checkCapacity(nodes, []*peers.Disk{{Data: 1000}, nil, {Spare: spare}}); (err != nil) != want {
			t.Errorf("room for %d of 1000 bytes: %v", spare, err)
		}
	}
}
