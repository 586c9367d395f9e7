package topology

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// eastAndWest has the members 1 to 3 in the east and the others in the west, and three replicas of "ks" in each.
func eastAndWest(west vnodes.Datacenter, all ...vnodes.NodeState) *metalog.State {
	st := clusterOf(0, all...)
	st.Catalog.Keyspaces["ks"].Replication = vnodes.Replication{Datacenters: map[string]int{"east": 3, "west": 3}}
	west.Name = "west"
	st.Datacenters = st.Datacenters.With(west)
	var nodes []vnodes.Node
	for i := range st.Members {
		st.Members[i].DC = []string{"east", "west"}[min(i/3, 1)]
		nodes = append(nodes, st.Members[i].Node)
	}
	st.Ring = vnodes.NewRing(1, nodes, st.Datacenters...)
	return st
}

func allBut(down string) func(*vnodes.Node) bool {
	return func(n *vnodes.Node) bool { return !strings.Contains(down, n.Address) }
}

var sixNormal = slices.Repeat(states{normal}, 6)

func TestAutomaticSteps(t *testing.T) {
	adding := func(west vnodes.Datacenter) *metalog.State {
		st := eastAndWest(west, append(sixNormal[:5:5], joining)...)
		st.Catalog.Keyspaces["ks"].Replication.From = &vnodes.Replication{Datacenters: map[string]int{"east": 3}}
		return st
	}
	active, paused := vnodes.Datacenter{}, vnodes.Datacenter{Paused: true}
	standby, returning := vnodes.Datacenter{Status: vnodes.Standby}, vnodes.Datacenter{Status: vnodes.Returning}
	for name, c := range map[string]struct {
		st         *metalog.State
		down, want string
	}{
		"no failover by itself":      {eastAndWest(active, sixNormal...), "456", ""},
		"back":                       {eastAndWest(standby, sixNormal...), "", "is returning"},
		"one is not back":            {eastAndWest(standby, sixNormal...), "5", ""},
		"loss was accepted":          {eastAndWest(vnodes.Datacenter{Status: vnodes.Standby, AcceptedLoss: true}, sixNormal...), "", ""},
		"its nodes are removed":      {eastAndWest(standby, normal, normal, normal), "", ""},
		"a return would stop writes": {eastAndWest(standby, normal, normal, normal, normal), "1", ""},
		"lost while returning":       {eastAndWest(returning, sixNormal...), "4", "is on standby again"},
		"its joiner is lost":         {eastAndWest(standby, append(sixNormal, joining)...), "4567", "cancelled the joins"},
		"its joiner is reachable":    {eastAndWest(standby, append(sixNormal, joining)...), "4", ""},
		"lost while being added":     {adding(active), "456", "their move is paused"},
		"one node restarts":          {adding(active), "4", ""},
		"still lost":                 {adding(paused), "456", ""},
		"reachable again":            {adding(paused), "", "no longer pauses"},
		"the addition is cancelled":  {eastAndWest(paused, sixNormal...), "456", "no longer pauses"},
	} {
		got := ""
		if step := newDatacenterWatch().stepFor(c.st, c.st.Datacenters.Get("west"), allBut(c.down)); step != nil {
			got = step.meaning
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestBlockingKeyspaces(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, westFactor int
		down, want        string
	}{
		"enough nodes":                {6, 3, "1", ""},
		"too few nodes, but a quorum": {4, 3, "", ""},
		"too few nodes for a quorum":  {4, 5, "", "ks"},
		"too few while one is down":   {4, 3, "1", "ks"},
		"no quorum on standby either": {4, 5, "12", ""},
		"no nodes":                    {3, 1, "", "ks"},
	} {
		st := eastAndWest(vnodes.Datacenter{Status: vnodes.Standby}, sixNormal[:c.nodes]...)
		st.Catalog.Keyspaces["ks"].Replication.Datacenters["west"] = c.westFactor
		if got := strings.Join(blockingKeyspaces(st, "west", allBut(c.down)), " "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAFlappingDatacenterWaitsLongerEachTime(t *testing.T) {
	watch, now := newDatacenterWatch(), time.Unix(0, 0)
	standby := eastAndWest(vnodes.Datacenter{Status: vnodes.Standby}, sixNormal...)
	returning := eastAndWest(vnodes.Datacenter{Status: vnodes.Returning}, sixNormal...)
	untilStep := func(st *metalog.State, down string) (seconds int) {
		for ; watch.look(st, now, 0, allBut(down)) == nil && seconds < 1000; seconds++ {
			now = now.Add(time.Second)
		}
		return seconds
	}
	for i := range 100 { // up for eight seconds of nine
		if now = now.Add(time.Second); watch.look(standby, now, 0, allBut(map[bool]string{true: "4"}[i%9 == 0])) != nil {
			t.Fatal("a return began over a flapping link")
		}
	}
	var waits []int
	for range 5 {
		waits = append(waits, untilStep(standby, ""), untilStep(returning, "456"))
	}
	now = now.Add(time.Hour)
	if waits = append(waits, untilStep(standby, "")); !slices.Equal(waits, []int{10, 0, 20, 0, 40, 0, 80, 0, 80, 0, 10}) {
		t.Errorf("seconds until each return and fallback: %v", waits)
	}
}

func TestMergeTasks(t *testing.T) {
	for _, c := range []struct {
		status     vnodes.Status
		self       int
		down, want string // want: the sources of each task, or the error
	}{
		{vnodes.Withdrawing, 1, "456", "[23]"},
		{vnodes.Withdrawing, 1, "", "[23]"},
		{vnodes.Withdrawing, 1, "3456", "waiting for 3"},
		{vnodes.Withdrawing, 4, "", ""},
		{vnodes.Returning, 4, "3", "[12]"},
		{vnodes.Returning, 4, "23", "waiting for "},
		{vnodes.Returning, 1, "", ""},
	} {
		st := eastAndWest(vnodes.Datacenter{Status: c.status}, sixNormal...)
		tasks, err := mergeTasks(st, host(c.self), allBut(c.down), func(*vnodes.Node) bool { return false })
		got := ""
		for _, task := range tasks {
			got += "["
			for _, n := range task.from {
				got += n.Address
			}
			got += "]"
		}
		if err != nil && c.want != "" && strings.Contains(err.Error(), c.want) {
			continue
		}
		if err != nil || got != c.want {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

// Four of six replicas acknowledge a write, so one survivor may be the only one that has it until they have merged.
func TestRemovalDuringAWithdrawalIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		west    vnodes.Status
		removed int
		want    bool
	}{
		"a survivor before the merge": {vnodes.Withdrawing, 0, true},
		"a survivor after the merge":  {vnodes.Standby, 0, false},
		"a withdrawing node":          {vnodes.Withdrawing, 3, false},
		"no failover":                 {vnodes.Active, 0, false},
	} {
		all := slices.Clone(sixNormal)
		all[c.removed] = vnodes.StateRemoving
		losses := Losses(eastAndWest(vnodes.Datacenter{Status: c.west}, all...))
		if len(losses) != 1 || losses[0].Unmerged != c.want {
			t.Errorf("%s: %+v", name, losses)
		}
	}
}
