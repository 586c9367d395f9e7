package localcluster

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// portSettings are the settings of the ports that every node has.
var portSettings = []string{"native_transport_port", "storage_port", "gossip_port", "http_port"}

// portSettings returns the settings of the ports that the cluster's nodes listen on.
func (c *Cluster) portSettings() []string {
	if c.Ports["postgres_port"] == 0 {
		return portSettings
	}
	return append(slices.Clone(portSettings), "postgres_port")
}

// sharedPortShift moves the ports between nodes away from 7000, which macOS uses for AirPlay.
const sharedPortShift = 10000

// Port returns the node's port for a setting such as http_port.
func (m *Node) Port(setting string) int {
	port := m.cluster.Port(setting)
	if !m.cluster.OneAddress {
		return port
	}
	if setting != "storage_port" && setting != "gossip_port" {
		return port + m.slot()
	}
	return m.cluster.firstPeerPort(setting) + 2*m.slot()
}

// firstPeerPort returns the first node's storage_port or gossip_port, where all nodes are on one address.
func (c *Cluster) firstPeerPort(setting string) int {
	if port, given := c.Ports[setting]; given {
		return port
	}
	return c.Port(setting) + sharedPortShift
}

// slot numbers the node's set of ports, from 0. Once Address has a port it goes by that, because the demo changes Index.
func (m *Node) slot() int {
	if at, err := netip.ParseAddrPort(m.Address); err == nil {
		return (int(at.Port()) - m.cluster.firstPeerPort("storage_port")) / 2
	}
	return m.Index - 1
}

// Endpoint returns the node's IP:PORT for a setting such as http_port.
func (m *Node) Endpoint(setting string) string {
	return net.JoinHostPort(m.IP, strconv.Itoa(m.Port(setting)))
}
