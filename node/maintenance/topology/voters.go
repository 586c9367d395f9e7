package topology

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// maintainVoters promotes members to metadata voters, one at a time, until there are enough. A voter that is leaving,
// or has been down for voterDownTimeout, is replaced.
func (tm *Manager) maintainVoters(ctx context.Context, st *metalog.State) error {
	for ctx.Err() == nil {
		e, ok := metalog.NextVoter(st, tm.unavailableVoters(st))
		if !ok || time.Since(tm.seenAt) < time.Duration(tm.rank(st))*proposalStagger {
			return nil
		}
		next, _, err := tm.Log.Propose(ctx, &e)
		if err != nil {
			return fmt.Errorf("cannot change the metadata voters: %w", err)
		}
		st = next
	}
	return nil
}

// unavailableVoters returns a function that reports whether a member is unfit to vote: a voter that has been down for
// voterDownTimeout, or another member that is down now.
func (tm *Manager) unavailableVoters(st *metalog.State) func(vnodes.HostID) bool {
	for _, id := range st.Voters {
		if tm.Cluster.Alive(id) {
			delete(tm.down, id)
		} else if tm.down[id].IsZero() {
			tm.down[id] = time.Now()
		}
	}
	return func(id vnodes.HostID) bool {
		since, down := tm.down[id]
		return down && time.Since(since) > voterDownTimeout || !down && !tm.Cluster.Alive(id)
	}
}
