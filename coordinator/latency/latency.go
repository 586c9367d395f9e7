// Package latency ranks replicas by how far away they are, and by how fast they have responded.
// Start reading at Links, then at Averages.
package latency

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// Averages keeps a moving average of each replica's read latency, in µs, for choosing whom to ask first.
type Averages struct {
	Links  *Links
	byNode sync.Map // vnodes.HostID → *atomic.Int64
}

const (
	// latencyWeight: a new sample counts 1/8.
	latencyWeight = 8
	// exploreOne in so many reads asks in random order, so that a replica that was slow once is measured again.
	exploreOneIn = 64
	// minPatience is the least a read waits before it asks a spare replica.
	minPatience = 10 * time.Millisecond
	// equallyFar is the step in which NearestFirst compares distances.
	equallyFar = 10 * time.Millisecond
)

func (l *Averages) of(id vnodes.HostID) *atomic.Int64 {
	if v, ok := l.byNode.Load(id); ok {
		return v.(*atomic.Int64)
	}
	v, _ := l.byNode.LoadOrStore(id, new(atomic.Int64))
	return v.(*atomic.Int64)
}

// Micros returns a replica's average in µs, or 0 if it has no sample.
func (l *Averages) Micros(id vnodes.HostID) int64 { return l.of(id).Load() }

// Observe adds a sample.
func (l *Averages) Observe(id vnodes.HostID, took time.Duration) {
	a := l.of(id)
	old := a.Load()
	if old == 0 {
		a.Store(took.Microseconds())
		return
	}
	a.Store(old + (took.Microseconds()-old)/latencyWeight)
}

// Order sorts replicas best first: oneself, unless it is much slower, then by latency, then the unhealthy ones, and
// last those behind a broken link. Now and then it shuffles the replicas that are about equally far.
func (l *Averages) Order(nodes []*vnodes.Node, random func(n int) int) {
	if len(nodes) < 2 {
		return
	}
	if random(exploreOneIn) != 0 {
		l.FastestFirst(nodes)
		return
	}
	for i := len(nodes) - 1; i > 0; i-- {
		j := random(i + 1)
		nodes[i], nodes[j] = nodes[j], nodes[i]
	}
	l.NearestFirst(nodes)
}

// FastestFirst is Order without the shuffle.
func (l *Averages) FastestFirst(nodes []*vnodes.Node) { l.sort(nodes, l.expected) }

// NearestFirst is Order by links and health alone. Replicas that are about equally far keep their order.
func (l *Averages) NearestFirst(nodes []*vnodes.Node) {
	l.sort(nodes, func(n *vnodes.Node) time.Duration { return (l.Links.Distance(n) + equallyFar - 1).Truncate(equallyFar) })
}

// expected is how long a replica's answer will probably take.
func (l *Averages) expected(n *vnodes.Node) time.Duration {
	average := time.Duration(l.Micros(n.ID)) * time.Microsecond
	if n.ID == l.Links.Self {
		return average / 4 // no network, no codec
	}
	return max(average+time.Microsecond, l.Links.Distance(n))
}

// sort is a stable sort that computes each cost once.
func (l *Averages) sort(nodes []*vnodes.Node, costOf func(*vnodes.Node) time.Duration) {
	costs := make([]time.Duration, 0, 8)
	for i, n := range nodes {
		cost := costOf(n)
		if l.Links.Broken(n.ID) {
			cost += time.Hour
		} else if l.Links.Health.Unhealthy(n.ID) {
			cost += time.Hour / 2
		}
		for costs = append(costs, cost); i > 0 && costs[i-1] > cost; i-- {
			nodes[i], costs[i] = nodes[i-1], costs[i-1]
		}
		nodes[i], costs[i] = n, cost
	}
}

// Patience is how long to wait for the chosen replicas before another is queried.
func (l *Averages) Patience(chosen []*vnodes.Node) time.Duration {
	var slowest time.Duration
	for _, n := range chosen {
		slowest = max(slowest, time.Duration(l.Micros(n.ID))*time.Microsecond, l.Links.Distance(n))
	}
	return max(minPatience, 2*slowest)
}
