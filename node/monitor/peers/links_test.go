package peers

import (
	"reflect"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
)

// farPeers are as many milliseconds away as their number says. Calls to 4 and 5 fail, and 5 is down.
type farPeers struct{ onePeer }

func (farPeers) Unhealthy(vnodes.HostID) bool { return false }
func (farPeers) Alive(id vnodes.HostID) bool  { return id[0] != 5 }
func (farPeers) Broken(id vnodes.HostID) bool { return id[0] >= 4 }
func (farPeers) RoundTrip(id vnodes.HostID) time.Duration {
	return time.Duration(id[0]) * time.Millisecond
}

func TestLinksAreSummedByDatacenter(t *testing.T) {
	var nodes []vnodes.Node
	for i, dc := range []string{"east", "east", "west", "west", "west"} {
		nodes = append(nodes, vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, Address: string(rune('1' + i)), DC: dc})
	}
	cluster := farPeers{onePeer{ring: vnodes.NewRing(1, nodes, vnodes.Datacenter{Name: "west", Status: vnodes.Standby})}}
	c := &Client{Self: nodes[0].ID, Cluster: cluster, Transport: cluster, HintLag: func() map[vnodes.HostID]time.Duration {
		return map[vnodes.HostID]time.Duration{{2}: time.Hour, {4}: time.Second, {5}: time.Minute}
	}}
	want := ringstatus.Network{
		Datacenters: []ringstatus.Datacenter{
			{Name: "east", Status: "active", Links: []ringstatus.Link{{To: "west", RoundTripSeconds: 0.003, LagSeconds: 60}}},
			{Name: "west", Status: "standby"},
		},
		BrokenLinks: []ringstatus.BrokenLink{{From: "1", To: "4"}},
	}
	if got := SumLinks(cluster.ring, map[vnodes.HostID]Links{c.Self: c.OwnLinks()}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
