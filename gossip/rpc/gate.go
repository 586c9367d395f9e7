package rpc

import (
	"errors"
	"fmt"
)

// Version is the protocol version of this release, and rises by one with each release. It also numbers the formats of
// metadata entries (gossip/metalog/version.go). It gates nothing: see package feature.
const Version = 20

// lastReleasedVerb is the last verb of the previous release. Verbs are only appended, so every later one is gated
// without anybody listing it. Move this to the last verb when Version is raised.
const lastReleasedVerb = VerbLayerFiles

// ErrUpgrading is the error of a call whose verb is newer than the cluster version.
var ErrUpgrading = errors.New("rpc: not all nodes have been upgraded yet")

// Gate reports whether a call may be sent in a cluster of the given version. If not, Gate has ended the call with
// ErrUpgrading.
func Gate(c *Call, clusterVersion byte) bool {
	if c.Verb <= lastReleasedVerb || clusterVersion >= Version {
		return true
	}
	c.Done(nil, unsent{fmt.Errorf("%w: %s requires protocol version %d", ErrUpgrading, c.Verb, Version)})
	return false
}
