package network

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
)

// usualSeeds is the number of seed nodes that a join list of one name stands for, unless bootstrap_expect is set.
const usualSeeds = 3

// seed is one entry of the join list, resolved.
type seed struct {
	host string
	port int // 0: none is given
	ips  []netip.Addr
	err  error
}

func (s *seed) isName() bool { return net.ParseIP(s.host) == nil }

// meansLoopback reports whether one of the seed's addresses is on loopback on purpose. Many machines list their own name there.
func (s *seed) meansLoopback(ip netip.Addr) bool {
	return ip.IsLoopback() && (!s.isName() || s.host == "localhost")
}

// resolveJoin looks all entries up at once, so that a slow one doesn't use up the others' time.
func (a *Addresses) resolveJoin(ctx context.Context) []seed {
	seeds := make([]seed, len(a.settings.Join))
	var all sync.WaitGroup
	for i, text := range a.settings.Join {
		s := &seeds[i]
		if s.host, s.port, s.err = config.SplitAddress(text); s.err == nil {
			all.Go(func() { s.ips, s.err = a.resolve(ctx, s.host, false) })
		}
	}
	all.Wait()
	return seeds
}

// Seeds resolves the join list. own is the IP:PORT that this node advertises to peers.
func (a *Addresses) Seeds(ctx context.Context, own string) metalog.Seeds {
	var out metalog.Seeds
	var problems []string
	list := a.resolveJoin(ctx)
	out.Addresses = []string{own}
	for i, s := range list {
		if s.err != nil {
			out.Missing = append(out.Missing, a.settings.Join[i])
			problems = append(problems, fmt.Sprintf("%s does not resolve yet: %v", a.settings.Join[i], s.err))
		}
		for _, ip := range s.ips {
			at := netip.AddrPortFrom(ip, uint16(cmp.Or(s.port, a.settings.StoragePort, config.DefaultStoragePort)))
			if !a.listensOn(at) {
				out.Addresses = append(out.Addresses, at.String())
			}
		}
	}
	slices.Sort(out.Addresses)
	out.Addresses = slices.Compact(out.Addresses)
	expected := a.expectedSeeds(list)
	if len(list) == 1 && expected > 1 {
		out.Expected = expected
	}
	if len(out.Addresses) < expected {
		problems = append(problems, fmt.Sprintf("--join implies %d seed nodes, but only %d have an address; to "+
			"expect a different number, set bootstrap_expect (1 for a single-node cluster)", expected, len(out.Addresses)))
	}
	for n := len(out.Addresses) + len(out.Missing); n < expected; n++ {
		out.Missing = append(out.Missing, metalog.Placeholder(n+1))
	}
	out.Problem = strings.Join(problems, "; ")
	return out
}

// listensOn reports whether an address is one of this node's storage port.
func (a *Addresses) listensOn(at netip.AddrPort) bool {
	return int(at.Port()) == a.settings.StoragePort && (at.Addr() == a.Bind || a.Bind.IsUnspecified() && isLocal(at.Addr()))
}

// expectedSeeds returns the least number of seed nodes. A single name may be that of a service, which at first resolves
// to this node alone, on every node. Each would then bootstrap a cluster of its own.
func (a *Addresses) expectedSeeds(list []seed) int {
	if a.settings.BootstrapExpect > 0 {
		return a.settings.BootstrapExpect
	}
	if len(list) == 1 && list[0].isName() && !a.isOwnName(list[0].host) {
		return usualSeeds
	}
	return 1
}

// isOwnName reports whether a name is known to stand for this machine alone.
func (a *Addresses) isOwnName(name string) bool {
	advertised, _, _ := config.SplitAddress(a.settings.Advertise)
	machine, _ := os.Hostname() // "" after an error
	firstLabel := func(name string) string { return strings.ToLower(strings.Split(name, ".")[0]) }
	return name == "localhost" || name == a.settings.Listen || name == advertised || firstLabel(name) == firstLabel(machine)
}

// Neighbor returns the address of another node that the join list may be meant to name: one on this node's IP address,
// at the default port. An entry without a port has this node's storage_port, and so names this node itself.
func (a *Addresses) Neighbor(ctx context.Context) (string, bool) {
	port := a.settings.StoragePort
	if port == 0 || port == config.DefaultStoragePort {
		return "", false
	}
	for _, s := range a.resolveJoin(ctx) {
		for _, ip := range s.ips {
			if s.port == 0 && a.listensOn(netip.AddrPortFrom(ip, uint16(port))) {
				return netip.AddrPortFrom(ip, config.DefaultStoragePort).String(), true
			}
		}
	}
	return "", false
}
