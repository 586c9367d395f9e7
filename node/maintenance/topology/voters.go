package topology

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// maintainVoters changes the metadata voters, one at a time, until they are as metalog.NextVoter wants them.
func (tm *Manager) maintainVoters(ctx context.Context, st *metalog.State) error {
	health := tm.voterHealth(st)
	if time.Since(tm.seenAt) < time.Duration(tm.rank(st))*proposalStagger {
		return nil
	}
	return tm.Log.AdjustVoters(ctx, health)
}

// voterHealth returns a function that reports whether a member is up, down, or a voter that has been down for
// voterDownTimeout. An unhealthy member cannot store its votes, so it counts as down.
func (tm *Manager) voterHealth(st *metalog.State) func(vnodes.HostID) metalog.Health {
	for id := range tm.down {
		if tm.healthy(id) {
			delete(tm.down, id)
		}
	}
	for _, id := range st.Voters {
		if !tm.healthy(id) && tm.down[id].IsZero() {
			tm.down[id] = time.Now()
		}
	}
	return func(id vnodes.HostID) metalog.Health {
		switch since, down := tm.down[id]; {
		case down && time.Since(since) > voterDownTimeout:
			return metalog.LongDown
		case !tm.healthy(id) || tm.Transport.Broken(id):
			return metalog.Down
		}
		return metalog.Up
	}
}

// healthy reports whether a member is up, and able to serve.
func (tm *Manager) healthy(id vnodes.HostID) bool {
	return tm.Cluster.Alive(id) && !tm.Cluster.Unhealthy(id)
}

// KeyspacesChanged must be called when keyspaces were created or dropped, since the voters follow their replicas.
func (tm *Manager) KeyspacesChanged() { tm.wake() }
