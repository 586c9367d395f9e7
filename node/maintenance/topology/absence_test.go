package topology

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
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

func TestAReplicaThatLacksARangeDoesNotHideItsLoss(t *testing.T) {
	st := clusterOf(3, removing, removing, normal)
	if lost := Losses(st); len(lost) != 1 || lost[0].Gone != 0 {
		t.Fatalf("with a whole replica left: %+v", lost)
	}
	debt := row.Debt{Kind: row.Lacks, Tables: []row.StorageID{0}, Ranges: []vnodes.Range{{Start: 100, End: 200}}}
	st.Absences = row.Absences{{Host: host(3), Debts: []row.Debt{debt}}}
	if lost := Losses(st); len(lost) != 1 || lost[0].Gone != debt.Ranges[0].Share() {
		t.Errorf("with a replica left that has never fetched a range: %+v", lost)
	}
}
