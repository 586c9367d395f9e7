package node

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Locks returns the service that makes SQL sessions wait for each other.
func (c *cluster) Locks() *locks.Service { return c.locks }

// LockWaits is for system_views.lock_waits. It queries all nodes that are up.
func (c *cluster) LockWaits() (list []systables.LockWait) {
	ring := c.View().Ring
	address := func(id vnodes.HostID) string {
		if n, ok := ring.Node(id); ok {
			return n.Address
		}
		return id.String()
	}
	for _, w := range c.locks.Waits() {
		list = append(list, systables.LockWait{
			Node: address(w.Waiter.ID.Node), PID: w.Waiter.PID, BlockingNode: address(w.Blocker.ID.Node), BlockingPID: w.Blocker.PID,
			Lock: w.Lock, Mode: w.Mode.String(), Since: w.Since, Queued: w.Queued,
		})
	}
	return list
}

// handOverLocks lets the sessions of other nodes keep the locks that this node hosts. REQUIRES: the jobs still run.
func (n *instance) handOverLocks(ctx context.Context) {
	if n.cluster != nil && n.cluster.locks != nil {
		n.cluster.locks.Leave(ctx)
	}
}

func measureLocks(m *metrics.Registry, s *locks.Service) {
	m.CounterFunc("nodedb_lock_waits_total", "Requests for locks of this node's SQL sessions that took longer than 10 ms.",
		func() float64 { return float64(s.Stats.Waits.Load()) })
	m.CounterFunc("nodedb_lock_timeouts_total", "Waits of this node's SQL sessions that lock_timeout has ended.",
		func() float64 { return float64(s.Stats.Timeouts.Load()) })
	m.CounterFunc("nodedb_lock_deadlocks_total", "Waits of this node's SQL sessions that were ended to break a deadlock.",
		func() float64 { return float64(s.Stats.Deadlocks.Load()) })
	m.CounterFunc("nodedb_lock_copies_total", "Copies of its sessions' row locks that this node has sent to further nodes.",
		func() float64 { return float64(s.Stats.Copied.Load()) })
	m.CounterFunc("nodedb_lock_relays_total", "Requests for locks that this node sent by way of another, because a link failed.",
		func() float64 { return float64(s.Stats.Relayed.Load()) })
	m.CounterFunc("nodedb_lock_losses_total", "Table locks and advisory locks that this node's SQL sessions have lost.",
		func() float64 { return float64(s.Stats.Lost.Load()) })
	m.GaugeFunc("nodedb_advisory_locks", "Advisory locks that this node's SQL sessions hold or wait for.",
		func() float64 { return float64(s.AdvisoryLocks()) })
	m.GaugeFunc("nodedb_lock_waiting", "Requests for locks that this node's SQL sessions are waiting for.",
		func() float64 { return float64(s.Stats.Waiting.Load()) })
}
