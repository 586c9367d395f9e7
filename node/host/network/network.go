// Package network turns the settings listen, advertise and join into IP addresses. It may import node/config and lower
// layers. Start reading at Resolve.
package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/config"
)

const (
	// lookupTimeout bounds one lookup of a name.
	lookupTimeout = 5 * time.Second
	// retryEvery is how often an advertised name is looked up until it resolves, and reportEvery the number of
	// lookups between two reports of that.
	retryEvery  = time.Second
	reportEvery = 5
)

// Lookup returns the addresses of a name.
type Lookup func(ctx context.Context, name string) ([]netip.Addr, error)

// SystemLookup is the Lookup of the machine: its hosts file and DNS.
func SystemLookup(ctx context.Context, name string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
}

// Addresses are the IP addresses of a node. They are fixed until it restarts.
type Addresses struct {
	Bind               netip.Addr // may be 0.0.0.0 or ::
	Peer, Client, HTTP netip.Addr // advertised

	settings config.Config // as given
	lookup   Lookup
}

// Resolve finds a node's addresses. It waits for advertised names until ctx ends, and tells progress, which may be nil.
func Resolve(ctx context.Context, c *config.Config, lookup Lookup, progress func(string)) (*Addresses, error) {
	a := &Addresses{settings: *c, lookup: lookup}
	bind, err := Bind(ctx, c, lookup)
	if err != nil {
		return nil, err
	}
	a.Bind, a.Peer = bind, bind
	if bind.IsUnspecified() && c.Advertise == "" {
		a.Peer = a.defaultRoute(ctx)
	}
	if a.Peer, err = a.advertised(ctx, "advertise", c.Advertise, progress); err != nil {
		return nil, err
	}
	if a.Client, err = a.advertised(ctx, "advertise_client", c.AdvertiseClient, progress); err != nil {
		return nil, err
	}
	if a.HTTP, err = a.advertised(ctx, "advertise_http", c.AdvertiseHTTP, progress); err != nil {
		return nil, err
	}
	return a, nil
}

// neverResolves matches what can be neither an interface nor a host name, such as 10.0.0.256 or 10.0.0.1/24.
var neverResolves = regexp.MustCompile(`^[0-9.]*$|[/,\s]`)

// Bind returns the address that the setting listen stands for. An interface or a name may only be late, so that error is
// no ErrConfig, and a supervisor starts the node again.
func Bind(ctx context.Context, c *config.Config, lookup Lookup) (netip.Addr, error) {
	a := &Addresses{lookup: lookup}
	ips, err := a.resolve(ctx, strings.Trim(c.Listen, "[]"), true)
	if err != nil && neverResolves.MatchString(c.Listen) {
		return netip.Addr{}, fmt.Errorf("%w: listen: expected an IP address, a host name or an interface, got %q",
			config.ErrConfig, c.Listen)
	}
	if err != nil {
		return netip.Addr{}, fmt.Errorf("listen: %q is not an IP address, an interface with an address, or a host name "+
			"that resolves; correct the setting, or start the node again once the network is up: %w", c.Listen, err)
	}
	if i := slices.IndexFunc(ips, isLocal); len(ips) > 1 && i >= 0 {
		return ips[i], nil
	}
	return ips[0], nil
}

