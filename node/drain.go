package node

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
)

// lastWordsTimeout is how long the requests that have outlasted drain_timeout get to tell their clients.
const lastWordsTimeout = time.Second

// Drain is Close for a planned stop. It first moves the clients to other nodes:
//
//  1. /readyz fails, and HTTP responses close their connections. If a load balancer has probed the node lately, all
//     ports go on serving for drain_wait.
//  2. All ports refuse new clients, and end each connection when its work is done, for at most drain_timeout.
//
// The node is a full member meanwhile, because its own requests need its replica. The end of ctx cuts both phases
// short, and so does a fatal error.
func (n *Node) Drain(ctx context.Context) error {
	phases, cancel := context.WithCancel(ctx)
	defer cancel()
	n.endDrain.Store(&cancel)
	n.doors.connections.EndKeepAlive()
	n.logger.Info("draining")

	var early sync.WaitGroup
	ring := n.cluster.View().Ring
	_, member := ring.Node(n.cluster.self)
	if !member { // drivers have heard of the removal, and some will close their connections with requests in flight
		early.Go(func() { _ = n.doors.native.Drain(phases) }) // the second phase reports what is left
	}
	alone := member && len(ring.Nodes()) == 1
	if wait := time.Duration(n.Config.DrainWait); wait > 0 && !alone && n.doors.http.Balanced() {
		n.logger.Info("waiting for load balancers to notice that the node is not ready", "drain_wait", wait)
		_ = clock.Sleep(phases, wait) // the second phase then ends at once too
	}
	finished := n.doors.drain(phases, time.Duration(n.Config.DrainTimeout), n.logger)
	cancel()
	early.Wait()
	if finished {
		return n.Close(ctx)
	}
	n.handOverLocks(ctx) // Close would have too little time
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), lastWordsTimeout)
	defer stop()
	return n.Close(ctx)
}

// drain drains all ports at once, and reports whether their work has ended in time.
func (d *listeners) drain(ctx context.Context, timeout time.Duration, logger *slog.Logger) bool {
	logger.Info("waiting for running requests and transactions", "drain_timeout", timeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var ports sync.WaitGroup
	start := func(port string, drain func(context.Context) error) {
		ports.Go(func() {
			if err := drain(ctx); err != nil {
				logger.Warn("interrupting the clients that have not finished; see drain_timeout", "port", port, "why", err)
			}
		})
	}
	begun := time.Now()
	start("cql", d.native.Drain)
	start("http", d.http.Drain)
	if d.postgres != nil {
		start("postgres", d.postgres.Drain)
	}
	if d.s3 != nil {
		start("s3", d.s3.Drain)
	}
	if d.dynamodb != nil {
		start("dynamodb", d.dynamodb.Shutdown)
	}
	ports.Wait()
	logger.Info("the drain has ended; stopping", "after", time.Since(begun).Round(time.Millisecond))
	return ctx.Err() == nil
}
