package failover

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// surveyOf describes a cluster with a member for each letter, which names its datacenter. Members in upper case don't
// answer. Each keyspace has a table, and a replica for each letter of its name.
func surveyOf(t *testing.T, members string, statuses vnodes.Datacenters, keyspaces ...string) *metalog.MemberSurvey {
	st := &metalog.State{Catalog: schema.Empty(), Datacenters: statuses}
	s := &metalog.MemberSurvey{State: st, Answered: map[vnodes.HostID]bool{}, Complete: true}
	var nodes []vnodes.Node
	for i, letter := range strings.Split(members, "") {
		n := vnodes.Node{
			ID: vnodes.HostID{byte(i + 1)}, Address: strconv.Itoa(i + 1), DC: strings.ToLower(letter), Rack: "r",
			State: vnodes.StateNormal, Weight: 1, Tokens: []vnodes.Token{vnodes.Token(i)},
		}
		nodes, st.Members = append(nodes, n), append(st.Members, metalog.Member{Node: n})
		s.Answered[n.ID] = letter == n.DC
	}
	st.Ring = vnodes.NewRing(1, nodes, statuses...)
	for _, name := range keyspaces {
		factors := map[string]string{}
		for _, dc := range strings.Split(name, "") {
			factors[dc] = strconv.Itoa(strings.Count(name, dc))
		}
		for _, ch := range []*schema.Change{
			{Op: schema.CreateKeyspace, Keyspace: name, Class: "NetworkTopologyStrategy", Replication: factors},
			{Op: schema.CreateTable, Keyspace: name, Name: "t", Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}}},
		} {
			var err error
			if st.Catalog, _, err = st.Catalog.Apply(ch, st.Catalog.Epoch+1); err != nil {
				t.Fatal(err)
			}
		}
	}
	return s
}

func TestPlanJudgesEachKeyspace(t *testing.T) {
	standby := func(name string) vnodes.Datacenters { return vnodes.Datacenters{{Name: name, Status: vnodes.Standby}} }
	for _, c := range []struct {
		members, keyspace string
		statuses          vnodes.Datacenters
		want              string
	}{
		{"aaaBBB", "aaabbb", nil, "guaranteed"},
		{"aaaBBB", "aaabb", nil, "guaranteed"},
		{"aaaBBB", "aabbb", nil, "at risk"},
		{"aaaBBB", "aaa", nil, "not affected"},
		{"aaaBBB", "bbb", nil, "no replica"},
		{"abC", "abc", nil, "guaranteed"},
		{"aBC", "abc", nil, "at risk"},
		{"aBC", "abc", standby("c"), "guaranteed"},
		{"aBB", "abb", standby("b"), "guaranteed"}, // the failover was made already
		{"aaB", "aab", standby("a"), "at risk"},    // only the datacenter on standby is left
	} {
		p, err := newPlan(surveyOf(t, c.members, c.statuses, c.keyspace), nil)
		if err != nil {
			t.Fatal(err)
		}
		plan, got := p.describe(), "guaranteed"
		switch k := plan.Keyspaces[0]; {
		case !k.Affected:
			got = "not affected"
		case k.NoReplica:
			got = "no replica"
		case !k.Guaranteed:
			got = "at risk"
		}
		if got != c.want || plan.Guaranteed != (c.want != "at risk") {
			t.Errorf("members %s, statuses %v, keyspace %s: %s, guaranteed %v; want %s", c.members, c.statuses, c.keyspace, got, plan.Guaranteed, c.want)
		}
	}
}

func TestPlanNamesNodesThatDelayIt(t *testing.T) {
	p, err := newPlan(surveyOf(t, "aAaBbB", nil, "aaabbb"), []string{"b"})
	if err != nil {
		t.Fatal(err)
	}
	if plan := p.describe(); fmt.Sprint(plan.Down, plan.From) != "[2] [{b active true}]" {
		t.Errorf("%+v", plan)
	}
}

func TestPlanRefusals(t *testing.T) {
	standby := vnodes.Datacenters{{Name: "b", Status: vnodes.Standby}}
	for _, c := range []struct {
		members, from, want string
		statuses            vnodes.Datacenters
	}{
		{"aA", "", "only the datacenter a", nil},
		{"abB", "", "name it with --from", nil},
		{"ab", "c", `no datacenter "c"`, nil},
		{"ab", "a b", "reachable outside a, b", nil},
		{"aB", "a", "reachable outside a", nil},
		{"ab", "a", "last active datacenter", standby},
	} {
		_, err := newPlan(surveyOf(t, c.members, c.statuses), strings.Fields(c.from))
		if !errors.Is(err, metalog.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("members %s, from %q: %v; want %q", c.members, c.from, err, c.want)
		}
	}
}
