package cluster

import (
	"net"
	"strconv"
)

// portSettings are the settings of the ports that every node has.
var portSettings = []string{"native_transport_port", "storage_port", "gossip_port", "http_port"}

// sharedPortShift moves the ports between nodes away from 7000, which macOS uses for AirPlay.
const sharedPortShift = 10000

// Port returns the node's port for a setting such as http_port.
func (m *Node) Port(setting string) int {
	port := m.cluster.Port(setting)
	if !m.cluster.OneAddress {
		return port
	}
	if setting != "storage_port" && setting != "gossip_port" {
		return port + m.Index - 1
	}
	if _, given := m.cluster.Ports[setting]; !given {
		port += sharedPortShift
	}
	return port + 2*(m.Index-1)
}

// Endpoint returns the node's IP:PORT for a setting such as http_port.
func (m *Node) Endpoint(setting string) string {
	return net.JoinHostPort(m.IP, strconv.Itoa(m.Port(setting)))
}
