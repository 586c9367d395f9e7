package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestInternalKeyspacesFollowADatacenterMigration(t *testing.T) {
	internal := []string{schema.AnswersKeyspace, schema.ImportKeyspace}
	tellTopology(t, "west east east", 0, "'east': 3", func(s topologyStory) {
		for _, name := range internal {
			s.must(consistency.One, "CREATE KEYSPACE "+name+
				" WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 2}"+schema.AutoReplicationClause)
			s.must(consistency.One, "CREATE TABLE "+name+".t (p int PRIMARY KEY)")
			s.must(consistency.All, "INSERT INTO "+name+".t (p) VALUES (1)")
		}
		s.ok(s.decommission(1, 2))
		s.wantNoReplica(s.decommission(1, 3)) // the user's keyspace is named
		time.Sleep(aMove)
		s.wantGone(2, true)
		s.must(consistency.Quorum, "SELECT p FROM "+schema.ImportKeyspace+".t")
		s.ok(s.alter("'west': 1"))
		s.ok(s.decommission(1, 3))
		time.Sleep(aMove)
		s.wantGone(3, true)
		for _, name := range internal {
			r := (&client{m: s.machines[0]}).Run(s.t.Context(), &history.Statement{CQL: "SELECT p FROM " + name + ".t", Level: consistency.Quorum})
			if s.ok(r.Err); len(r.Rows) != 1 {
				s.t.Errorf("%s has the rows %v", name, r.Rows)
			}
		}
	})
}

// Two nodes are dead at replication factor 1, so that the first removal may wait for the second.
func TestARemovalReportsWhatItLoses(t *testing.T) {
	tellTopology(t, "east east east west west", 0, "'west': 1", func(s topologyStory) {
		s.must(consistency.One, "CREATE KEYSPACE lookups WITH replication = {'class': 'NetworkTopologyStrategy', 'west': 1}")
		s.must(consistency.One, "CREATE TABLE lookups.t (p int PRIMARY KEY) WITH replicated = 'everywhere'")
		s.keepVotersInEast()
		s.kill(4)
		s.kill(5)
		for i := 4; i <= 5; i++ {
			id, _ := memberAt(s.node(1), ip(i))
			s.ok(s.node(1).Remove(s.t.Context(), id))
		}
		losses := s.node(1).Status().Losses
		if len(losses) != 1 || fmt.Sprintf("%s %.2f", losses[0].Name, losses[0].Gone) != "check 1.00" {
			s.t.Errorf("losses: %+v", losses)
		}
		time.Sleep(aMove)
		if status := s.node(1).Status(); len(status.Nodes) != 3 || len(status.Losses) > 0 {
			s.t.Errorf("the removals have not ended: %+v", status)
		}
	})
}
