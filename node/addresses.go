package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/vnodes"
)

func (n *instance) Endpoints() address.Endpoints { return n.cluster.book.Own() }

// prepare resolves the addresses, and gets the keys for TLS and the disk. It gives the node a copy of its settings, in
// which listen is an IP address. The ports of 0 in that copy are replaced as they are bound.
func (n *instance) prepare(ctx context.Context) (err error) {
	if n.network, err = network.Resolve(ctx, n.Config, n.Host.Lookup, n.Progress); err != nil {
		return err
	}
	if err := n.network.CheckNetwork(ctx, n.directory.Peers()); err != nil {
		return err
	}
	c := *n.Config
	if n.network.Bind.IsLoopback() && net.ParseIP(c.Listen) == nil { // on loopback, HTTP answers to known names only
		c.HTTPNames = append(slices.Clone(c.HTTPNames), c.Listen)
	}
	c.Listen, n.Config = n.network.Bind.String(), &c
	if n.FS, err = security.DataFS(ctx, n.FS, n.Config, n.logger, n.directory.NeededFolders()...); err != nil {
		return err
	}
	return security.UseOwnCertificate(n.Config, n.network)
}

// portOf returns the port of a listener's address.
func portOf(a net.Addr) int { return int(vnodes.ParseAddress(a.String()).Port()) }

// bindTransport opens the storage port, and the address book with it.
func (n *instance) bindTransport(id vnodes.HostID) (Transport, *address.Book, error) {
	c := n.Config
	o := rpc.Options{
		Identity: rpc.Identity{HostID: id, ClusterName: c.ClusterName}, Logger: n.logger, Cork: &n.cork,
		Datacenter: c.Datacenter, Compression: compressions[c.InternodeCompression],
		DataConns: n.shares.PeerConnections, QueueBytes: int(n.shares.PeerQueue), HeldBytes: 2 * int(n.shares.PeerQueue),
		Dial: n.security.PeerDialer(), Advertise: n.network.Endpoints(c).Peer, OnOtherCluster: n.splits.called,
		Guard: func(l net.Listener) net.Listener { return n.security.PeerListener(n.files.GuardNodes(l)) },
	}
	transport, err := n.Host.Transport(net.JoinHostPort(c.Listen, strconv.Itoa(c.StoragePort)), o)
	if err != nil {
		return nil, nil, busy("storage_port", err)
	}
	if bound, ok := transport.(interface{ Addr() net.Addr }); ok && c.StoragePort == 0 {
		c.StoragePort = portOf(bound.Addr())
	}
	return transport, address.NewBook(id, n.network.Endpoints(c)), nil
}

// seeds resolves the join list. A node that has given way has one seed node instead, until it is a member.
func (n *instance) seeds(ctx context.Context) metalog.Seeds {
	if n.joinVia != "" && n.log.State() == nil {
		return metalog.Seeds{Addresses: []string{n.Endpoints().Peer, n.joinVia}}
	}
	return n.network.Seeds(ctx, n.Endpoints().Peer)
}

// refuseNeighbor refuses to bootstrap a cluster beside the node that the join list was probably meant to name.
func (n *instance) refuseNeighbor(ctx context.Context) error {
	at, ok := n.network.Neighbor(ctx)
	if !ok {
		return nil
	}
	if ping(n.transport, at) != nil {
		return nil
	}
	return fmt.Errorf("%w: join: an address without a port has this node's storage_port, so the list names this node itself, "+
		"but another node runs at %s: write --join %[2]s to join that node, or add :%d to bootstrap a separate cluster",
		config.ErrConfig, at, n.Config.StoragePort)
}

func ping(t rpc.Transport, at string) error {
	answered := make(chan error, 1)
	t.Send(&rpc.Call{
		To: rpc.Peer{Addr: at}, Verb: rpc.VerbPing, Timeout: time.Second, Done: func(_ []byte, err error) { answered <- err },
	})
	return <-answered
}

