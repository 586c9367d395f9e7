package network

import (
	"encoding/binary"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

const (
	// firstUserPort leaves out the system's services, such as a name server on loopback.
	firstUserPort = 1024
	// neighborBits is the prefix that the IPv4 addresses of one cluster on loopback share.
	neighborBits = 24
	// tcpListening and udpBound are the states of sockets in Linux's tables.
	tcpListening, udpBound = "0A", "07"
)

// HasLoopbackNeighbor reports whether another node may be running near a loopback address. A node is known by its
// gossip port, which is open for both TCP and UDP. The function only reads Linux's tables of sockets, and is false on
// other systems. REQUIRES: this node's own gossip port is not open yet.
func HasLoopbackNeighbor(own netip.Addr) bool {
	suffix := ""
	if own.Is6() {
		suffix = "6"
	}
	udp, _ := os.ReadFile("/proc/net/udp" + suffix) // a missing table is an empty one
	near := socketsNear(own, string(udp), udpBound)
	if len(near) == 0 {
		return false
	}
	tcp, _ := os.ReadFile("/proc/net/tcp" + suffix)
	for local := range socketsNear(own, string(tcp), tcpListening) {
		if near[local] {
			return true
		}
	}
	return false
}

// socketsNear returns the local addresses of a table's sockets that are in some state and near own. Each address is in
// hexadecimal, as 32-bit words in the machine's byte order.
func socketsNear(own netip.Addr, table, state string) map[string]bool {
	near := map[string]bool{}
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != state {
			continue
		}
		host, portText, _ := strings.Cut(fields[1], ":")
		word, _ := strconv.ParseUint(host, 16, 32) // of no use for IPv6, which has one loopback address
		port, _ := strconv.ParseUint(portText, 16, 16)
		addr := netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, uint32(word))))
		if port >= firstUserPort && (own.Is6() || netip.PrefixFrom(own, neighborBits).Contains(addr)) {
			near[fields[1]] = true
		}
	}
	return near
}
