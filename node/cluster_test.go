package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestDisagreementNamesTheNodes(t *testing.T) {
	var many []string
	for i := range 12 {
		many = append(many, fmt.Sprint("10.0.0.", i))
	}
	for _, c := range []struct {
		op         schema.Op
		slow, down []string
		want       string // begins so; "": no warning
	}{
		{schema.CreateTable, nil, nil, ""},
		{schema.CreateTable, nil, []string{"10.0.0.3"}, ""},
		{schema.CreateTable, []string{"10.0.0.2"}, []string{"10.0.0.3"}, "The schema change is committed, but 1 node has not applied it yet: 10.0.0.2."},
		{schema.TruncateTable, []string{"10.0.0.2"}, []string{"10.0.0.3"},
			"The schema change is committed, but 2 nodes have not applied it yet: 10.0.0.2, 10.0.0.3 (down)."},
		{schema.DropTable, nil, []string{"10.0.0.3"}, "The schema change is committed, but 1 node has not applied it yet: 10.0.0.3 (down)."},
		{schema.DropKeyspace, many, nil, "The schema change is committed, but 12 nodes have not applied it yet: 10.0.0.0,"},
	} {
		got := disagreement(c.op, c.slow, c.down)
		if c.want == "" && got != "" || !strings.HasPrefix(got, c.want) {
			t.Errorf("op %d, %v, %v: %q", c.op, c.slow, c.down, got)
		}
		if len(c.slow) > 10 && !strings.Contains(got, "10.0.0.9 and 2 more") {
			t.Errorf("%q", got)
		}
	}
}

func TestWhichLateNodesCanAcknowledgeQuorumWrites(t *testing.T) {
	var nodes []vnodes.Node
	for i, name := range []string{"a1", "a2", "a3", "b1"} {
		nodes = append(nodes, vnodes.Node{
			ID: vnodes.HostID{byte(i + 1)}, Address: name, DC: name[:1], State: vnodes.StateNormal, Tokens: []vnodes.Token{vnodes.Token(i)},
		})
	}
	ring, replication := vnodes.NewRing(1, nodes), vnodes.Replication{Datacenters: map[string]int{"a": 3, "b": 1}}
	for late, want := range map[string]bool{"": false, "a1": false, "a1 a3": true, "b1": true} {
		if got := formQuorum(strings.Fields(late), ring, replication); got != want {
			t.Errorf("%q form a quorum: %t", late, got)
		}
	}
}
