package locks

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file keeps locks exclusive while their hosts change. DESIGN.md has the invariant, under "Changes of hosts".

const (
	// rowKeepers is how many nodes of a datacenter keep a row lock that outlasts a renewal.
	rowKeepers = 3
	// handoverRenewals is within how many renewals an owner has claimed its locks at a new or restarted host.
	handoverRenewals = 3
	// settleRenewals is for how many renewals after a change contenders also ask the former hosts. The difference from
	// handoverRenewals is the time that nodes have to learn of the change.
	settleRenewals = 8
)

// copyBytes is the size at which a request is full of copies.
var copyBytes = sizes.Vary("locks.copyBytes", 256<<10, 1)

// history has the views at this node's last renewals, the newest first. It ends with nils after a start. It is immutable.
type history [settleRenewals]*view.View

func (s *Service) recordView() {
	next := history{s.Cluster.View()}
	copy(next[1:], s.history.Load()[:])
	s.history.Store(&next)
}

// appendViews appends the present view, and the other views of the last renewals.
func (s *Service) appendViews(views []*view.View, renewals int) []*view.View {
	views = append(views, s.Cluster.View())
	for _, v := range s.history.Load()[:renewals] {
		if v != nil && v != views[len(views)-1] {
			views = append(views, v)
		}
	}
	return views
}

func (s *Service) unsettled() bool {
	return s.leaving.Load() || s.history.Load()[settleRenewals-1] == nil
}

// Leave prepares a graceful stop. It returns when the locks that this node hosts for others are released, or their owners
// have had the time to copy them. REQUIRES: Run has not ended.
func (s *Service) Leave(ctx context.Context) {
	s.leaving.Store(true)
	ctx, cancel := context.WithTimeout(ctx, handoverRenewals*renewEvery)
	defer cancel()
	for _, c := range s.table.guests(s.Self) {
		for s.table.has(c) {
			if clock.Sleep(ctx, renewEvery/50) != nil {
				return
			}
		}
	}
}

// formerHosts returns the hosts that a table lock or an advisory lock had on each other ring of the last renewals.
func (s *Service) formerHosts(l Lock, mode Mode, renewals int) (sets [][]*vnodes.Node) {
	views := s.appendViews(make([]*view.View, 0, settleRenewals+1), renewals)
	for i, v := range views[1:] {
		if v.Ring != views[i].Ring {
			if hosts, required := s.hostsAmong(v.Ring.Nodes(), l, mode); required > 0 && hosts != nil {
				sets = append(sets, hosts)
			}
		}
	}
	return sets
}

// eachReplicaSet visits the old and the new replicas of a row in all recent views. They begin with the first replica of
// this datacenter, or else of all, and are empty if there is none.
func (s *Service) eachReplicaSet(l *Lock, everywhere bool, visit func(*vnodes.Ring, []*vnodes.Node)) {
	for _, v := range s.appendViews(make([]*view.View, 0, settleRenewals+1), settleRenewals) {
		place, _, ok := v.PlacementOf(l.table)
		if !ok {
			continue
		}
		owners := place.Replicas(l.token, l.key)
		if owners == nil {
			continue
		}
		for _, side := range [...][]*vnodes.Node{owners.Old, owners.New} {
			side = owners.Datacenters().Counted(side)
			for len(side) > 0 && !everywhere && side[0].DC != s.DC {
				side = side[1:]
			}
			visit(v.Ring, side)
		}
	}
}

// firstReplica returns a row's first replica, or nil, and whether all recent views agree on it.
func (s *Service) firstReplica(l *Lock, everywhere bool) (first *vnodes.Node, stable bool) {
	stable = true
	s.eachReplicaSet(l, everywhere, func(_ *vnodes.Ring, replicas []*vnodes.Node) {
		if len(replicas) > 0 {
			first, stable = replicas[0], stable && (first == nil || first.ID == replicas[0].ID)
		}
	})
	return first, stable
}

// keepersOf returns the usable and healthy keepers of a row. In each recent view, those are the first replica and the
// next ones of its datacenter. If there are too few, the members that follow the first replica make up for them.
func (s *Service) keepersOf(l *Lock, everywhere bool) (keepers []*vnodes.Node) {
	s.eachReplicaSet(l, everywhere, func(ring *vnodes.Ring, replicas []*vnodes.Node) {
		if len(replicas) == 0 {
			return
		}
		members, chosen := ring.Nodes(), make([]*vnodes.Node, 0, rowKeepers)
		at := slices.IndexFunc(members, func(n *vnodes.Node) bool { return n.ID == replicas[0].ID }) + 1
		for _, candidates := range [...][]*vnodes.Node{replicas, members[at:], members[:at]} {
			for i := 0; i < len(candidates) && len(chosen) < rowKeepers; i++ {
				if n := candidates[i]; n.DC == replicas[0].DC && !vnodes.Includes(chosen, n.ID) {
					chosen = append(chosen, n)
				}
			}
		}
		keepers = union(keepers, chosen)
	})
	return slices.DeleteFunc(keepers, func(n *vnodes.Node) bool { return !s.usable(n) || s.Cluster.Unhealthy(n.ID) })
}

