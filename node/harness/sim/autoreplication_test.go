package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// wantFactor checks that nothing moves, and the replication factor of some keyspaces in east.
func (s topologyStory) wantFactor(factor int, keyspaces ...string) {
	s.t.Helper()
	st := s.node(1).MetadataState()
	for _, name := range keyspaces {
		if rep := st.Catalog.Keyspaces[name].Replication; rep.Datacenters["east"]+rep.Factor != factor || st.Moving() {
			s.t.Errorf("%s has %+v, want the factor %d; moving: %t", name, rep, factor, st.Moving())
		}
	}
}

func (s topologyStory) wantTolerance(want string) {
	s.t.Helper()
	if got := s.node(1).Status().Tolerance; fmt.Sprint(got.Nodes, got.Keyspaces) != want {
		s.t.Errorf("the tolerance is %+v, want %s", got, want)
	}
}

func TestReplicationFollowsTheClusterUpAndDown(t *testing.T) {
	tellTopology(t, "east east east", 2, "'east': 1", func(s topologyStory) {
		for _, text := range []string{
			"CREATE SCHEMA app", "CREATE TABLE app.t (p int PRIMARY KEY)",
			"CREATE KEYSPACE bare WITH replication = {'class': 'SimpleStrategy'}",
			"CREATE KEYSPACE stated WITH auto_replication = true",
			"ALTER KEYSPACE stated WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 1}",
		} {
			s.must(consistency.Quorum, text)
		}
		s.mustKeyed(1, "first")
		rows, automatic := 0, []string{"app", "bare", schema.AnswersKeyspace}
		check := func(factor int) {
			s.t.Helper()
			s.wantFactor(factor, automatic...)
			s.wantFactor(1, "stated")
			s.wantOn(1, consistency.Quorum, "SELECT count(*) FROM app.t", fmt.Sprint(rows))
			for range 10 {
				rows++
				s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO app.t (p) VALUES (%d)", rows))
			}
		}
		check(1)
		for i := 2; i <= 3; i++ {
			s.start(i, nil)
			if sum, err := s.node(i).Checksum(s.t.Context(), "app", "t"); err != nil || int(sum.Rows) != rows {
				s.t.Errorf("machine %d holds %d rows of %d: %v", i, sum.Rows, rows, err)
			}
			check(i)
		}
		s.wantTolerance("0 [check]")
		s.ok(s.world.operate(1, "POST /v1/replication/apply?keyspace=check").err())
		time.Sleep(aMove)
		automatic = append(automatic, "check")
		s.wantTolerance("1 [app check nodedb_http]")
		s.kill(3)
		check(3)
		s.wantTolerance("0 [app check nodedb_http]")
		id, _ := memberAt(s.node(1), ip(3))
		s.ok(s.node(1).Remove(s.t.Context(), id))
		time.Sleep(aMove)
		check(2)
		s.ok(s.decommission(1, 2))
		time.Sleep(aMove)
		check(1)
		s.mustKeyed(1, "last")
	})
}

// A bundle asks each node for its description, so that must not involve the other nodes.
func TestALocalDescriptionQueriesNoOtherNode(t *testing.T) {
	tellTopology(t, "east east east", 0, "'east': 3", func(s topologyStory) {
		for route, want := range map[string]int{"GET /v1/node": 0, "GET /v1/node?local=true": 2} {
			body := s.world.operate(1, route).body
			if strings.Count(body, `"unreported":true`) != want {
				s.t.Errorf("%s: want %d nodes without a report in %s", route, want, body)
			}
		}
	})
}
