package topology

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file decides how a task gets what its sources hold with few bytes and round trips. It never drops a source: the
// task is done only when this node holds all that each of them held.

const (
	// leaderPoll is how often a node asks whether its leader has streamed.
	leaderPoll = 200 * time.Millisecond
	// leaderTries is how many of those requests in a row may fail, and how often a file is requested from a neighbor.
	leaderTries = 5
	// ringParts is into how many parts the whole ring is cut at most.
	ringParts = 16
)

// partBytes is the least size of a part: two full SSTables.
var partBytes = sizes.Vary[uint64]("topology.partBytes", 4<<20, 256)

// route is a task, with what is known about its sources.
type route struct {
	*streamTask
	sources []source // nearest first
	// neighbor is a replica in this node's datacenter that is copied first, if all sources are elsewhere. The sources
	// then send only what it lacks.
	neighbor *vnodes.Node
	// follows says that the neighbor is the range's leader: it streams the range too, and has to do that first.
	follows bool
}

// source is a source of a task, and what a survey found there.
type source struct {
	*vnodes.Node
	found stream.Summary
}

// routeOf orders a task's sources and chooses its neighbor. It is pure. Sources at the same distance keep their order,
// which spreads the load.
func routeOf(task *streamTask, self *vnodes.Node, distance map[string]time.Duration, up func(*vnodes.Node) bool) route {
	r := route{streamTask: task, sources: make([]source, len(task.from))}
	for i, n := range task.from {
		r.sources[i].Node = n
	}
	far := func(s source) time.Duration {
		if s.DC == self.DC {
			return -1
		}
		return distance[s.DC]
	}
	slices.SortStableFunc(r.sources, func(a, b source) int { return cmp.Compare(far(a), far(b)) })
	if len(r.sources) == 0 || r.sources[0].DC == self.DC || task.replicas == nil {
		return r
	}
	near := func(n *vnodes.Node) bool { return n.DC == self.DC && (n.ID == self.ID || up(n)) }
	old := task.replicas.Old
	if i := slices.IndexFunc(old, near); i >= 0 && !task.stays {
		r.neighbor = old[i]
		return r
	}
	leads := func(n *vnodes.Node) bool { return near(n) && vnodes.Includes(old, n.ID) == task.stays }
	if i := slices.IndexFunc(task.replicas.New, leads); i >= 0 && task.replicas.New[i].ID != self.ID {
		r.neighbor, r.follows = task.replicas.New[i], true
	}
	return r
}

// routes returns the routes of tasks.
func (tm *Manager) routes(tasks []streamTask) []route {
	ring := tm.Cluster.View().Ring
	self, ok := ring.Node(tm.Self)
	if !ok {
		self = &vnodes.Node{ID: tm.Self}
	}
	distance := map[string]time.Duration{}
	for _, n := range ring.Nodes() {
		if d := tm.Transport.RoundTrip(n.ID); d > 0 && (distance[n.DC] == 0 || d < distance[n.DC]) {
			distance[n.DC] = d
		}
	}
	absences := tm.Cluster.View().Absences
	up := func(n *vnodes.Node) bool { return !isRemoving(n) && !absences.Has(n.ID) && tm.reachable(n) }
	routes := make([]route, len(tasks))
	for i := range tasks {
		routes[i] = routeOf(&tasks[i], self, distance, up)
	}
	return routes
}

func (r *route) tableRange() stream.TableRange {
	return stream.TableRange{Table: r.table.Storage, Range: r.span}
}

// surveySources surveys all sources at once.
// REQUIRES: the sources have applied the ring, so that whatever they accept later is sent to this node too.
func (tm *Manager) surveySources(ctx context.Context, ring uint64, routes []route) {
	type asked struct {
		node   *vnodes.Node
		ranges []stream.TableRange
		into   []*stream.Summary
	}
	bySource, needs := map[vnodes.HostID]*asked{}, uint64(0)
	for i := range routes {
		r := &routes[i]
		needs = max(needs, r.table.Epoch)
		for j := range r.sources {
			s := &r.sources[j]
			a := bySource[s.ID]
			if a == nil {
				a = &asked{node: s.Node}
				bySource[s.ID] = a
			}
			a.ranges, a.into = append(a.ranges, r.tableRange()), append(a.into, &s.found)
		}
	}
	survey := tm.Repairer.Survey(ring, needs)
	var all sync.WaitGroup
	for _, a := range bySource {
		all.Go(func() {
			for i, found := range survey.Of(ctx, tm.Cluster.Peer(a.node), a.ranges) {
				*a.into[i] = found
			}
		})
	}
	all.Wait()
}

