package topology

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// grownCluster has three nodes, and keyspaces without marks, as an earlier release has left them.
func grownCluster(t *testing.T) *metalog.State {
	st := &metalog.State{Catalog: schema.Empty()}
	for i := range 3 {
		n := vnodes.Node{DC: "east", State: vnodes.StateNormal, Tokens: []vnodes.Token{vnodes.Token(i)}}
		st.Members = append(st.Members, metalog.Member{Node: n})
	}
	for name, factor := range map[string]string{
		"app": "1", "app__more": "1", "five": "5", "plain": "1", schema.AnswersKeyspace: "1", schema.ImportKeyspace: "4",
	} {
		ch := &schema.Change{
			Op: schema.CreateKeyspace, Keyspace: name,
			Class: "NetworkTopologyStrategy", Replication: map[string]string{"east": factor},
		}
		if name != "plain" && !schema.IsInternalKeyspace(name) {
			ch.SQL().Schema, ch.SQL().Place = true, &schema.Place{Database: "app", Schema: "public"}
		}
		var err error
		if st.Catalog, _, err = st.Catalog.Apply(ch, 1); err != nil {
			t.Fatal(err)
		}
	}
	return st
}

func TestWhichKeyspacesAreMadeAutomatic(t *testing.T) {
	st := grownCluster(t)
	for names, want := range map[string]string{
		"": "app app__more nodedb_http", "app": "app app__more", "plain": "plain", "plain unknown": "",
	} {
		_, changes, err := planReplication(st, strings.Fields(names))
		var got []string
		for _, k := range lastingKeyspaces(afterChanges(st, changes)) {
			if k.Automatic() && k.Options["east"] == "3" {
				got = append(got, k.Name)
			}
		}
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %v, %v; want %s", names, got, err, want)
		}
	}
}

func TestAdoptionOfInternalKeyspaces(t *testing.T) {
	st := grownCluster(t)
	k := st.Catalog.Keyspaces[schema.AnswersKeyspace]
	if !k.AwaitsAutomatic() || st.Catalog.Keyspaces[schema.ImportKeyspace].AwaitsAutomatic() {
		t.Error("only the keyspace that no user has altered is to be adopted")
	}
	if adoption(st, k, true) != nil || adoption(st, k, false).More.Factors != schema.FactorsAutomatic {
		t.Error("the keyspace is to be marked once all nodes are up")
	}
	st.Members[2].State = vnodes.StateLeaving
	if adoption(st, k, true) == nil {
		t.Error("a decommission is to mark the keyspace although a node is down")
	}
}

func TestAnAutomaticFactorDoesNotFallWhileAReplicaIsDown(t *testing.T) {
	for _, c := range []struct {
		members states // the first wants to leave
		down    int
		refused bool
	}{
		{states{normal, normal, normal}, 0, false},
		{states{normal, normal, normal}, 3, true},
		{states{normal, normal, removing}, 3, false},
		{states{normal, normal, normal, normal}, 3, false},
		{states{normal, leaving, normal, normal}, 3, true},
	} {
		st := clusterOf(3, c.members...)
		st.Catalog.Keyspaces["ks"].Factors = schema.FactorsAutomatic
		err := checkRemainingUp(st, host(1), func(id vnodes.HostID) bool { return id != host(c.down) })
		if c.refused != errors.Is(err, metalog.ErrInvalid) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
