package node

import (
	"context"
	"errors"
	"time"
)

// closeTimeout bounds how long Close waits for requests in flight.
const closeTimeout = 10 * time.Second

func (n *instance) Close(ctx context.Context) error {
	n.closeOnce.Do(func() { n.closeErr = n.close(ctx) })
	return n.closeErr
}

func (n *instance) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	defer n.endLifetime()
	wasReady := n.ready.Swap(false)
	var errs []error
	if err := n.doors.shutdown(ctx); err != nil && ctx.Err() != nil {
		n.logger.Warn("running requests were interrupted", "why", err) // Their clients know, and no data is lost.
	} else {
		errs = append(errs, err)
	}
	n.handOverLocks(ctx)
	n.jobs.Stop()
	if wasReady && !n.cluster.Unhealthy(n.cluster.self) { // a disk that hangs must not delay the news that the node leaves
		n.witness.Leave()
	}
	if n.gossip != nil {
		errs = append(errs, n.gossip.Leave())
	}
	if n.log != nil {
		errs = append(errs, n.log.Close())
	}
	if n.transport != nil {
		errs = append(errs, n.transport.Close())
	}
	n.jobs.Wait()
	if n.topology != nil {
		n.topology.Close()
	}
	if n.cluster != nil {
		n.cluster.waits.Wait()
	}
	if n.txn != nil {
		n.txn.Close()
	}
	if n.repairer != nil {
		n.repairer.Close()
	}
	if n.batches != nil {
		n.batches.Close()
	}
	if n.replica != nil {
		n.replica.Close()
	}
	if n.hints != nil {
		errs = append(errs, n.hints.Close())
	}
	if n.engine != nil {
		errs = append(errs, n.engine.Close())
	}
	if n.security != nil {
		errs = append(errs, n.security.Close())
	}
	return errors.Join(errs...)
}
