package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/vnodes"
)

// lastWordsTimeout is how long the requests that have outlasted drain_timeout get to end, before they are cancelled.
const lastWordsTimeout = time.Second

func (n *instance) Drain(ctx context.Context) error {
	if m, ok := n.log.State().Member(n.cluster.self); !ok || m.State == vnodes.StateRemoving {
		return n.Close(ctx) // only a member may serve; see departure
	}
	phases, cancel := context.WithCancel(ctx)
	defer cancel()
	n.departure.mu.Lock()
	n.endDrain.Store(&cancel)
	n.departure.mu.Unlock()
	d := &n.doors
	ports := portDrains{"cql": d.native.Drain, "http": d.http.Drain}
	if d.s3 != nil {
		ports["s3"] = d.s3.Drain
	}
	if d.dynamodb != nil {
		ports["dynamodb"] = d.dynamodb.Drain
	}
	finished := n.departure.drain(phases, ports)
	if finished {
		return n.Close(ctx)
	}
	n.handOverLocks(ctx) // Close would have too little time
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), lastWordsTimeout)
	defer stop()
	return n.Close(ctx)
}

// portDrains has a function for each port, which refuses new work and waits for the rest.
type portDrains map[string]func(context.Context) error

// departure moves a node's clients to other nodes. As topology.Clients it leaves the ports open, so that an operator
// can follow a decommission, or cancel it.
type departure struct {
	node    *instance
	mu      sync.Mutex  // keeps Resume from reversing a Drain
	leaving atomic.Bool // Dismiss has begun
	gone    atomic.Bool // Dismiss has succeeded
}

// active reports whether the node is sending its clients away, or has done so.
func (d *departure) active() bool { return d.leaving.Load() || d.node.endDrain.Load() != nil }

// Dismiss implements topology.Clients.
func (d *departure) Dismiss(ctx context.Context) error {
	if !d.node.ready.Load() {
		return admin.ErrStarting
	}
	if d.leaving.Store(true); d.gone.Load() {
		return nil
	}
	servers := &d.node.doors
	finished := d.drain(ctx, portDrains{"cql": servers.native.Dismiss, "http": servers.connections.Dismiss})
	if err := ctx.Err(); err != nil {
		return err
	}
	if !finished {
		servers.native.Interrupt()
		servers.connections.Interrupt()
		if servers.postgres != nil {
			servers.postgres.Interrupt()
		}
	}
	d.gone.Store(true)
	return nil
}

// Resume implements topology.Clients.
func (d *departure) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.leaving.Load() || d.node.endDrain.Load() != nil {
		return
	}
	servers := &d.node.doors
	servers.native.Resume()
	servers.connections.Resume()
	if servers.postgres != nil {
		servers.postgres.Resume()
	}
	d.gone.Store(false)
	d.leaving.Store(false)
	d.node.logger.Info("serving clients again")
}

// drain runs both phases for some ports and the PostgreSQL port, and reports whether their work has ended in time.
func (d *departure) drain(ctx context.Context, ports portDrains) bool {
	n := d.node
	n.doors.connections.EndKeepAlive()
	n.logger.Info("draining")
	wait, timeout := time.Duration(n.Config.DrainWait), time.Duration(n.Config.DrainTimeout)
	if wait > 0 && !d.gone.Load() && len(n.cluster.View().Ring.Nodes()) > 1 && n.doors.http.Balanced() {
		n.logger.Info("waiting for load balancers to notice that the node is not ready", "drain_wait", wait)
		if clock.Sleep(ctx, wait) != nil {
			return false
		}
	}
	if n.doors.postgres != nil {
		ports["postgres"] = n.doors.postgres.Drain
	}
	n.logger.Info("waiting for running requests and transactions", "drain_timeout", timeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var running sync.WaitGroup
	begun := time.Now()
	for port, drain := range ports {
		running.Go(func() {
			if port == "http" || port == "cql" && len(n.cluster.View().Ring.Nodes()) == 1 {
				d.awaitReaders(ctx, timeout-timeout/4) // These clients may know no other node to ask for the next page.
			}
			if err := drain(ctx); err != nil && !errors.Is(err, context.Canceled) {
				n.logger.Warn("interrupting the clients that have not finished; see drain_timeout", "port", port, "why", err)
			}
		})
	}
	running.Wait()
	d.awaitReaders(ctx, timeout)
	n.logger.Info("the drain has ended", "after", time.Since(begun).Round(time.Millisecond))
	return ctx.Err() == nil
}

// awaitReaders waits for the clients that are paging through SQL results, which only this node has.
func (d *departure) awaitReaders(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if r := d.node.doors.engine.SQL(); r != nil && errors.Is(r.AwaitReaders(ctx), context.DeadlineExceeded) {
		d.node.logger.Warn("clients are still reading the pages of SQL results; see drain_timeout")
	}
}
