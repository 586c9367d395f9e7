package metalog

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// healthOf gives some hosts a health. The others are up.
func healthOf(h Health, hosts ...int) func(vnodes.HostID) Health {
	return func(id vnodes.HostID) Health {
		if slices.ContainsFunc(hosts, func(i int) bool { return host(i) == id }) {
			return h
		}
		return Up
	}
}

// spread returns a cluster with a member for each letter, which names its datacenter. Members of t have no tokens. A
// keyspace has replicas in the datacenters of holders.
func spread(t *testing.T, members, holders string) *State {
	s := founded(t, len(members))
	s.Ring = nil
	for i := range s.Members {
		m := &s.Members[i]
		if m.DC, m.Rack = members[i:i+1], "rack"; m.DC == "t" {
			m.Tokens, m.Weight = nil, 0
		}
	}
	if holders != "" {
		ch := schema.Change{Op: schema.CreateKeyspace, Keyspace: "ks", Class: "NetworkTopologyStrategy", Replication: map[string]string{}}
		for _, dc := range holders {
			ch.Replication[string(dc)] = strconv.Itoa(1)
		}
		var err error
		if s.Catalog, _, err = s.Catalog.Apply(&ch, 1); err != nil {
			t.Fatal(err)
		}
	}
	return s.withRing()
}

// elected applies NextVoter until it has no change, and returns the datacenters of the voters.
func elected(t *testing.T, s *State, health func(vnodes.HostID) Health) string {
	t.Helper()
	for range 30 {
		e, more := NextVoter(s, health)
		if !more {
			var names []string
			for _, id := range s.Voters {
				m, _ := s.Member(id)
				names = append(names, m.DC)
			}
			slices.Sort(names)
			return strings.Join(names, "")
		}
		next, err := changeVoters(s, e.Host, e.Drop)
		if err != nil {
			t.Fatal(err)
		}
		s.Voters = next.Voters
	}
	t.Fatal("the voters keep changing")
	return ""
}

func TestVotersAreSpreadOverDatacenters(t *testing.T) {
	for _, c := range []struct{ members, holders, want string }{
		{"aaaaaaaaa", "a", "aaaaaaa"},
		{"aaabbb", "ab", "aaabbb"},
		{"aaaaaaabbbb", "ab", "aaabbb"},
		{"aabb", "ab", "aabb"},
		{"aaabb", "ab", "aaabb"},
		{"aaaaaaab", "ab", "aaaaaab"},
		{"aaabbt", "ab", "aabbt"},
		{"aaabbbt", "ab", "aaabbbt"},
		{"aaabbbcctt", "ab", "aaabbbt"},
		{"aaabbbccc", "ab", "aaabbbc"},
		{"aabc", "", "abc"},
		{"aaabbc", "abc", "aabbc"},
		{"aaaabbbbcccc", "abc", "aaabbcc"},
		{"abcdefghi", "", "abcdefg"},
		{"aabbbbb", "a", "aab"},
		{"aaabbbbb", "a", "aaa"},
		{"abt", "a", "a"},
	} {
		if got := elected(t, spread(t, c.members, c.holders), nil); got != c.want {
			t.Errorf("members %s with replicas in %q: voters %s, want %s", c.members, c.holders, got, c.want)
		}
	}
}

func TestOnlyActiveDatacentersVote(t *testing.T) {
	s := spread(t, "aaabbbt", "ab")
	for _, status := range []vnodes.Status{vnodes.Withdrawing, vnodes.Standby, vnodes.Returning, vnodes.Active} {
		s.Datacenters = s.Datacenters.With(vnodes.Datacenter{Name: "b", Status: status})
		want, health := "aaa", healthOf(Down, 4, 5, 6)
		if status == vnodes.Active {
			want, health = "aaabbbt", nil
		}
		if got := elected(t, s, health); got != want {
			t.Errorf("b is %s: voters %s, want %s", status, got, want)
		}
	}
}

func TestAnOutageDoesNotMoveTheMajority(t *testing.T) {
	s := spread(t, "aaabbbtaab", "ab")
	if got := elected(t, s, healthOf(LongDown, 4, 5, 6, 10)); got != "aaabbbt" {
		t.Errorf("with b down for long: voters %s", got)
	}
	if got := elected(t, s, healthOf(LongDown, 4)); got != "aaabbbt" || s.IsVoter(host(4)) || !s.IsVoter(host(10)) {
		t.Errorf("with one voter of b down for long: voters %s, %v; want the other member of b in its place", got, s.Voters)
	}
}

func TestVotersAreSpreadOverRacks(t *testing.T) {
	s := spread(t, "aaabbbaa", "ab")
	s.Members[6].Rack, s.Members[7].Rack = "second", "third"
	if got := elected(t, s, nil); got != "aaabbb" || !s.IsVoter(host(7)) || !s.IsVoter(host(8)) {
		t.Errorf("voters %s, %v; want one in each rack of a", got, s.Voters)
	}
}

func TestTheFirstRackOfOneDatacenterGivesUpItsMajority(t *testing.T) {
	s := spread(t, "aaaaaaaaaaaaa", "a")
	for i := MaxVoters; i < len(s.Members); i++ {
		s.Members[i].Rack = strconv.Itoa(i % 2)
	}
	elected(t, s, nil)
	inRack := map[string]int{}
	for _, id := range s.Voters {
		m, _ := s.Member(id)
		inRack[m.Rack]++
	}
	if inRack["rack"] != 3 || inRack["0"] != 2 || inRack["1"] != 2 {
		t.Errorf("the racks have these voters: %v", inRack)
	}
}
