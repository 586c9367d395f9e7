package node

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Transact runs a transaction over several partitions.
func (c *cluster) Transact(ctx context.Context, r *txn.Request) error {
	return c.txn.Transact(ctx, r)
}

// TakeSnapshot is txn.Coordinator.TakeSnapshot.
func (c *cluster) TakeSnapshot(ctx context.Context, r txn.SnapshotRequest) (*txn.Snapshot, error) {
	return c.txn.TakeSnapshot(ctx, r)
}

// AwaitOpenWrites waits for the writes to some transactional tables that are being committed. Later scans must
// use the returned context.
func (c *cluster) AwaitOpenWrites(ctx context.Context, tables []row.StorageID) (context.Context, error) {
	return c.txn.AwaitOpenWrites(ctx, tables)
}

// AwaitOverlap is txn.Coordinator.AwaitOverlap.
func (c *cluster) AwaitOverlap(ctx context.Context, table row.StorageID) error {
	return c.txn.AwaitOverlap(ctx, table)
}

// finishTransactions ends the transactions on the tables that a schema change is about to drop or truncate.
func (c *cluster) finishTransactions(ctx context.Context, tables []*schema.Table) error {
	var doomed []row.StorageID
	for _, t := range tables {
		if t.Transactional() {
			doomed = append(doomed, t.Storage)
		}
	}
	if len(doomed) == 0 {
		return nil
	}
	return c.txn.FinishTransactions(ctx, doomed)
}

var findVotes = fault.New("node/find-votes")

// watchVotes recovers the transactions whose votes stay open on this node, also those from before its start.
func (n *instance) watchVotes(ctx context.Context) {
	var damaged []row.StorageID
	n.jobs.Go(func() { n.replica.Acceptor.WatchVotes(ctx, n.txn.Recover) })
	_ = findVotes.Hit() // a test can only delay the search
	for _, t := range n.cluster.Catalog().Stored() {
		if !acceptor.RecoversWrites(t) {
			continue
		}
		if err := n.replica.Acceptor.FindVotes(ctx, t.Storage); err != nil && ctx.Err() == nil {
			if errors.Is(err, storeapi.ErrCorrupt) {
				damaged = append(damaged, t.Storage)
			}
			n.logger.Warn("cannot look for unfinished transactions; each is finished when its partition is next used",
				"keyspace", t.Keyspace, "table", t.Name, "why", err)
		}
	}
	n.replica.Acceptor.AllowPins(damaged...)
}

// forgetMarkers sweeps a table's commit markers that their coordinators left behind. Those that have to wait, because a
// participant is unavailable, are found again next time.
func forgetMarkers(ctx context.Context, a *acceptor.Acceptor, c *txn.Coordinator, table row.StorageID) error {
	for after, more := "", true; more && ctx.Err() == nil; more = after != "" {
		old, next, err := a.OldMarkers(table, after)
		if err != nil {
			return err
		}
		for i := 0; i < len(old) && ctx.Err() == nil; i++ {
			_ = c.ForgetMarker(ctx, old[i].Marker, old[i].Vote)
		}
		after = next
	}
	return ctx.Err()
}

func measureTransactions(m *metrics.Registry, s *txn.Stats, a *acceptor.Acceptor) {
	for _, c := range []struct {
		name, help string
		value      *atomic.Int64
	}{
		{"nodedb_transactions_committed_total", "Transactions that this node coordinated and committed.", &s.Committed},
		{"nodedb_transactions_read_only_total", "Transactions that only read, also because a condition failed.", &s.ReadOnly},
		{"nodedb_transactions_failed_total", "Transactions that failed with nothing written.", &s.Failed},
		{"nodedb_transactions_unknown_total", "Transactions that timed out before their outcome was known.", &s.Unknown},
		{"nodedb_transactions_snapshots_total", "Snapshots that this node has taken for SQL statements and transactions.", &s.Snapshots},
		{"nodedb_transactions_reserved_waits_total", "Writes that waited because a large SQL transaction was committing their rows.", &s.Reserved},
		{"nodedb_transactions_retries_total", "Times that this node ran a transaction again.", &s.Retries},
		{"nodedb_transactions_conflicts_total",
			"Times that a transaction lost a round, or waited for its turn, at a partition.", &s.Conflicts},
		{"nodedb_transactions_sole_replica_total",
			"Transactions and LWTs that this node decided in one step, as their only replica.", &s.Sole},
		{"nodedb_transactions_recovered_commits_total",
			"Interrupted transactions that this node recovered and committed.", &s.RecoveredCommits},
		{"nodedb_transactions_recovered_aborts_total",
			"Interrupted transactions that this node recovered and aborted.", &s.RecoveredAborts},
	} {
		m.CounterFunc(c.name, c.help, func() float64 { return float64(c.value.Load()) })
	}
	m.GaugeFunc("nodedb_transactions_open_snapshots", "Snapshots for which this replica keeps old rows.",
		func() float64 { return float64(a.Pins()) })
	m.GaugeFunc("nodedb_transactions_open_votes", "Partitions at which this replica waits for a transaction to end.",
		func() float64 { return float64(a.OpenVotes()) })
}
