package node

import (
	"cmp"
	"sync/atomic"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// compressions are the values of internode_compression.
var compressions = map[string]rpc.Compression{
	"none": rpc.CompressNone, "dc": rpc.CompressBetweenDatacenters, "all": rpc.CompressAll,
}

// peerByID gives a member's RPC address.
func (c *cluster) peerByID(id vnodes.HostID) (rpc.Peer, bool) {
	n, ok := c.View().Ring.Node(id)
	if !ok {
		return rpc.Peer{}, false
	}
	return c.Peer(n), true
}

// measureInternode registers the metrics of traffic between nodes. Only a real network counts bytes.
func measureInternode(r *metrics.Registry, transport Transport, forwarding *forward.Stats) {
	stats := new(rpc.Stats)
	if t, ok := transport.(interface{ Stats() *rpc.Stats }); ok {
		stats = t.Stats()
	}
	byDatacenter := func(name, help string, counter func(*rpc.Traffic) *atomic.Int64) {
		r.CounterVecFunc(name, help, []string{"peer_datacenter"}, func(emit metrics.Emit) {
			for datacenter, t := range stats.Traffic() {
				emit(float64(counter(t).Load()), cmp.Or(datacenter, "(unknown)"))
			}
		})
	}
	byDatacenter("nodedb_internode_sent_bytes_total", "Bytes sent to the nodes of a datacenter, after compression.",
		func(t *rpc.Traffic) *atomic.Int64 { return &t.Sent })
	byDatacenter("nodedb_internode_sent_uncompressed_bytes_total", "Bytes sent to the nodes of a datacenter, before compression.",
		func(t *rpc.Traffic) *atomic.Int64 { return &t.Uncompressed })
	byDatacenter("nodedb_internode_received_bytes_total", "Bytes received from the nodes of a datacenter, before decompression.",
		func(t *rpc.Traffic) *atomic.Int64 { return &t.Received })
	r.CounterFunc("nodedb_internode_forwarded_total", "Writes to remote replicas that got their data from a node of their own datacenter.",
		func() float64 { return float64(forwarding.Forwarded.Load()) })
	r.CounterFunc("nodedb_internode_forward_failures_total", "Forwarded writes that had to be sent again directly.",
		func() float64 { return float64(forwarding.Resent.Load()) })
}
