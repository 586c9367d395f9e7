package topology

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestALowReplicationFactorWaitsForAbsentReplicas(t *testing.T) {
	for _, c := range []struct {
		old, kept, absent int
		waits             bool
	}{{3, 1, 0, false}, {3, 1, 1, true}, {3, 2, 1, true}, {5, 3, 1, false}, {5, 3, 2, true}} {
		var nodes []*vnodes.Node
		for i := range c.old {
			nodes = append(nodes, &vnodes.Node{ID: vnodes.HostID{byte(i)}})
		}
		move := vnodes.RangeMove{
			Replicas: &vnodes.Replicas{Old: nodes, New: nodes[:c.kept]},
			Absent:   func(id vnodes.HostID) bool { return int(id[0]) >= c.old-c.absent },
		}
		if err := checkShrinking(move); c.waits != (err != nil) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
