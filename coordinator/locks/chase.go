package locks

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// queuedAt says that a session of the answering node waits at a host.
type queuedAt struct {
	Session ID
	Host    vnodes.HostID
}

// queues returns where this node's sessions wait, in any order.
func (s *Service) queues() (list []queuedAt) {
	for _, o := range s.sortedOwners() {
		o.mu.Lock()
		for _, w := range o.waits {
			list = append(list, queuedAt{o.session.ID, w.host})
		}
		o.mu.Unlock()
	}
	return list
}

// chase collects the edges that lead away from some sessions. A session's node knows the hosts at which it waits, and
// those know its blockers. If one of these nodes does not answer, the trail may go on anywhere, and all nodes are asked.
func (s *Service) chase(sessions []ID) []Edge {
	t := trail{asked: map[vnodes.HostID]bool{}, hosts: map[ID][]vnodes.HostID{}}
	for next := t.unasked(sessions); len(next) > 0; next = t.unasked(sessions) {
		var answers []<-chan answer
		for _, id := range next {
			n, member := s.Cluster.View().Ring.Node(id)
			if !member || !s.usable(n) {
				return s.edges()
			}
			t.asked[id], answers = true, append(answers, s.ask(n, &request{Edges: true}))
		}
		for _, answered := range answers {
			a := <-answered
			if a.err != nil {
				return s.edges()
			}
			t.add(&a)
		}
	}
	return t.edges
}

// trail is what a chase has learned.
type trail struct {
	asked map[vnodes.HostID]bool
	hosts map[ID][]vnodes.HostID // at which each session waits
	edges []Edge
}

func (t *trail) add(a *answer) {
	t.edges = append(t.edges, slices.DeleteFunc(a.Edges, func(e Edge) bool { return e.Mode >= modes })...)
	for _, q := range a.Queues {
		t.hosts[q.Session] = append(t.hosts[q.Session], q.Host)
	}
}

// unasked returns the nodes that may know more about some sessions, or about the sessions that these wait for.
func (t *trail) unasked(sessions []ID) (nodes []vnodes.HostID) {
	g, visited := graphOf(t.edges), map[ID]bool{}
	for todo := slices.Clone(sessions); len(todo) > 0; todo = todo[1:] {
		if session := todo[0]; !visited[session] {
			visited[session] = true
			nodes = append(append(nodes, session.Node), t.hosts[session]...)
			for _, e := range g[session] {
				todo = append(todo, e.Blocker.ID)
			}
		}
	}
	nodes = slices.DeleteFunc(nodes, func(id vnodes.HostID) bool { return t.asked[id] })
	slices.SortFunc(nodes, func(a, b vnodes.HostID) int { return slices.Compare(a[:], b[:]) })
	return slices.Compact(nodes)
}
