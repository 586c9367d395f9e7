package consistency

import (
	"fmt"
	"math/bits"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

// smallestQuorums lists the sets of replicas that meet a level and have no spare one, by their datacenters.
func smallestQuorums(l Level, r *vnodes.Replicas, rep vnodes.Replication) string {
	all := r.All()
	meets := func(set int) bool {
		var t Tracker
		t.start(l, r, rep, "b")
		for i, n := range all {
			if set&(1<<i) != 0 {
				t.Ack(n.ID)
			}
		}
		return t.Met()
	}
	var list []string
	for set := range 1 << len(all) {
		name, smallest := "", meets(set)
		for rest := set; rest != 0; rest &= rest - 1 {
			name += all[bits.TrailingZeros(uint(rest))].DC
			smallest = smallest && !meets(set&^(rest&-rest))
		}
		if smallest && !strings.Contains(" "+strings.Join(list, " ")+" ", " "+name+" ") {
			list = append(list, name)
		}
	}
	return strings.Join(list, " ")
}

func TestLevelsByStatus(t *testing.T) {
	for _, c := range []struct {
		replicas string
		status   vnodes.Status // of datacenter b
		want     map[Level]string
	}{
		{"aaabbb", vnodes.Withdrawing, map[Level]string{
			One: "a", Quorum: "aaa", Serial: "aaa", EachQuorum: "aaa", All: "aaa", LocalQuorum: "bb",
		}},
		{"aaabbb", vnodes.Standby, map[Level]string{
			Any: "a b", One: "a", Two: "aa", Three: "aaa", Quorum: "aa", EachQuorum: "aa", All: "aaa",
			LocalOne: "b", LocalSerial: "bb", AllExisting: "aaabbb",
		}},
		{"aaabbb", vnodes.Returning, map[Level]string{One: "a", Quorum: "aaab aabb", EachQuorum: "aabb", All: "aaabbb"}},
		{"abbb", vnodes.Withdrawing, map[Level]string{Quorum: "a"}},
		{"abbb", vnodes.Standby, map[Level]string{Three: "abb"}},
		{"bbb", vnodes.Standby, map[Level]string{One: "b", Quorum: "bb", EachQuorum: "bb", All: "bbb"}},
	} {
		nodes := owners(strings.Split(c.replicas, "")...)
		r := (&vnodes.Replicas{Old: nodes, New: nodes}).Under(vnodes.Datacenters{{Name: "b", Status: c.status}})
		rep := vnodes.Replication{Datacenters: map[string]int{"a": strings.Count(c.replicas, "a"), "b": 3}}
		for level, want := range c.want {
			if got := smallestQuorums(level, r, rep); got != want {
				t.Errorf("%s of %s with b %s: %s, want %s", level, c.replicas, c.status, got, want)
			}
		}
		if got, want := smallestQuorums(Quorum, r, vnodes.Replication{Factor: len(nodes)}), c.want[Quorum]; want != "" && got != want {
			t.Errorf("QUORUM of %s under SimpleStrategy with b %s: %s, want %s", c.replicas, c.status, got, want)
		}
	}
}

func TestAReplicaOnStandbyAnswersOnlyLocalReadsAlone(t *testing.T) {
	nodes := owners("a", "b")
	r := (&vnodes.Replicas{Old: nodes, New: nodes}).Under(vnodes.Datacenters{{Name: "b", Status: vnodes.Standby}})
	rep := vnodes.Replication{Datacenters: map[string]int{"a": 1, "b": 1}}
	got := fmt.Sprint(Alone(One, r, rep, id(1), "b"), Alone(LocalOne, r, rep, id(1), "b"), Alone(Quorum, r, rep, id(0), "a"))
	if got != "false true true" {
		t.Error(got)
	}
}

func TestAPausedDatacenterIsNotCounted(t *testing.T) {
	nodes := owners("a", "a", "b", "b")
	r := (&vnodes.Replicas{Old: nodes[:2], New: nodes}).Under(vnodes.Datacenters{{Name: "b", Paused: true}})
	rep := vnodes.Replication{Datacenters: map[string]int{"a": 2, "b": 2}}
	rep.From = &vnodes.Replication{Datacenters: map[string]int{"a": 2}}
	if got := smallestQuorums(Quorum, r, rep); got != "aa" {
		t.Error(got)
	}
}
