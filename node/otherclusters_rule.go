package node

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/security"
)

// This file decides what a node does when it meets another cluster. "Two clusters" in gossip/metalog/DESIGN.md has the
// reasons.

const (
	// newFor is how long a bootstrap or a join list counts as new.
	newFor = 24 * time.Hour
	// unknownUptime stands for the uptime of releases before 0.8.0. Running nodes call a member that is back sooner.
	unknownUptime = 15 * time.Second
)

type reaction int

const (
	keepServing   reaction = iota
	giveWay                // set the store aside, and join the other cluster
	refuseJoin             // stop, because join names a cluster that this node can't join
	refuseAddress          // stop, because the other cluster has a member at this node's address
)

// link says how a node has met another cluster.
type link int

const (
	byJoinList link = iota // the node's join list names it
	unlisted               // it has called the node, or answers at the address of a member that is down
)

// encounter is another cluster, as one node sees it.
type encounter struct {
	metalog.OtherCluster
	at   string
	link link
	// joinAge is how long the node has had its join list, and addressAge how long it has been a cluster at its address.
	joinAge, addressAge time.Duration
}

// react decides for a node whose own cluster is in some state.
func (e encounter) react(own *metalog.State) reaction {
	other, alone := e.State, alwaysAlone(own)
	claimed := other.Name == own.Name && !e.Missing.IsZero()
	if hasUserData(own) {
		switch {
		case !alone || !hasUserData(other):
		case claimed && e.wasThereBefore(e.addressAge):
			return refuseAddress
		case e.link == byJoinList && e.wasThereBefore(e.joinAge):
			return refuseJoin
		}
		return keepServing
	}
	switch {
	case alone && e.link == byJoinList:
		return giveWay
	case alone && claimed:
		return refuseAddress
	case other.Name == own.Name && (e.link == byJoinList || e.Invites) && outranks(other, own):
		return giveWay
	}
	return keepServing
}

// wasThereBefore reports whether the other cluster is in service, and the node has come to it only some time ago.
func (e encounter) wasThereBefore(age time.Duration) bool {
	return age < newFor && (e.Quorate || cmp.Or(e.Uptime, unknownUptime) > age)
}

// outranks reports whether a cluster without data gives way to another. Two clusters never outrank each other.
func outranks(other, empty *metalog.State) bool {
	if hasUserData(other) {
		return true
	}
	return !alwaysAlone(other) && (alwaysAlone(empty) || bytes.Compare(other.ClusterID[:], empty.ClusterID[:]) < 0)
}

// alwaysAlone reports whether a cluster has never had a second member.
func alwaysAlone(st *metalog.State) bool { return len(st.Members) == 1 && len(st.Removed) == 0 }

// hasUserData reports whether users have created anything. Tables, databases and buckets are all in keyspaces.
func hasUserData(st *metalog.State) bool {
	c := st.Catalog
	return len(c.Keyspaces) > 0 || len(c.Roles.ServiceLevels()) > 0 ||
		slices.ContainsFunc(c.Roles.Names(), func(name string) bool { return name != security.FirstAdministrator })
}