// resolve returns at least one address of a host, sorted. Of a name with both kinds it returns those of the node's own
// kind, or of IPv4: otherwise each machine would count twice.
func (a *Addresses) resolve(ctx context.Context, host string, mayBeInterface bool) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	if mayBeInterface {
		if ip, ok := config.InterfaceAddress(host); ok {
			return []netip.Addr{ip}, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := a.lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	var own, other []netip.Addr
	for _, ip := range found {
		if ip = ip.Unmap(); ip.Is6() == (a.Peer.Is6() && !a.Peer.IsUnspecified()) {
			own = append(own, ip)
		} else {
			other = append(other, ip)
		}
	}
	if len(own) == 0 {
		own = other
	}
	if len(own) == 0 {
		return nil, fmt.Errorf("lookup %s: no address", host)
	}
	slices.SortFunc(own, netip.Addr.Compare)
	return slices.Compact(own), nil
}

// advertised resolves one of the advertise settings. An empty one stands for the address for peers.
func (a *Addresses) advertised(ctx context.Context, setting, text string, progress func(string)) (netip.Addr, error) {
	host, _, _ := config.SplitAddress(text) // validated
	if host == "" {
		return a.Peer, nil
	}
	for try := 0; ; try++ {
		ips, err := a.resolve(ctx, host, true)
		if err == nil {
			return ips[max(0, slices.IndexFunc(ips, isLocal))], nil
		}
		if try%reportEvery == 0 && progress != nil {
			progress(fmt.Sprintf("waiting for the name in %s to resolve: %v", setting, err))
		}
		if clock.Sleep(ctx, retryEvery) != nil {
			return netip.Addr{}, fmt.Errorf("%s: %w", setting, err)
		}
	}
}

// defaultRoute returns the address to advertise for a node that listens on all of them: the one that routes to the seed
// nodes, or else the first that is no loopback address.
func (a *Addresses) defaultRoute(ctx context.Context) netip.Addr {
	for _, seed := range a.resolveJoin(ctx) {
		for _, ip := range seed.ips {
			if ip.IsLoopback() && !seed.meansLoopback(ip) {
				continue
			}
			if from, ok := sourceFor(ip); ok {
				return from
			}
		}
	}
	best := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	devices, _ := net.Interfaces() // none after an error
	for _, device := range devices {
		if device.Flags&net.FlagUp == 0 || device.Flags&net.FlagLoopback != 0 {
			continue
		}
		if ip, ok := config.InterfaceAddress(device.Name); ok && (best.IsLoopback() || ip.Is4() && !best.Is4()) {
			best = ip
		}
	}
	return best
}

// CheckNetwork returns an error if a node that listens on all addresses has found only a loopback address to advertise,
// although other nodes are on other machines. members has the IP:PORT of those that it knows from its last run.
func (a *Addresses) CheckNetwork(ctx context.Context, members []string) error {
	if !a.Bind.IsUnspecified() || a.settings.Advertise != "" || !a.Peer.IsLoopback() {
		return nil
	}
	remote := false
	for _, member := range members {
		if at, err := netip.ParseAddrPort(member); err == nil && !at.Addr().IsLoopback() {
			remote = true
		}
	}
	for _, s := range a.resolveJoin(ctx) {
		if slices.ContainsFunc(s.ips, s.meansLoopback) {
			return nil
		}
		remote = remote || !slices.ContainsFunc(s.ips, netip.Addr.IsLoopback)
	}
	if !remote {
		return nil
	}
	return errors.New("no network interface has an address at which other nodes could reach this node: " +
		"start the node again once the network is up, or set advertise")
}

// sourceFor asks the routing table. Connecting a UDP socket sends nothing.
func sourceFor(ip netip.Addr) (netip.Addr, bool) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, config.DefaultStoragePort)))
	if err != nil {
		return netip.Addr{}, false
	}
	defer func() { _ = conn.Close() }()
	local, err := netip.ParseAddrPort(conn.LocalAddr().String())
	return local.Addr().Unmap(), err == nil
}

// isLocal reports whether an address is one of this machine's.
func isLocal(ip netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // none after an error
	return ip.IsLoopback() || slices.ContainsFunc(all, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}

// Endpoints returns what the node advertises. bound has the ports that it listens on.
func (a *Addresses) Endpoints(bound *config.Config) address.Endpoints {
	at := func(ip netip.Addr, setting string, port int) string {
		if _, given, _ := config.SplitAddress(setting); given != 0 {
			port = given
		}
		return netip.AddrPortFrom(ip, uint16(port)).String()
	}
	return address.Endpoints{
		Peer:   at(a.Peer, bound.Advertise, bound.StoragePort),
		Gossip: at(a.Peer, "", bound.AdvertisedGossipPort()),
		CQL:    at(a.Client, bound.AdvertiseClient, bound.NativeTransportPort),
		HTTP:   at(a.HTTP, bound.AdvertiseHTTP, bound.HTTPPort),
	}
}

// Hosts returns the names and addresses by which clients may call the node, for its certificate.
func (a *Addresses) Hosts() []string {
	c := &a.settings
	hosts := []string{a.Peer.String(), a.Client.String(), a.HTTP.String(), a.Bind.String()}
	if a.Bind.IsUnspecified() {
		name, _ := os.Hostname() // "" after an error
		hosts = append(hosts[:3], "localhost", "127.0.0.1", "::1", name)
	}
	for _, text := range []string{c.Listen, c.Advertise, c.AdvertiseClient, c.AdvertiseHTTP} {
		if host, _, _ := config.SplitAddress(text); net.ParseIP(host) == nil {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return host == "" })
}
