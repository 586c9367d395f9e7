package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// openPurge wires the purging of tombstones. life names this process.
func (n *instance) openPurge(life uint64) error {
	p, err := purge.New(purge.Options{
		Self: n.cluster.self, Life: life, Node: purging{n.cluster, n}, Log: n.log, System: n.engine, Transport: n.transport, Now: n.clock.Time,
		Interval: cmp.Or(time.Duration(n.Config.PurgeInterval), time.Minute), Off: n.Config.Purge == "off", Logger: n.logger, Metrics: n.metrics,
		MuchExpired:    n.engine.Statistics.MuchExpired,
		ClockConfirmed: func() bool { return n.clock.Proven() && n.clock.Trusted() == nil && n.clock.Doubt() == nil },
	})
	if err != nil {
		return err
	}
	n.purger.Store(p)
	n.openTransactional()
	n.openSpans()
	n.openRetention()
	n.openChanges()
	return nil
}

// reopenTimeout bounds one proposal to reopen a table. The requests that wait for it have their own deadlines.
const reopenTimeout = 5 * time.Second

// reopen is the coordinator's Reopen.
func (c *cluster) reopen(table row.StorageID, tokens vnodes.Range, done func(error)) {
	c.waits.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), reopenTimeout)
		defer cancel()
		e := &metalog.Entry{Kind: metalog.EntryReopen, Table: table}
		if tokens != row.AllTokens {
			e.Kind, e.Token = metalog.EntryReopenToken, tokens.End
		}
		st, _, err := c.log.Propose(ctx, e)
		if err != nil {
			done(err)
			return
		}
		c.Await(ctx, rpc.Peer{}, st.Epoch, done)
	})
}

// announcer is the node as coordinator.Announcer.
type announcer struct{ n *instance }

func (a announcer) LeastGrace() time.Duration { return a.n.purger.Load().Interval }

func (a announcer) Announce(to *vnodes.Node, tables []row.StorageID, until time.Time, done func(error)) {
	a.n.purger.Load().Announce(to, tables, until, func(epoch uint64, err error) {
		if err != nil {
			done(err)
			return
		}
		ctx, cancel := context.WithDeadline(context.Background(), until)
		a.n.cluster.Await(ctx, a.n.cluster.Peer(to), epoch, func(err error) {
			cancel()
			done(err)
		})
	})
}

// purging is the node as purge.Node.
type purging struct {
	*cluster
	n *instance
}

func (p purging) Drain(ctx context.Context, from rpc.Peer, epoch uint64) error {
	return p.awaitDrained(ctx, from, epoch, func(done func()) { p.admission.WhenDrained(p.View().Horizons.Epoch, done) })
}

// awaitDrained waits until the node has reached an epoch, and then until whenDrained calls done.
func (p purging) awaitDrained(ctx context.Context, from rpc.Peer, epoch uint64, whenDrained func(done func())) error {
	drained := make(chan error, 1)
	p.Await(ctx, from, epoch, func(err error) {
		if err != nil {
			drained <- err
			return
		}
		whenDrained(func() { drained <- nil })
	})
	select {
	case err := <-drained:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p purging) Backdated(recent int64) map[row.StorageID]map[vnodes.Range]int64 {
	return p.coordinator.Backdated(recent)
}

func (p purging) Batched() ([]row.StorageID, error) { return p.n.batches.Tables() }

func (p purging) HintWindow() time.Duration { return p.n.hints.Limits().MaxAge }

func (p purging) MarkHints() (delivered func() bool) {
	backlog := p.n.hints.Backlog()
	return func() bool { return len(backlog.Waiting()) == 0 }
}

func (p purging) Tidy(ctx context.Context, st *metalog.State, t *schema.Table, tokens row.Spans[bool]) (bool, error) {
	return p.n.topology.Tidy(ctx, st, t, tokens)
}

func (p purging) CleanedUp(ring uint64) bool { return p.n.topology.CleanedUp(ring) }

func (p purging) Agree(
	ctx context.Context, table row.StorageID, spans []vnodes.Range, absent ...vnodes.HostID,
) ([]vnodes.Range, error) {
	return p.repairer.Agree(ctx, table, spans, absent...)
}

func (p purging) OnDisk(table row.StorageID) (taken, unflushed, free uint64) {
	return p.TableDiskBytes(table), p.store.UnflushedBytes(table), p.store.FreeBytes()
}

func (p purging) Sweep(ctx context.Context, table row.StorageID, what row.Purge, limit int64) (storeapi.Census, error) {
	return p.store.Sweep(ctx, table, what, p.clock.Time(), limit, p.sweepPace(table))
}

// sweepPace is repair's throttle, except while the table's sweep is hurried.
func (p purging) sweepPace(table row.StorageID) func(context.Context, int) error {
	return func(ctx context.Context, bytes int) error {
		if p.n.purger.Load().Hurried(table) {
			return ctx.Err()
		}
		return p.repairer.Pace(ctx, bytes)
	}
}

func (p purging) Full() bool { return p.store.Room() != nil }

func (p purging) Hinted(t *schema.Table, to func(vnodes.HostID) bool) error {
	targets := p.n.hints.TargetsOf(t.Storage)
	return p.hintsWaiting(func(id vnodes.HostID) bool { return to(id) && slices.Contains(targets, id) })
}

func (p purging) Replayed(table row.StorageID, h row.Horizon) error {
	if awaited, err := p.n.batches.Awaited(table, h); err != nil || awaited {
		return cmp.Or(err, errors.New("a logged batch in the batch log has not been written yet"))
	}
	return nil
}

func (p purging) Delivered(ctx context.Context, t *schema.Table, seal metalog.Raise, to func(vnodes.HostID) bool) error {
	if err := p.Replayed(t.Storage, seal.From); err != nil {
		return err
	}
	if err := p.Hinted(t, to); err != nil {
		return err
	}
	return p.endRounds(ctx, t, seal)
}

func (p purging) hintsWaiting(to func(vnodes.HostID) bool) error {
	for id, count := range p.n.hints.PendingAll() {
		if count > 0 && to(id) { // at ANY a hint may be all there is of a write
			return errors.New("hints are waiting to be delivered")
		}
	}
	return nil
}

// endRounds has conditional writes decided that this replica has accepted and not committed: a read at SERIAL does that. nil: there were none.
func (p purging) endRounds(ctx context.Context, t *schema.Table, seal metalog.Raise) error {
	place, _, ok := p.View().PlacementOf(t)
	if !ok {
		return coordinator.ErrNoKeyspace
	}
	owned := ownedBy(p.self, place)
	sealed := func(token vnodes.Token, key []byte) bool { return row.ValueAt(seal.Tokens, token) && owned(token, key) }
	open, err := p.n.replica.Acceptor.OpenRounds(t.Storage, seal.From, sealed)
	if err != nil || len(open) == 0 {
		return err
	}
	for _, spec := range open {
		done := make(chan error, 1)
		p.Read(ctx, &coordinator.ReadRequest{Level: consistency.Serial, Table: t, Spec: spec}, func(_ []byte, err error) { done <- err })
		if err := <-done; err != nil {
			return fmt.Errorf("cannot complete an unfinished lightweight transaction: %w", err)
		}
	}
	return errors.New("unfinished lightweight transactions are being completed")
}

// ownedBy returns a test of whether a node is a replica of a partition.
func ownedBy(id vnodes.HostID, place *vnodes.Placement) func(vnodes.Token, []byte) bool {
	return func(token vnodes.Token, key []byte) bool { return place.Replicas(token, key).Contains(id) }
}
