package txn

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// A node with open writes is queried again after a pause that doubles from minOpenPoll to maxOpenPoll.
	minOpenPoll, maxOpenPoll = 500 * time.Microsecond, 50 * time.Millisecond
	// openCallTimeout bounds one query, so that the wait ends soon after a silent node is found dead. It doubles
	// after each query that has timed out.
	openCallTimeout = time.Second
)

// AwaitOpenWrites returns once every live node has ended the writes to some transactional tables that it had accepted
// before the call. Later writes do not prolong the wait.
//
// A write that was decided before the call is accepted on a quorum. Each of those replicas then has its rows, or knows
// that a quorum has them. So a later scan at QUORUM sees all of the write.
//
// Unhealthy nodes are not waited for if the others have a quorum of every range. The scan must not count them then, so
// it has to use the returned context.
func (c *Coordinator) AwaitOpenWrites(ctx context.Context, tables []row.StorageID) (context.Context, error) {
	spared := c.dispensable(tables)
	return coordinator.WithoutReplicas(ctx, spared), c.awaitOpenWrites(ctx, tables, spared)
}

// dispensable returns the unhealthy nodes, or nil if a quorum of some tables requires one of them.
func (c *Coordinator) dispensable(tables []row.StorageID) (unhealthy []vnodes.HostID) {
	rest := coordinator.Snapshot{View: c.Cluster.View()}
	for _, n := range rest.View.Ring.Nodes() {
		if c.Cluster.Unhealthy(n.ID) {
			unhealthy = append(unhealthy, n.ID)
		} else if c.Reachable(n.ID) {
			rest.Nodes = append(rest.Nodes, n.ID)
		}
	}
	for _, id := range tables {
		t, ok := rest.View.Catalog.TableByStorage(id)
		if !ok || unhealthy == nil {
			return nil
		}
		if all, _ := rest.Coverage([]*schema.Table{t}, c.DC); !all {
			return nil
		}
	}
	return unhealthy
}

func (c *Coordinator) awaitOpenWrites(ctx context.Context, tables []row.StorageID, spared []vnodes.HostID) error {
	limited, cancel := context.WithTimeout(ctx, c.core.Timeouts().Range)
	defer cancel()
	err := eachAtOnce(replicasOf(c.Cluster.View(), tables), func(n *vnodes.Node) error {
		if slices.Contains(spared, n.ID) {
			return nil
		}
		return c.awaitOpenWritesOn(limited, n, tables)
	})
	if err != nil && ctx.Err() == nil {
		return &coordinator.Timeout{Level: consistency.Serial, BlockFor: 1}
	}
	return err
}

// AwaitOverlap precedes a read at QUORUM that has to see a table's commits at consistency.Overlap. After a failover the
// remaining replicas may only have accepted the last of them, and it waits until they have recovered those.
func (c *Coordinator) AwaitOverlap(ctx context.Context, table row.StorageID) error {
	if len(c.Cluster.View().Ring.Datacenters()) == 0 {
		return nil
	}
	return c.awaitOpenWrites(ctx, []row.StorageID{table}, nil)
}

func (c *Coordinator) awaitOpenWritesOn(ctx context.Context, n *vnodes.Node, tables []row.StorageID) error {
	var awaited map[paxos.Ballot]bool // nil until the node has answered
	timeout := openCallTimeout + c.Links.Distance(n)
	for pause := minOpenPoll; c.Reachable(n.ID); pause = min(2*pause, maxOpenPoll) {
		if open, err := c.openWrites(n, tables, timeout); message.IsTimeout(err) {
			deadline, _ := ctx.Deadline()
			timeout = min(2*timeout, max(time.Until(deadline), time.Millisecond))
		} else if err == nil {
			if awaited == nil {
				awaited = make(map[paxos.Ballot]bool, len(open))
				for _, id := range open {
					awaited[id] = true
				}
			}
			if !slices.ContainsFunc(open, func(id paxos.Ballot) bool { return awaited[id] }) {
				return nil
			}
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	return nil
}

// openWrites sends VerbOpenWrites: [version, [storage, …]]. The answer is the ids of the writes, 24 bytes each.
func (c *Coordinator) openWrites(n *vnodes.Node, tables []row.StorageID, timeout time.Duration) (
	open []paxos.Ballot, err error) {
	if n.ID == c.Self {
		return c.Local.OpenVotesOf(tables), nil
	}
	answered := make(chan struct{})
	done := func(reply []byte, why error) {
		defer close(answered)
		for err = why; err == nil && len(reply) > 0; {
			var id paxos.Ballot
			id, reply, err = paxos.DecodeBallot(reply)
			open = append(open, id)
		}
	}
	message.EncodeTables(tables, func(body []byte) {
		c.Transport.Send(&rpc.Call{
			To: c.Cluster.Peer(n), Verb: rpc.VerbOpenWrites, Body: body, Done: done, Timeout: timeout,
		})
	})
	<-answered
	return open, err
}
