package rpc

import (
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Protocol versions. They also number the formats of metadata entries (gossip/metalog/version.go).
const (
	// Version is the protocol version of this release. It rises with each release, so it gates nothing: see package feature.
	Version = 20
	// FirstGatedVersion is the first version whose verbs wait for the cluster version. An older verb is always sent,
	// and a node that lacks it answers CodeNoHandler.
	FirstGatedVersion = 10
)

// lastVerbs holds, for each released version, the last verb that it had. Verbs are only appended, so every verb after
// these belongs to Version and is gated without anybody listing it. Add a line here when Version is raised.
var lastVerbs = []struct {
	version byte
	verb    Verb
}{
	{9, VerbIngest},
	{10, VerbIngest},
	{12, VerbIngest},
	{13, VerbBundle},
	{14, VerbBundle},
	{15, VerbRevoke},
	{16, VerbSnapshot},
	{17, VerbAnnounce},
	{18, VerbPrepared},
	{19, VerbLayerFiles},
}

// Since is the protocol version that a node needs to serve the verb.
func (v Verb) Since() byte {
	for _, last := range lastVerbs {
		if v <= last.verb {
			return last.version
		}
	}
	return Version
}

// ErrUpgrading is the error of a call whose verb is newer than the cluster version.
var ErrUpgrading = errors.New("rpc: not all nodes have been upgraded yet")

// Gate reports whether a call may be sent in a cluster of the given version. If not, Gate has ended the call with
// ErrUpgrading. It removes a tag that some node could not read.
func Gate(c *Call, clusterVersion func() byte) bool {
	if c.Tag != (sched.Tag{}) && !feature.ServiceLevels.In(clusterVersion()) {
		c.Tag = sched.Tag{}
	}
	since := c.Verb.Since()
	// Healing can't wait for a held upgrade. A node that lacks these verbs answers CodeNoHandler.
	if c.Verb == VerbReadRemains || c.Verb == VerbDoubts || since < FirstGatedVersion || since <= clusterVersion() {
		return true
	}
	c.Done(nil, unsent{fmt.Errorf("%w: %s requires protocol version %d", ErrUpgrading, c.Verb, since)})
	return false
}