// gap is the rows of a grant that one of their keepers lacks.
type gap struct {
	host  *vnodes.Node
	rows  []int
	names []string
}

// gapsOf returns the gaps among some rows, in the order of their hosts. REQUIRES: the mutex of g's owner is held.
func (s *Service) gapsOf(g *grant, rows int, everywhere bool, row func(int) Lock) (gaps []gap) {
	for i := range rows {
		l := row(i)
		keepers := s.keepersOf(&l, false)
		if everywhere {
			keepers = union(keepers, s.keepersOf(&l, true))
		}
		for _, n := range keepers {
			if g.isClaimedAt(n, l.name) {
				continue
			}
			at, found := slices.BinarySearchFunc(gaps, n, func(g gap, n *vnodes.Node) int {
				return slices.Compare(g.host.ID[:], n.ID[:])
			})
			if !found {
				gaps = slices.Insert(gaps, at, gap{host: n})
			}
			gaps[at].rows, gaps[at].names = append(gaps[at].rows, i), append(gaps[at].names, l.name)
		}
	}
	return gaps
}

// isClaimedAt REQUIRES: the mutex of g's owner is held.
func (g *grant) isClaimedAt(host *vnodes.Node, name string) bool {
	return slices.ContainsFunc(g.parts, func(p *part) (found bool) {
		if p.host.ID == host.ID && !p.forgotten.Load() {
			_, found = slices.BinarySearch(p.names, name)
		}
		return found
	})
}

// rowCopy is a claim that fills a gap of a finished grant.
type rowCopy struct {
	*part
	claim claimRequest
}

// keeperState is what can give a row further keepers. While it stays the same, a renewal does not visit each row.
type keeperState struct {
	view    *view.View
	leftOut []*vnodes.Node
}

func (s *Service) keeperState() keeperState {
	state := keeperState{view: s.Cluster.View()}
	for _, n := range state.view.Ring.Nodes() {
		if !s.usable(n) || s.Cluster.Unhealthy(n.ID) {
			state.leftOut = append(state.leftOut, n)
		}
	}
	return state
}

// appendCopies adds claims for the keepers that lack this owner's rows. The caller must send them.
func (o *Owner) appendCopies(copies []rowCopy) []rowCopy {
	if o.s.Cluster.Unhealthy(o.s.Self) || len(o.s.Cluster.View().Ring.Nodes()) == 1 {
		return copies
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	state := o.s.keeperState()
	same := state.view == o.copiedFor.view && slices.Equal(state.leftOut, o.copiedFor.leftOut)
	o.copiedFor = state
	for _, g := range o.grants {
		if len(g.names) == 0 || !isRow(g.names[0]) || same && g.copied {
			continue
		}
		g.copied = true
		row := func(i int) Lock { return rowNamed(g.tables[i], g.names[i]) }
		for _, gap := range o.s.gapsOf(g, len(g.names), g.everywhere, row) {
			p := &part{id: o.s.newID(), host: gap.host, names: gap.names}
			g.parts = append(g.parts, p)
			copies = append(copies, rowCopy{p, claimRequest{ID: p.id, Owner: o.session, Mode: g.mode, Names: p.names}})
		}
	}
	return copies
}

// sendCopies sends each host its copies in a few requests, and doesn't wait for the answers.
func (s *Service) sendCopies(copies []rowCopy) {
	const claimBytes = 160 // beside the names
	slices.SortStableFunc(copies, func(a, b rowCopy) int { return slices.Compare(a.host.ID[:], b.host.ID[:]) })
	for len(copies) > 0 {
		host, r, sent := copies[0].host, &request{}, time.Now()
		var parts []*part
		for size := 0; len(copies) > 0 && copies[0].host.ID == host.ID && size < copyBytes; copies = copies[1:] {
			c := copies[0]
			parts, r.Copies, size = append(parts, c.part), append(r.Copies, c.claim), size+claimBytes
			for _, name := range c.names {
				size += len(name)
			}
			s.Stats.Copied.Add(int64(len(c.names)))
		}
		s.send(host, r, func(a answer) {
			var overtaken []ID // perhaps, by their release
			for _, p := range parts {
				switch {
				case p.released.Load():
					overtaken = append(overtaken, p.id)
				case a.err != nil:
					p.forgotten.Store(true)
				default:
					p.confirmed.Store(sent.UnixNano())
				}
			}
			if overtaken != nil {
				s.send(host, &request{Release: overtaken}, func(answer) {})
			}
		})
	}
}
