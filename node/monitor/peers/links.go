package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Links are what one node knows of its connections to the others.
type Links struct {
	// RoundTrip is the median delay to the live nodes of each other datacenter, where it is known.
	RoundTrip map[string]time.Duration `msgpack:"delay,omitempty"`
	// Lag is the age of the oldest hint for each other datacenter that has hints.
	Lag map[string]time.Duration `msgpack:"lag,omitempty"`
	// Broken has the addresses of the members that are up according to gossip, and to which calls fail.
	Broken []string `msgpack:"broken,omitempty"`
	// Lossy has those of them to which only large packets are lost.
	Lossy []string `msgpack:"lossy,omitempty"`
}

// OwnLinks returns the links of this node.
func (c *Client) OwnLinks() Links {
	ring := c.Cluster.View().Ring
	self, ok := ring.Node(c.Self)
	if !ok {
		return Links{}
	}
	l := Links{RoundTrip: map[string]time.Duration{}, Lag: map[string]time.Duration{}}
	lags, delays := c.HintLag(), map[string][]time.Duration{}
	for _, n := range ring.Nodes() {
		remote := n.DC != self.DC
		if lag, ok := lags[n.ID]; ok && remote {
			l.Lag[n.DC] = max(l.Lag[n.DC], lag)
		}
		switch delay := c.Transport.RoundTrip(n.ID); {
		case n == self || !c.Cluster.Alive(n.ID):
		case c.Health != nil && c.Health.Contact.Packets.Lossy(n.ID):
			l.Broken, l.Lossy = append(l.Broken, n.Address), append(l.Lossy, n.Address)
		case c.Transport.Broken(n.ID):
			l.Broken = append(l.Broken, n.Address)
		case remote && delay > 0:
			delays[n.DC] = append(delays[n.DC], delay)
		}
	}
	for dc, list := range delays {
		l.RoundTrip[dc] = median(list)
	}
	return l
}

// median sorts a list. It returns 0 for an empty one.
func median(list []time.Duration) time.Duration {
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[len(list)/2]
}

// datacenterNames returns the datacenters of a ring, sorted.
func datacenterNames(ring *vnodes.Ring) []string {
	names := map[string]bool{}
	for _, n := range ring.Nodes() {
		names[n.DC] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// SumLinks puts together the links of the members that have reported theirs.
func SumLinks(ring *vnodes.Ring, reported map[vnodes.HostID]Links) (sum ringstatus.Network) {
	byDatacenter := map[string][]Links{}
	for _, n := range ring.Nodes() {
		if l, ok := reported[n.ID]; ok {
			byDatacenter[n.DC] = append(byDatacenter[n.DC], l)
			for _, to := range l.Broken {
				if slices.ContainsFunc(ring.Nodes(), func(m *vnodes.Node) bool { return m.Address == to }) { // else it was just removed
					sum.BrokenLinks = append(sum.BrokenLinks, ringstatus.BrokenLink{
						From: n.Address, To: to, LargePacketsOnly: slices.Contains(l.Lossy, to),
					})
				}
			}
		}
	}
	names := datacenterNames(ring)
	for _, from := range names {
		dc := ringstatus.Datacenter{Name: from, Status: ring.Status(from).String()}
		for _, to := range names {
			if to != from && len(byDatacenter[from]) > 0 {
				dc.Links = append(dc.Links, linkTo(to, byDatacenter[from]))
			}
		}
		sum.Datacenters = append(sum.Datacenters, dc)
	}
	return sum
}

func linkTo(dc string, from []Links) ringstatus.Link {
	var delays []time.Duration
	var lag time.Duration
	for _, l := range from {
		if delay, ok := l.RoundTrip[dc]; ok {
			delays = append(delays, delay)
		}
		lag = max(lag, l.Lag[dc])
	}
	return ringstatus.Link{To: dc, RoundTripSeconds: median(delays).Seconds(), LagSeconds: lag.Seconds()}
}

// MeasureLinks registers the metrics of datacenters and links.
func (c *Client) MeasureLinks(r *metrics.Registry) {
	label := []string{"datacenter"}
	r.GaugeVecFunc("nodedb_datacenter_status", "Status of each datacenter: 0 active, 1 withdrawing, 2 standby, 3 returning.",
		label, func(emit metrics.Emit) {
			ring := c.Cluster.View().Ring
			for _, dc := range datacenterNames(ring) {
				emit(float64(ring.Status(dc)), dc)
			}
		})
	r.GaugeVecFunc("nodedb_datacenter_round_trip_seconds",
		"Median network round trip from this node to the live nodes of another datacenter. Always 0 for the node's own.",
		label, func(emit metrics.Emit) {
			if self, ok := c.Cluster.View().Ring.Node(c.Self); ok {
				emit(0, self.DC)
			}
			for dc, delay := range c.OwnLinks().RoundTrip {
				emit(delay.Seconds(), dc)
			}
		})
	r.GaugeVecFunc("nodedb_datacenter_lag_seconds",
		"Age of the oldest hint on this node for another datacenter, or 0. Always 0 for the node's own datacenter.",
		label, func(emit metrics.Emit) {
			lag := c.OwnLinks().Lag
			for _, dc := range datacenterNames(c.Cluster.View().Ring) {
				emit(lag[dc].Seconds(), dc)
			}
		})
	r.GaugeFunc("nodedb_links_broken", "Nodes that are up according to gossip, and that this node cannot reach.",
		func() float64 { return float64(len(c.OwnLinks().Broken)) })
}
