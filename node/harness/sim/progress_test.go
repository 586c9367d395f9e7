package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestANewDatacenterIsToldWhatItWaitsFor(t *testing.T) {
	tellTopology(t, "east east west", 0, "'east': 2", func(s topologyStory) {
		wantRefusal := func(want string) {
			s.t.Helper()
			read := &history.Statement{CQL: "SELECT v FROM check.t WHERE p = 1", Level: consistency.LocalQuorum}
			err := (&client{m: s.machines[2]}).Run(s.t.Context(), read).Err
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "nodes that are down") {
				s.t.Errorf("got %v, want %q", err, want)
			}
		}
		s.fill(consistency.All, 10)
		wantRefusal("The keyspace has 0 replicas of this data in datacenter west")

		s.machines[1].crash(disk.Cut{Keep: 100}) // a source that is down holds the move up
		s.ok(s.alter("'east': 2, 'west': 1"))
		time.Sleep(aMove)
		wantRefusal("still being streamed to its new replicas in datacenter west")
		for _, asked := range []int{1, 3} {
			var text strings.Builder
			api.PrintPlan(&text, s.node(asked).Plan(), api.Summary)
			api.PrintRing(&text, s.node(asked).Plan(), api.Summary)
			if got := text.String(); !strings.Contains(got, "Changing replication: check") || strings.Contains(strings.ToLower(got), "no data to stream") {
				s.t.Error(got)
			}
		}
	})
}
