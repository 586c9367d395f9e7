// Package testhost shortens the end of tests that run a cluster in their own process. A stopping node waits up to a
// second for gossip to spread its shutdown, which is wasted when all nodes stop. Start reading at New.
package testhost

import (
	"testing"

	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/node"
)

// New returns the real machine, except that a node doesn't announce its shutdown once the test has ended.
func New(t testing.TB) node.Host {
	return node.Host{Membership: func(o gossip.Options) (node.Membership, error) {
		m, err := gossip.Start(o)
		return membership{m, t}, err
	}}
}

type membership struct {
	*gossip.Members
	t testing.TB
}

func (m membership) Leave() error {
	if m.t.Context().Err() != nil {
		return m.Stop()
	}
	return m.Members.Leave()
}