// surveyOwn returns what this node holds of the routes' ranges. It reads only those that could equal a source's.
func (tm *Manager) surveyOwn(ctx context.Context, ring uint64, routes []route) []stream.Summary {
	var ranges []stream.TableRange
	var places []int
	for i := range routes {
		mayEqual := func(s source) bool { return s.found.Small && (!s.found.Empty() || routes[i].mutual) }
		if slices.ContainsFunc(routes[i].sources, mayEqual) {
			ranges, places = append(ranges, routes[i].tableRange()), append(places, i)
		}
	}
	own := make([]stream.Summary, len(routes))
	for i, found := range tm.Repairer.Survey(ring, 0).Own(ctx, ranges) {
		own[places[i]] = found
	}
	return own
}

// addsNoRows reports whether a node that holds own has all rows that the survey found on the source.
func (s *source) addsNoRows(own stream.Summary) bool { return s.found.Empty() || s.found.Equal(own) }

// skipsRows reports whether a node that holds own has no rows to get from a source, and none to send to it.
func (r *route) skipsRows(s source, own stream.Summary) bool {
	return s.addsNoRows(own) && (!r.mutual || s.found.Equal(own))
}

// lacksRows reports whether some source may have rows that a node which holds own doesn't.
func (r *route) lacksRows(own stream.Summary) bool {
	return slices.ContainsFunc(r.sources, func(s source) bool { return !r.skipsRows(s, own) })
}

// mayHavePaxosState reports whether some source may have state of lightweight transactions in the range.
func (r *route) mayHavePaxosState() bool {
	return slices.ContainsFunc(r.sources, func(s source) bool { return !s.found.NoPaxosState })
}

// parts cuts a route with a wide range and much data into even parts, which are streamed at once. One range alone
// uses one CPU, and moves one message in a round trip. It is pure.
func (r *route) parts() []route {
	bytes := uint64(0)
	for _, s := range r.sources {
		bytes = max(bytes, s.found.Bytes)
	}
	n := min(uint64(r.span.Share()*ringParts), bytes/partBytes)
	if n < 2 || r.table.Ordered != nil {
		return []route{*r}
	}
	n = 1 << (bits.Len64(n) - 1) // so that a slightly different estimate finds the same checkpoints
	sources := slices.Clone(r.sources)
	for i := range sources {
		if found := &sources[i].found; !found.Empty() {
			*found = stream.Summary{NoPaxosState: found.NoPaxosState} // its sum is that of the whole range
		}
	}
	parts := make([]route, n)
	for i, span := range r.span.Split(n) {
		task := *r.streamTask
		task.span = span
		parts[i] = route{streamTask: &task, sources: sources, neighbor: r.neighbor, follows: r.follows}
	}
	return parts
}

// awaitLeaders waits until the leaders of the routes have streamed the ranges that they lead. A leader never waits
// before that, so no two nodes wait for each other. Routes whose leader doesn't answer do without it.
func (tm *Manager) awaitLeaders(ctx context.Context, ring uint64, routes []route) {
	usable := map[vnodes.HostID]bool{}
	for i := range routes {
		leader := routes[i].neighbor
		if _, known := usable[leader.ID]; !known {
			usable[leader.ID] = tm.awaitLeader(ctx, ring, leader)
		}
		if !usable[leader.ID] {
			routes[i].neighbor = nil
		}
	}
}

func (tm *Manager) awaitLeader(ctx context.Context, ring uint64, leader *vnodes.Node) bool {
	defer tm.moveWait.text.Store(nil)
	type answer struct {
		led bool
		err error
	}
	for failures := 0; failures < leaderTries && tm.Cluster.View().Ring.Epoch() == ring; {
		answers := make(chan answer, 1)
		tm.Peers.Ask(leader, peers.Timeout, func(r peers.Report, err error) {
			answers <- answer{r.Led == ring || r.Taken == ring, err}
		})
		var a answer
		select {
		case a = <-answers:
		case <-ctx.Done():
			return false
		}
		switch {
		case a.err != nil:
			failures++
		case a.led:
			return true
		default:
			failures = 0
		}
		tm.moveWait.text.Store(new("waiting for " + leader.Address + " to stream from another datacenter"))
		if clock.Sleep(ctx, leaderPoll) != nil {
			break
		}
	}
	return false
}
