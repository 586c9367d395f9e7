package vnodes

import (
	"errors"
	"testing"
)

func TestLeaderPrefersAwaitedNodes(t *testing.T) {
	nodes := []Node{{ID: HostID{1}, DC: "west"}, {ID: HostID{2}, DC: "east"}, {ID: HostID{3}, DC: "east"}}
	ring := NewRing(1, nodes, Datacenter{Name: "west", Status: Standby})
	for upTo, want := range map[byte]byte{3: 2, 1: 1} {
		if got := ring.Leader(ring.Nodes(), func(id HostID) bool { return id[0] <= upTo }); got.ID[0] != want {
			t.Errorf("with the nodes up to %d alive, node %d leads, want %d", upTo, got.ID[0], want)
		}
	}
	if got := ring.Leader(ring.Nodes(), func(HostID) bool { return false }); got != nil {
		t.Errorf("%v leads, though it is down", got)
	}
}

func TestRequireAwaitedLooksAtTheReplication(t *testing.T) {
	east, both := Replication{Datacenters: map[string]int{"east": 3}}, Replication{Datacenters: map[string]int{"east": 3, "west": 3}}
	shrinking := east
	shrinking.From = &both
	for status, refuses := range map[Status]bool{Withdrawing: true, Standby: true, Returning: false} {
		ring := NewRing(1, []Node{{DC: "west"}}, Datacenter{Name: "west", Status: status})
		for _, rep := range []Replication{{}, {Factor: 3}, both, shrinking} {
			if err := ring.RequireAwaited(rep); errors.As(err, new(*StandbyError)) != refuses {
				t.Errorf("%s, %+v: %v", status, rep, err)
			}
		}
		if err := ring.RequireAwaited(east); err != nil {
			t.Errorf("%s, without replicas there: %v", status, err)
		}
	}
	if err := NewRing(1, nil, Datacenter{Name: "west", Status: Standby}).RequireAwaited(both); err != nil {
		t.Errorf("without nodes there: %v", err)
	}
}
