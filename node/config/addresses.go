package config

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// DefaultStoragePort is the default of storage_port.
const DefaultStoragePort = 7000

// SplitAddress reads HOST or HOST:PORT. An IPv6 address requires brackets only before a port. The port is 0 if there is
// none.
func SplitAddress(text string) (host string, port int, err error) {
	if _, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil || !strings.Contains(text, ":") {
		return strings.Trim(text, "[]"), 0, nil
	}
	host, digits, err := net.SplitHostPort(text)
	number, badNumber := strconv.ParseUint(digits, 10, 16)
	if err != nil || badNumber != nil || number == 0 || host == "" {
		return "", 0, fmt.Errorf("expected HOST or HOST:PORT with a port from 1 to 65535, got %q", text)
	}
	return host, int(number), nil
}

// WithPort returns HOST:PORT for a HOST, or for a HOST:PORT, whose own port wins.
func WithPort(text string, port int) string {
	host, own, err := SplitAddress(text)
	if err != nil || own != 0 {
		return text
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// LocalHost returns the host at which a program on the same machine reaches the node.
func (c *Config) LocalHost() string {
	ip, err := netip.ParseAddr(strings.Trim(c.Listen, "[]"))
	if err != nil {
		if ip, ok := InterfaceAddress(c.Listen); ok {
			return ip.String()
		}
		return c.Listen
	}
	if ip.IsUnspecified() {
		return "127.0.0.1" // :: accepts IPv4 too
	}
	return ip.String()
}

// InterfaceAddress returns the address of a network interface: its first of IPv4, or else of IPv6. Link-local
// addresses don't count.
func InterfaceAddress(name string) (found netip.Addr, ok bool) {
	device, err := net.InterfaceByName(name)
	if err != nil {
		return found, false
	}
	all, _ := device.Addrs() // none after an error
	for _, a := range all {
		prefix, err := netip.ParsePrefix(a.String())
		if ip := prefix.Addr(); err == nil && !ip.IsLinkLocalUnicast() && (!ok || ip.Is4() && !found.Is4()) {
			found, ok = ip, true
		}
	}
	return found, ok
}

func (c *Config) validateAddresses() error {
	if _, port, err := SplitAddress(c.Listen); err != nil || port != 0 || c.Listen == "" {
		return fmt.Errorf("%w: listen: expected an IP address, a host name or an interface, without a port, got %q", ErrConfig, c.Listen)
	}
	for _, s := range [][2]string{
		{"advertise", c.Advertise}, {"advertise_client", c.AdvertiseClient}, {"advertise_http", c.AdvertiseHTTP},
	} {
		host, _, err := SplitAddress(s[1])
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrConfig, s[0], err)
		}
		if net.ParseIP(host).IsUnspecified() {
			return fmt.Errorf("%w: %s: %s is not an address that others can connect to; set a specific address, or remove the setting", ErrConfig, s[0], host)
		}
	}
	if _, port, _ := SplitAddress(c.Advertise); port != 0 {
		if gossip := c.AdvertisedGossipPort(); c.StoragePort == 0 || c.GossipPort == 0 || gossip < 1 || gossip > 65535 {
			return fmt.Errorf("%w: advertise: the advertised gossip port, %d + gossip_port (%d) - storage_port (%d), is not valid; "+
				"set fixed ports that put it between 1 and 65535", ErrConfig, port, c.GossipPort, c.StoragePort)
		}
	}
	if c.BootstrapExpect < 0 || c.BootstrapExpect > maxSeeds || c.BootstrapExpect > 1 && len(c.Join) == 0 {
		return fmt.Errorf("%w: bootstrap_expect: expected 0 to %d, got %d; a value above 1 also requires join", ErrConfig, maxSeeds, c.BootstrapExpect)
	}
	return nil
}

// maxSeeds bounds bootstrap_expect.
const maxSeeds = 1000

// AdvertisedGossipPort is gossip_port, shifted by as much as the port of advertise differs from storage_port.
func (c *Config) AdvertisedGossipPort() int {
	if _, port, _ := SplitAddress(c.Advertise); port != 0 {
		return port + c.GossipPort - c.StoragePort
	}
	return c.GossipPort
}

// Ephemeral returns the settings of a node for tests, as variables for Load: free ports, and caches so small that many
// nodes fit on a machine.
func Ephemeral() []string {
	return []string{
		"NODEDB_NATIVE_TRANSPORT_PORT=0", "NODEDB_HTTP_PORT=0", "NODEDB_STORAGE_PORT=0", "NODEDB_GOSSIP_PORT=0",
		"NODEDB_CACHE_SIZE=16MiB", "NODEDB_ROW_CACHE_SIZE=4MiB",
	}
}