// startGossip starts failure detection. Then all ports are known, and the node tells the members where it is.
func (n *instance) startGossip(ctx context.Context) error {
	c, own := n.Config, vnodes.ParseAddress(n.Endpoints().Gossip)
	g, err := n.Host.Membership(gossip.Options{
		Self: n.cluster.self, Address: own.Addr().String(), Port: int(own.Port()),
		Bind: netip.AddrPortFrom(n.network.Bind, uint16(c.GossipPort)), ClusterID: n.log.State().ClusterID,
		Store: system{n.engine}, Logger: n.logger, OnChange: n.changed, OnEpoch: n.heard, Members: n.cluster.gossipAddresses,
		Admit: n.files.GuardGossip(), Peering: n.security.Peering, Transport: n.transport, Peer: n.cluster.peerByID,
	})
	if err != nil {
		return busy("gossip_port", err)
	}
	if bound, ok := g.(interface{ Port() int }); ok && c.GossipPort == 0 {
		n.settings.Amend(func() { c.GossipPort = bound.Port() })
		n.cluster.book.SetOwn(n.network.Endpoints(c))
	}
	n.gossip = g
	n.cluster.members.Store(&g)
	g.SetEpoch(n.log.State().Epoch)
	n.watchHealth()
	n.log.Addresses.Announce(ctx)
	return nil
}

// keepAddresses looks for members that may have moved, until ctx ends.
func (c *cluster) keepAddresses(ctx context.Context) { c.log.Addresses.Run(ctx, c.Alive) }

// gossipAddresses returns where the members gossip. An address has a port only if that differs from this node's.
func (c *cluster) gossipAddresses() map[vnodes.HostID]string {
	members, port := c.log.State().Members, vnodes.ParseAddress(c.book.Own().Gossip).Port()
	out := make(map[vnodes.HostID]string, len(members))
	for i := range members {
		m := &members[i].Node
		out[m.ID] = c.book.Of(m).Gossip
		if at := vnodes.ParseAddress(out[m.ID]); at.Port() == port {
			out[m.ID] = at.Addr().String()
		}
	}
	return out
}

// readdressed takes the news that a node advertises other endpoints. NEW_NODE makes drivers read system.peers again.
// There is no REMOVED_NODE for the former address, because another member may have that by now.
func (n *instance) readdressed(id vnodes.HostID) {
	n.directory.MembersChanged()
	m, ok := n.cluster.View().Ring.Node(id)
	if !ok || !n.ready.Load() {
		return
	}
	n.addressChanges.Add(1)
	n.logger.Info("a node advertises new addresses", "host_id", id, "endpoints", n.cluster.book.Of(m))
	if m.State == vnodes.StateNormal {
		n.cluster.notifyTopology(m, native.NewNode)
	}
}

// clientAddress returns the address that drivers use for a member.
func (c *cluster) clientAddress(m *vnodes.Node) netip.AddrPort {
	return vnodes.ParseAddress(c.book.Of(m).CQL)
}

// notifyTopology tells drivers about a change of a member. REQUIRES: the node is ready.
func (c *cluster) notifyTopology(m *vnodes.Node, change native.TopologyChange) {
	if at := c.clientAddress(m); at.IsValid() {
		c.door.Load().NotifyTopology(at, change)
	}
}

// notifyStatus tells drivers that a member came up or went down. REQUIRES: the node is ready.
func (c *cluster) notifyStatus(m *vnodes.Node, up bool) {
	if rival := addressOf(c.clientAddress).rival(c.View().Ring, m); !up && rival != nil && c.Alive(rival.ID) {
		return // Drivers would stop using the live member that has the address now.
	}
	if at := c.clientAddress(m); at.IsValid() {
		c.door.Load().NotifyStatus(at, up)
	}
}

// nameIn returns the address under which a state lists a node, or else the node's host id.
func nameIn(st *metalog.State, id vnodes.HostID) string {
	if m, ok := st.Member(id); ok {
		return m.Address
	}
	return id.String()
}
