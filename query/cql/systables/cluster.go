package systables

import (
	"cmp"
	"net/netip"
	"strconv"

	"github.com/nodedb/nodedb/vnodes"
)

// localRows is the one row that tells of this node. Without a node of one's own yet there is none.
func localRows(e *emitter) error {
	top := e.src.Topology()
	for _, n := range top.Nodes {
		if n.ID != top.Self {
			continue
		}
		n = top.located(n)
		return e.row(fields{
			"key": text("local"), "bootstrapped": text("COMPLETED"), "cluster_name": text(top.ClusterName),
			"broadcast_address": address(n.Peer), "broadcast_port": portOf(n.Peer),
			"listen_address": address(n.Peer), "listen_port": portOf(n.Peer),
			"rpc_address": address(n.Client), "rpc_port": portOf(n.Client),
			"cql_version": text(CQLVersion), "native_protocol_version": text("5"), "partitioner": text(Partitioner),
			"data_center": text(n.DC), "rack": text(n.Rack), "host_id": uuid(n.ID), "tokens": tokenSet(n.Tokens),
			"release_version": text(top.ReleaseVersion), "schema_version": uuid(e.src.Catalog().Digest),
		})
	}
	return nil
}

// located fills in the endpoints of a node that has none.
func (t *Topology) located(n NodeInfo) NodeInfo {
	ip := vnodes.ParseAddress(n.Address).Addr()
	n.Peer = cmp.Or(n.Peer, netip.AddrPortFrom(ip, uint16(t.StoragePort)))
	n.Client = cmp.Or(n.Client, netip.AddrPortFrom(ip, uint16(t.NativePort)))
	return n
}

func portOf(a netip.AddrPort) []byte { return integer(int32(a.Port())) }

// peers gives the other nodes that clients may use: those that own ranges. Drivers drop rows without tokens anyway, and warn.
func (e *emitter) peers() []NodeInfo {
	top := e.src.Topology()
	var peers []NodeInfo
	for _, n := range top.Nodes {
		if n.ID != top.Self && ownsRanges(n.State) && len(n.Tokens) > 0 {
			peers = append(peers, top.located(n))
		}
	}
	return peers
}

func ownsRanges(s vnodes.NodeState) bool {
	return s != vnodes.StateJoining && s != vnodes.StateWaiting
}

func peerRows(e *emitter) error {
	for _, n := range e.peers() {
		f := e.peer(n)
		f["rpc_address"] = address(n.Client)
		if err := e.row(f); err != nil {
			return err
		}
	}
	return nil
}

func peerV2Rows(e *emitter) error {
	for _, n := range e.peers() {
		f := e.peer(n)
		f["peer_port"], f["preferred_port"] = portOf(n.Peer), portOf(n.Peer)
		f["native_address"], f["native_port"] = address(n.Client), portOf(n.Client)
		if err := e.row(f); err != nil {
			return err
		}
	}
	return nil
}

// peer is what peers and peers_v2 have in common. The schema version is the one known here: the metadata log decides schema, and a peer that lags catches
// up before it answers a request at the newer epoch.
func (e *emitter) peer(n NodeInfo) fields {
	top := e.src.Topology()
	return fields{
		"peer": address(n.Peer), "preferred_ip": address(n.Peer), "data_center": text(n.DC), "rack": text(n.Rack), "host_id": uuid(n.ID),
		"release_version": text(top.ReleaseVersion), "schema_version": uuid(e.src.Catalog().Digest),
		"tokens": tokenSet(n.Tokens),
	}
}

func tokenSet(tokens []vnodes.Token) []byte {
	list := make([]string, len(tokens))
	for i, t := range tokens {
		list[i] = tokenText(t)
	}
	return textSet(list)
}

func tokenText(t vnodes.Token) string { return strconv.FormatInt(int64(t), 10) }
