package topology

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// keepVoters has members become voters until there are enough, one at a time. One that leaves, or was down for long, makes place for another.
func (tm *Manager) keepVoters(ctx context.Context, st *metalog.State) error {
	for ctx.Err() == nil {
		e, ok := metalog.NextVoter(st, tm.spent(st))
		if !ok || time.Since(tm.since) < time.Duration(tm.rank(st))*moveStagger {
			return nil
		}
		next, _, err := tm.Log.Propose(ctx, &e)
		if err != nil {
			return fmt.Errorf("voters not changed: %w", err)
		}
		st = next
	}
	return nil
}

// spent gives the voters that others should take the place of.
func (tm *Manager) spent(st *metalog.State) func(vnodes.HostID) bool {
	for _, id := range st.Voters {
		if tm.Cluster.Alive(id) {
			delete(tm.down, id)
		} else if tm.down[id].IsZero() {
			tm.down[id] = time.Now()
		}
	}
	return func(id vnodes.HostID) bool {
		since, down := tm.down[id]
		return down && time.Since(since) > voterPatience || !down && !tm.Cluster.Alive(id)
	}
}
