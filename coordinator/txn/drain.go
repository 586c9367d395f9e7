package txn

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// drainPoll is the pause between two questions to a node that still has open votes.
const drainPoll = 20 * time.Millisecond

// FinishTransactions prepares for dropping or truncating tables, which destroys their votes and markers. All live
// nodes refuse new transactions on the tables for a few seconds, and recover those of which they have open votes.
// An error means that some may be left. They stay atomic, but nobody can check their reads of these tables any more.
func (c *Coordinator) FinishTransactions(ctx context.Context, tables []row.StorageID) error {
	ring := c.Cluster.View().Ring
	ctx, cancel := context.WithTimeout(ctx, c.core.Timeouts().Write+timeoutTrips*c.Links.Farthest(ring, ring.Nodes()))
	defer cancel()
	return eachAtOnce(ring.Nodes(), func(n *vnodes.Node) error {
		for c.Reachable(n.ID) && ring.Awaited(n) {
			open, err := c.finishVotes(ctx, n, tables)
			if err == nil && open {
				err = clock.Sleep(ctx, drainPoll)
			}
			if err != nil {
				return fmt.Errorf("finishing the transactions on %s: %w", n.Address, err)
			}
			if !open {
				break
			}
		}
		return nil
	})
}

// finishVotes sends VerbFinishVotes: [version, [storage, …]]. The answer is empty if no vote is open.
func (c *Coordinator) finishVotes(ctx context.Context, n *vnodes.Node, tables []row.StorageID) (open bool, err error) {
	if n.ID == c.Self {
		return c.Local.FinishVotes(tables), nil
	}
	deadline, _ := ctx.Deadline()
	answered := make(chan struct{})
	message.EncodeTables(tables, func(body []byte) {
		c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(n), Verb: rpc.VerbFinishVotes, Body: body, Timeout: time.Until(deadline),
			Done: func(reply []byte, why error) {
				open, err = len(reply) > 0, why
				close(answered)
			}})
	})
	<-answered
	return open, err
}
