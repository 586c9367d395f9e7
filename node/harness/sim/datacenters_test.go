package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes"
)

const (
	east = "east"
	west = "west"
	// third is the datacenter of the tie-breaker, which stores no data.
	third = "third"
)

// layout places the machines of a seed in datacenters. The zero value is one datacenter with SimpleStrategy.
type layout struct {
	datacenters []string       // by machine
	factors     map[string]int // the replication factors of east and west
	distance    time.Duration  // the round trip between any two datacenters
	auto        bool           // auto_failover
	acceptLoss  bool           // the operator fails over even to too few replicas
}

// datacenterSizes is a cluster: nodes and replication factors of one datacenter, and of the other.
type datacenterSizes struct{ nodes, factors [2]int }

var (
	equalSizes = []datacenterSizes{
		{[2]int{1, 1}, [2]int{1, 1}}, {[2]int{2, 2}, [2]int{2, 2}}, {[2]int{3, 2}, [2]int{2, 2}},
		{[2]int{3, 3}, [2]int{3, 3}}, {[2]int{3, 3}, [2]int{3, 3}},
	}
	unequalSizes = []datacenterSizes{{[2]int{2, 1}, [2]int{2, 1}}, {[2]int{3, 1}, [2]int{3, 1}}, {[2]int{3, 2}, [2]int{3, 2}}}
)

// spread makes a configuration one of two datacenters, with short seeds and few ranges.
func (c *conf) spread(r *rand.Rand, s datacenterSizes, tieBreaker bool) {
	c.layout = layout{factors: map[string]int{}, distance: pick(r, 10*time.Millisecond, 80*time.Millisecond, 150*time.Millisecond)}
	names := pick(r, [2]string{east, west}, [2]string{west, east})
	for i, name := range names {
		c.layout.datacenters = append(c.layout.datacenters, slices.Repeat([]string{name}, s.nodes[i])...)
		c.layout.factors[name] = s.factors[i]
	}
	if tieBreaker {
		c.layout.datacenters = append(c.layout.datacenters, third)
	}
	c.nodes, c.rf = len(c.layout.datacenters), s.factors[0]+s.factors[1]
	c.tokens = slices.Repeat([]int{1}, c.nodes)
	c.level, c.reads = consistency.Quorum, consistency.Quorum
	c.write, c.read = 2*time.Second, 2*time.Second
	c.sessions, c.think = 8, 400*time.Millisecond
	c.net.MaxDelay = min(c.net.MaxDelay, 2*time.Millisecond)
	onlyReads(c) // repair would hide a failover that merges too little, and so would hints
	if r.IntN(3) == 0 {
		c.hints = 1 << 20
	}
}

// in returns the machines of a datacenter, from 1.
func (l *layout) in(datacenter string) (machines []int) {
	for i, name := range l.datacenters {
		if name == datacenter {
			machines = append(machines, i+1)
		}
	}
	return machines
}

// opposite returns the other datacenter that stores data.
func opposite(datacenter string) string { return map[string]string{east: west, west: east}[datacenter] }

// survives reports whether each quorum of all replicas has one outside a datacenter.
func (l *layout) survives(lost string) bool { return l.factors[opposite(lost)] >= l.factors[lost] }

// replication is that of the sessions' keyspace.
func (c *conf) replication() string {
	if f := c.layout.factors; f != nil {
		return fmt.Sprintf("{'class': 'NetworkTopologyStrategy', 'east': %d, 'west': %d}", f[east], f[west])
	}
	return fmt.Sprintf("{'class': 'SimpleStrategy', 'replication_factor': %d}", c.rf)
}

// apply sets the configuration of machine i.
func (l *layout) apply(i int, to *config.Config) {
	if l.datacenters == nil {
		return
	}
	to.Datacenter, to.AutoFailover = l.datacenters[i-1], l.auto
	if to.Datacenter == third {
		to.NumTokens, to.Weight = 0, "0"
	}
}

// keepApart puts the layout's distance between the machines of different datacenters.
func (w *world) keepApart() {
	l := &w.conf.layout
	for a := range l.datacenters {
		for b := range a {
			if l.datacenters[a] != l.datacenters[b] {
				w.net.SetDistance(ip(a+1), ip(b+1), l.distance)
			}
		}
	}
}

// setLink cuts or heals the direction from some machines to others.
func (w *world) setLink(from, to []int, up bool) {
	for _, a := range from {
		for _, b := range to {
			if up {
				w.net.Heal(ip(a), ip(b))
			} else {
				w.net.Cut(ip(a), ip(b))
			}
		}
	}
}

// setLinks is setLink in both directions.
func (w *world) setLinks(some, others []int, up bool) {
	w.setLink(some, others, up)
	w.setLink(others, some, up)
}

// without returns the machines that are not in a list.
func without(machines, these []int) []int {
	return slices.DeleteFunc(slices.Clone(machines), func(i int) bool { return slices.Contains(these, i) })
}

func failoverRoute(from string, acceptLoss bool) string {
	return fmt.Sprintf("POST /v1/failover?from=%s&accept_data_loss=%t", from, acceptLoss)
}

const failbackRoute = "POST /v1/failback"

// operate sends an operator's request to a machine.
func (w *world) operate(via int, route string) httpAnswer {
	return w.request(w.ports.dial, via, route, nil, "")
}

// metadata returns what a machine's node has applied, or nil if none runs.
func (w *world) metadata(i int) *metalog.State {
	if l := w.machines[i-1].alive(); l != nil && l.running() != nil {
		return l.running().MetadataState()
	}
	return nil
}

// record returns a datacenter's record in the metadata of a machine. It is active if no node runs there.
func (w *world) record(i int, name string) vnodes.Datacenter {
	if st := w.metadata(i); st != nil {
		return st.Datacenters.Get(name)
	}
	return vnodes.Datacenter{Name: name}
}

// unsettled names a machine that sees a datacenter that is not active, or one that lacks its metadata voters.
func (w *world) unsettled(machines []int) string {
	for _, i := range machines {
		st := w.metadata(i)
		if st == nil {
			return fmt.Sprintf("machine %d is not running", i)
		}
		if _, change := metalog.NextVoter(st, nil); change || len(st.Datacenters) > 0 {
			return fmt.Sprintf("machine %d sees %d voters, and the datacenters %+v", i, len(st.Voters), st.Datacenters)
		}
	}
	return ""
}

// runOn runs a statement through a machine.
func (w *world) runOn(i int, level consistency.Level, format string, args ...any) history.Result {
	c := &client{m: w.machines[i-1]}
	return c.Run(context.Background(), &history.Statement{CQL: fmt.Sprintf(format, args...), Level: level})
}

// reasonOf is an error as world.await expects it.
func reasonOf(err error) string {
	if err != nil {
		return err.Error()
	}
	return ""
}
