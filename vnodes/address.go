package vnodes

import "net/netip"

// ParseAddress reads IP or IP:PORT, as in Node.Address. The port is 0 if there is none. For anything else the result
// has no valid IP address.
func ParseAddress(text string) netip.AddrPort {
	if ip, err := netip.ParseAddr(text); err == nil {
		return netip.AddrPortFrom(ip, 0)
	}
	at, _ := netip.ParseAddrPort(text) // zero after an error
	return at
}
