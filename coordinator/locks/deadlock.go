package locks

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
)

// deadlockAfter is how long a session waits before its node looks for a deadlock, and the pause between two looks.
const deadlockAfter = 500 * time.Millisecond

// edges collects who waits for whom from all nodes that answer.
func (s *Service) edges() (all []Edge) {
	answers := []<-chan answer{s.ask(s.self(), &request{Edges: true})}
	for _, n := range s.Cluster.View().Ring.Nodes() {
		if n.ID != s.Self && s.usable(n) {
			answers = append(answers, s.ask(n, &request{Edges: true}))
		}
	}
	for _, answered := range answers {
		all = append(all, (<-answered).Edges...)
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
	for _, o := range s.sortedOwners() {
		o.mu.Lock()
		for claim, w := range o.waits {
			if time.Since(w.since) >= deadlockAfter {
				long[claim] = w
			}
		}
		o.mu.Unlock()
	}
	if len(long) == 0 {
		run.Skip()
		return nil
	}
	isLong := func(claim ID) bool { return long[claim] != nil }
	first := s.edges()
	if victims(first, isLong) == nil {
		return nil
	}
	// The hosts answer at different moments. Edges that two collections have in common existed together.
	seen := map[Edge]bool{}
	for _, e := range first {
		seen[e] = true
	}
	for _, claim := range victims(slices.DeleteFunc(s.edges(), func(e Edge) bool { return !seen[e] }), isLong) {
		s.Stats.Deadlocks.Add(1)
		long[claim].abort(ErrDeadlock)
	}
	return nil
}

// victims returns those of some claims that are the newest wait of a cycle. So all nodes choose the same one.
func victims(edges []Edge, among func(claim ID) bool) (claims []ID) {
	byWaiter := map[ID][]Edge{}
	for _, e := range edges {
		byWaiter[e.Waiter.ID] = append(byWaiter[e.Waiter.ID], e)
	}
	for _, last := range edges {
		if !among(last.Claim) || slices.Contains(claims, last.Claim) {
			continue
		}
		visited := map[ID]bool{}
		var leadsBack func(ID) bool
		leadsBack = func(session ID) bool {
			if session == last.Waiter.ID || visited[session] {
				return session == last.Waiter.ID
			}
			visited[session] = true
			return slices.ContainsFunc(byWaiter[session], func(e Edge) bool {
				older := cmp.Or(cmp.Compare(e.Since, last.Since), e.Claim.compare(last.Claim)) < 0
				return older && leadsBack(e.Blocker.ID)
			})
		}
		if leadsBack(last.Blocker.ID) {
			claims = append(claims, last.Claim)
		}
	}
	return claims
}
