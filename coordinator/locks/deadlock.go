package locks

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
)

// deadlockAfter is how long a session waits before its node looks for a deadlock, and the pause between two looks.
const deadlockAfter = 500 * time.Millisecond

// maxYields is how often a request yields before it fails as a deadlock.
const maxYields = 16

// errYield makes a request give up its claims and queue again.
var errYield = errors.New("the request holds up a session that it waits for")

// edges collects who waits for whom from all nodes that answer.
func (s *Service) edges() (all []Edge) {
	for _, a := range s.askAll(&request{Edges: true}) {
		all = append(all, a.Edges...)
	}
	return slices.DeleteFunc(all, func(e Edge) bool { return e.Mode >= modes })
}

// Waiting is an edge with its lock in words.
type Waiting struct {
	Edge
	Lock string
}

// Waits returns who waits for whom in the cluster.
func (s *Service) Waits() (list []Waiting) {
	catalog, described := s.Cluster.View().Catalog, map[string]string{}
	for _, e := range s.edges() {
		if described[e.Name] == "" {
			described[e.Name] = describe(e.Name, catalog)
		}
		list = append(list, Waiting{e, described[e.Name]})
	}
	return list
}

// breakDeadlocks ends the waits of this node's sessions that have closed a cycle.
func (s *Service) breakDeadlocks(_ context.Context, run *background.Run) error {
	long := map[ID]*wait{}
	var waiters []ID
	for _, o := range s.sortedOwners() {
		o.mu.Lock()
		for claim, w := range o.waits {
			if time.Since(w.since) >= deadlockAfter {
				long[claim], waiters = w, append(waiters, o.session.ID)
			}
		}
		o.mu.Unlock()
	}
	if len(long) == 0 {
		run.Skip()
		return nil
	}
	isLong := func(claim ID) bool { return long[claim] != nil }
	first := s.chase(waiters)
	// A request that has got past a lock's holder at a new host keeps that holder from claiming the lock there.
	g := graphOf(first)
	for _, e := range first {
		if w := long[e.Claim]; w != nil && w.partial && e.Spreads && !g.isSoft(e) {
			w.abort(errYield)
			delete(long, e.Claim)
		}
	}
	if victims(first, isLong) == nil && yielders(first, isLong) == nil {
		return nil
	}
	// The hosts answer at different moments. Edges that two collections have in common existed together.
	seen := map[Edge]bool{}
	for _, e := range first {
		seen[e] = true
	}
	edges := slices.DeleteFunc(s.chase(waiters), func(e Edge) bool { return !seen[e] })
	yielding := yielders(edges, isLong)
	edges = slices.DeleteFunc(edges, graphOf(edges).isSoft)
	for _, claim := range victims(edges, isLong) {
		s.Stats.Deadlocks.Add(1)
		long[claim].abort(ErrDeadlock)
	}
	for _, claim := range yielding {
		long[claim].abort(errYield)
	}
	return nil
}

// graph has the edges of each waiting session.
type graph map[ID][]Edge

func graphOf(edges []Edge) graph {
	g := graph{}
	for _, e := range edges {
		g[e.Waiter.ID] = append(g[e.Waiter.ID], e)
	}
	return g
}

// leads reports whether usable edges lead from one session to another.
func (g graph) leads(from, to ID, usable func(Edge) bool) bool {
	visited := map[ID]bool{}
	var visit func(ID) bool
	visit = func(session ID) bool {
		if session == to || visited[session] {
			return session == to
		}
		visited[session] = true
		return slices.ContainsFunc(g[session], func(e Edge) bool { return usable(e) && visit(e.Blocker.ID) })
	}
	return visit(from)
}

// isSoft reports whether the blocker is itself still waiting for a table lock or an advisory lock: it is ahead in the
// queue, or has the lock only on some hosts.
func (g graph) isSoft(e Edge) bool {
	sameRequest := func(next Edge) bool { return next.Since == e.BlockerSince }
	return !isRow(e.Name) && slices.ContainsFunc(g[e.Blocker.ID], sameRequest)
}

// victims returns those of some claims that are the newest wait of a cycle. So all nodes choose the same one.
func victims(edges []Edge, among func(claim ID) bool) (claims []ID) {
	g := graphOf(edges)
	for _, last := range edges {
		older := func(e Edge) bool { return cmp.Or(cmp.Compare(e.Since, last.Since), e.Claim.compare(last.Claim)) < 0 }
		if among(last.Claim) && !slices.Contains(claims, last.Claim) && g.leads(last.Blocker.ID, last.Waiter.ID, older) {
			claims = append(claims, last.Claim)
		}
	}
	return claims
}

// yielders returns those of some claims whose request is the newest blocker among the soft edges of a cycle.
func yielders(edges []Edge, among func(claim ID) bool) (claims []ID) {
	g := graphOf(edges)
	for _, soft := range edges {
		if !g.isSoft(soft) {
			continue
		}
		usable := func(e Edge) bool {
			older := cmp.Or(cmp.Compare(e.BlockerSince, soft.BlockerSince), e.Blocker.ID.compare(soft.Blocker.ID)) < 0
			return e.Blocker.ID != soft.Blocker.ID && (older || !g.isSoft(e))
		}
		for _, e := range g[soft.Blocker.ID] {
			open := e.Since == soft.BlockerSince && among(e.Claim) && !slices.Contains(claims, e.Claim)
			if open && usable(e) && g.leads(e.Blocker.ID, soft.Waiter.ID, usable) {
				claims = append(claims, e.Claim)
			}
		}
	}
	return claims
}
