package topology

import (
	"testing"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
)

// beforeGossip is a cluster whose members all seem to be down, and all send their reports.
type beforeGossip struct {
	Cluster
	rpc.Transport
}

func (beforeGossip) Alive(vnodes.HostID) bool   { return false }
func (beforeGossip) Peer(*vnodes.Node) rpc.Peer { return rpc.Peer{} }
func (beforeGossip) Send(c *rpc.Call)           { c.Done(msgpack.Marshal(peers.Report{Load: 7})) }

// Without reports, a new node would join whether or not its disk has room.
func TestANewNodeGetsReportsBeforeGossip(t *testing.T) {
	member := vnodes.Node{ID: vnodes.HostID{1}, Address: "a", State: vnodes.StateNormal, Tokens: []vnodes.Token{1}}
	tm := &Manager{Options: Options{Self: vnodes.HostID{2}, Cluster: beforeGossip{}}}
	tm.Peers = &peers.Client{Self: tm.Self, Cluster: beforeGossip{}, Transport: beforeGossip{}}
	st := &metalog.State{Ring: vnodes.NewRing(1, []vnodes.Node{member})}
	if reports := tm.reportsOf(t.Context(), tm.sample(st)); reports[member.ID].Load != 7 {
		t.Errorf("reports: %v", reports)
	}
}
