package locks

import (
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// votersOf returns the metadata voters, if a lock also requires a majority of them: an advisory lock in a cluster with
// several datacenters. A failover requires half of the voters, so the side that it leaves behind has no such majority.
func (s *Service) votersOf(l Lock) []*vnodes.Node {
	if l.name[0] != kindAdvisory {
		return nil
	}
	nodes := s.Cluster.View().Ring.Nodes()
	if !slices.ContainsFunc(nodes, func(n *vnodes.Node) bool { return n.DC != s.DC }) {
		return nil
	}
	ring, voters := s.Cluster.View().Ring, s.voters()
	return slices.DeleteFunc(slices.Clone(nodes), func(n *vnodes.Node) bool { return !slices.Contains(voters, n.ID) || !ring.Awaited(n) })
}

// withVoters returns all nodes that are asked for a lock.
func withVoters(hosts, voters []*vnodes.Node) []*vnodes.Node {
	all := slices.Clone(hosts)
	for _, n := range voters {
		if !vnodes.Includes(hosts, n.ID) {
			all = append(all, n)
		}
	}
	return all
}

// confirmedBy returns the last time at which so many of some nodes were known to have a grant, in Unix nanoseconds, or 0.
// REQUIRES: mu is held.
func (o *Owner) confirmedBy(g *grant, nodes []*vnodes.Node, count int) int64 {
	var times []int64
	for _, p := range g.parts {
		at := p.confirmed.Load()
		if at == 0 || p.forgotten.Load() || !vnodes.Includes(nodes, p.host.ID) {
			continue
		}
		if p.host.ID == o.s.Self {
			at = time.Now().UnixNano()
		}
		times = append(times, at)
	}
	if len(times) < count {
		return 0
	}
	slices.Sort(times)
	return times[len(times)-count]
}

// hasQuorum reports whether enough nodes have granted a new lock.
func (o *Owner) hasQuorum(g *grant, hosts []*vnodes.Node, required int, voters []*vnodes.Node) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return required == 0 || o.confirmedBy(g, hosts, required) != 0 && (voters == nil || o.confirmedBy(g, voters, len(voters)/2+1) != 0)
}

// isLost reports whether another session may have a grant's lock, or may have had it. REQUIRES: mu is held, and g spreads.
func (o *Owner) isLost(g *grant) bool {
	l := Lock{name: g.names[0]}
	hosts, required := o.s.hostsOf(l, g.mode)
	if required == 0 {
		return false
	}
	expired := func(at int64) bool { return time.Since(time.Unix(0, at)) >= Lease }
	// A contender needs a majority, and can't get it while this owner has half.
	byHosts := o.confirmedBy(g, hosts, max(1, len(hosts)-required+1))
	safe := byHosts
	if voters := o.s.votersOf(l); voters != nil {
		safe = o.confirmedBy(g, voters, len(voters)/2+1)
	}
	g.safeAt = max(g.safeAt, safe) // new voters get the lock at the next renewal
	g.lapsed = g.lapsed || expired(g.safeAt)
	return g.lapsed || expired(byHosts)
}

// Check returns ErrLost if another session may have got a table lock or an advisory lock of this one. The owner then
// no longer has that lock.
func (o *Owner) Check() (err error) {
	o.releaseIf(func(g *grant) bool {
		lost := g.spreads() && o.isLost(g)
		if lost {
			err = ErrLost
		}
		return lost
	})
	return err
}
