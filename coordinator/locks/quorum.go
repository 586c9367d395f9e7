package locks

import (
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// errTooSoon says that a majority rests on hosts that may have forgotten the holder, or may not know it yet.
var errTooSoon = errors.New("a host of the lock has just started")

// votersOf returns the metadata voters if a lock requires a majority of them, and otherwise nil. That is an advisory lock
// in a cluster that can fail over. A failover requires half of the voters, so the side that it leaves has no majority.
func (s *Service) votersOf(l Lock) []*vnodes.Node {
	if l.name[0] != kindAdvisory {
		return nil
	}
	ring := s.Cluster.View().Ring
	return votersAmong(ring.Nodes(), s.voters(), ring.Awaited)
}

func votersAmong(nodes []*vnodes.Node, ids []vnodes.HostID, isAwaited func(*vnodes.Node) bool) []*vnodes.Node {
	var voters, awaited []*vnodes.Node
	withData := map[string]bool{}
	for _, n := range nodes {
		if len(n.Tokens) > 0 {
			withData[n.DC] = true
		}
		if !slices.Contains(ids, n.ID) {
			continue
		}
		if voters = append(voters, n); isAwaited(n) {
			awaited = append(awaited, n)
		}
	}
	switch {
	case len(withData) < 2:
		return nil
	case awaited == nil: // the voters have withdrawn their own datacenter, and have not moved yet
		return voters
	}
	return awaited
}

// union returns a new list of some hosts and further ones, each once.
func union(hosts, further []*vnodes.Node) []*vnodes.Node {
	all := slices.Clone(hosts)
	for _, n := range further {
		if !vnodes.Includes(all, n.ID) {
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

// checkQuorum fails unless enough nodes have granted a new lock.
func (o *Owner) checkQuorum(g *grant, l Lock, hosts, voters []*vnodes.Node, former [][]*vnodes.Node) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var granted, remembering []*vnodes.Node
	for _, p := range g.parts {
		if !p.isGranted() {
			continue
		}
		if granted = append(granted, p.host); !p.justStarted.Load() {
			remembering = append(remembering, p.host)
		}
	}
	suffice := func(some []*vnodes.Node) bool {
		if voters != nil {
			return isMajority(some, voters)
		}
		return isMajority(some, hosts)
	}
	// If all nodes have granted the lock, those include the node of any holder, which cannot have forgotten it.
	lacks := func(n *vnodes.Node) bool { return !vnodes.Includes(granted, n.ID) }
	byAll := !slices.ContainsFunc(o.s.Cluster.View().Ring.Nodes(), lacks)
	mayHaveHolder := func(hosts []*vnodes.Node) bool {
		return !isMajority(granted, hosts) || l.name[0] == kindAdvisory && !isMajority(remembering, hosts)
	}
	switch {
	case !suffice(granted):
		return ErrNoQuorum
	case l.name[0] == kindAdvisory && !byAll && !suffice(remembering):
		return errTooSoon
	case !byAll && voters == nil && slices.ContainsFunc(former, mayHaveHolder):
		return errTooSoon
	}
	return nil
}

func isMajority(some, all []*vnodes.Node) bool {
	count := 0
	for _, n := range some {
		if vnodes.Includes(all, n.ID) {
			count++
		}
	}
	return count > len(all)/2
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
	for _, former := range o.s.formerHosts(l, g.mode, handoverRenewals) { // contenders still require a majority of them
		byHosts = max(byHosts, o.confirmedBy(g, former, (len(former)+1)/2))
	}
	safe, voters := byHosts, o.s.votersOf(l)
	if voters != nil {
		safe = o.confirmedBy(g, voters, len(voters)/2+1)
	}
	g.safeAt = max(g.safeAt, safe) // new voters get the lock at the next renewal
	g.lapsed = g.lapsed || expired(g.safeAt)
	return g.lapsed || voters == nil && expired(byHosts)
}

// Check returns ErrLost if another session may have got a table lock or an advisory lock of this one. The owner then
// no longer has that lock.
func (o *Owner) Check() (err error) {
	o.mu.Lock()
	anyLost := slices.ContainsFunc(o.spreading, o.isLost)
	o.mu.Unlock()
	if !anyLost {
		return nil
	}
	o.releaseIf(func(g *grant) bool {
		lost := g.spreads() && o.isLost(g)
		if lost {
			o.s.Stats.Lost.Add(1)
			err = ErrLost
		}
		return lost
	})
	return err
}
