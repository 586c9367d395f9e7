package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestTolerance(t *testing.T) {
	const racks = "east/a east/b east/c east/a east/b east/c"
	for _, c := range []struct {
		places               string
		factor, voters, down int    // the first nodes vote, and are down
		want                 string // nodes, rack, live replicas, limiting keyspaces, limited by voters
		says                 string
	}{
		{"east/a", 1, 1, 0, "0 false 1 [k0] true", "has no node to spare"},
		{"east/a east/a", 2, 2, 0, "0 false 2 [k0] true", "at least 2 live replicas"},
		{"east/a east/a east/a", 3, 3, 0, "1 false 3 [k0] true", "can lose 1 node. If it loses more, reads and writes at QUORUM may fail in keyspace k0, and schema"},
		{"east/a east/a east/b", 3, 3, 0, "1 false 3 [k0] true", "not a whole rack"},
		{racks, 3, 5, 0, "1 true 3 [k0] false", "or any one rack"},
		{racks, 3, 5, 1, "0 false 2 [k0] false", "With 1 node down"},
		{racks, 5, 3, 0, "1 true 5 [] true", "If it loses more, schema changes may be blocked."},
		{racks, 1, 5, 1, "-1 false 0 [k0] false", "some reads and writes at QUORUM fail in keyspace k0."},
	} {
		rep := factors(c.factor, 0)
		st := &metalog.State{Ring: ringOf(strings.Fields(c.places)), Catalog: catalogOf(rep, factors(1, 0))}
		st.Catalog.Keyspaces["k0"].Tables = schema.NewTableSet(&schema.Table{Name: "t"})
		down := map[vnodes.HostID]bool{}
		for i, n := range st.Ring.Nodes()[:c.voters] {
			if st.Voters = append(st.Voters, n.ID); i < c.down {
				down[n.ID] = true
			}
		}
		got := ToleranceOf(st, down)
		if fmt.Sprint(got.Nodes, got.Rack, got.Replicas, got.Keyspaces, got.Voters) != c.want ||
			!strings.Contains(got.Summary, c.says) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestARisingFactorIsNoShortageOfNodes(t *testing.T) {
	rep := factors(3, 0)
	rep.From = new(factors(1, 0))
	var d Diagnosis
	d.keyspace(ringOf([]string{"east/a", "east/a", "east/a"}), &schema.Keyspace{Name: "k", Replication: rep}, nil)
	if len(d.Findings) > 0 {
		t.Errorf("findings: %+v", d.Findings)
	}
}
