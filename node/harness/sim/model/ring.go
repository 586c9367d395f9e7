package model

import (
	"fmt"
	"maps"
	"slices"
)

// Verdict says what the database has to do with a request.
type Verdict int

// Either is for requests that the documentation leaves open. The model then follows the database's answer.
const (
	Accept Verdict = iota
	Either
	Refuse
)

// Node is a member of the cluster.
type Node struct {
	DC      string
	Tokens  int
	Waiting bool // for "ring apply"; it owns nothing yet
}

// Ring holds the members by number, as they will be once all accepted topology changes have finished.
type Ring map[int]Node

// Anywhere is the datacenter of SimpleStrategy in a Replication.
const Anywhere = ""

// Replication is a replication factor for each datacenter.
type Replication map[string]int

// CQL returns the replication as a map literal.
func (r Replication) CQL() string {
	if factor, simple := r[Anywhere]; simple {
		return fmt.Sprintf("{'class': 'SimpleStrategy', 'replication_factor': %d}", factor)
	}
	text := "{'class': 'NetworkTopologyStrategy'"
	for _, dc := range slices.Sorted(maps.Keys(r)) {
		text += fmt.Sprintf(", '%s': %d", dc, r[dc])
	}
	return text + "}"
}

// Factor is the sum of the replication factors.
func (r Replication) Factor() (sum int) {
	for _, factor := range r {
		sum += factor
	}
	return sum
}

// Quorum is how many replicas QUORUM requires.
func (r Replication) Quorum() int { return r.Factor()/2 + 1 }

// Owners counts the nodes of a datacenter that own tokens.
func (g Ring) Owners(dc string) (count int) {
	for _, n := range g {
		if n.Tokens > 0 && !n.Waiting && (dc == Anywhere || n.DC == dc) {
			count++
		}
	}
	return count
}

// Everywhere is the replication of a lookup table: one replica on each node that owns tokens.
func (g Ring) Everywhere() Replication { return Replication{Anywhere: g.Owners(Anywhere)} }

// Replicas is how many replicas each range really has.
func (g Ring) Replicas(r Replication) (count int) {
	for dc, factor := range r {
		count += min(factor, g.Owners(dc))
	}
	return count
}

// Automatic returns what an automatic replication becomes on this ring: up to three replicas in each of its datacenters
// that has nodes. If none has, it stays as it is.
func (g Ring) Automatic(r Replication) Replication {
	next := Replication{}
	for dc := range r {
		if owners := g.Owners(dc); owners > 0 {
			next[dc] = min(owners, 3)
		}
	}
	if len(next) == 0 {
		return r
	}
	return next
}

// Without returns the ring after some nodes have left.
func (g Ring) Without(numbers ...int) Ring {
	rest := maps.Clone(g)
	for _, i := range numbers {
		delete(rest, i)
	}
	return rest
}

// Holds judges a change after which this ring has to hold a keyspace with tables: it has to be accepted if there are
// enough nodes, and refused if a range would have no replica.
func (g Ring) Holds(r Replication) Verdict {
	switch g.Replicas(r) {
	case r.Factor():
		return Accept
	case 0:
		return Refuse
	}
	return Either
}

// Survives judges a failover from a datacenter: it has to be accepted if each quorum has a replica elsewhere, and
// refused if the other replicas would go on although some quorum has none of them.
func (g Ring) Survives(r Replication, lost string) Verdict {
	if _, simple := r[Anywhere]; simple || g.Replicas(r) < r.Factor() || r[lost] == r.Factor() {
		return Either
	}
	if r[lost] >= r.Quorum() {
		return Refuse
	}
	return Accept
}
