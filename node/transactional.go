package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/maintenance/transactional"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// purgesPerSweep is the pause between two sweeps of claims, in purge intervals: an hour by default.
	purgesPerSweep = 60
	// migrationWait is how long ALTER TABLE waits for a table to become transactional. Drivers give up after ten seconds.
	migrationWait = 8 * time.Second
	// batchPoll is the pause between two looks at the batch log.
	batchPoll = 200 * time.Millisecond
)

// openTransactional wires the background work of transactional tables.
func (n *instance) openTransactional() {
	c, interval := n.cluster, cmp.Or(time.Duration(n.Config.PurgeInterval), time.Minute)
	c.transactional.Store(transactional.New(transactional.Options{
		Self: c.self, Node: barriers{purging{c, n}}, Log: n.log, Transport: n.transport, Logger: n.logger, Metrics: n.metrics,
		Executor:      exec.New(c, exec.Options{Guardrails: &guardrails.Settings{}, CompileFormula: sql.CompileFormula, Temporary: n.temporary}),
		SweepInterval: purgesPerSweep * interval, EntryMargin: interval, Entries: n.index, Clock: n.clock, Store: n.engine,
	}))
	// Seals are not stored, so a restart renews all that there can be.
	for _, t := range c.Catalog().Stored() {
		n.replica.Seal(t.Storage, t.Epoch)
	}
}

// barriers is the node as transactional.Node.
type barriers struct{ purging }

func (b barriers) DrainSchema(ctx context.Context, from rpc.Peer, epoch uint64) error {
	return b.awaitDrained(ctx, from, epoch, func(done func()) { b.coordinator.WhenSchemaDrained(done) })
}

func (b barriers) FinishRounds(ctx context.Context, t *schema.Table, promised bool) error {
	for _, f := range t.Constraints.ForeignKeys { // the deletion of a parent writes them, and may write no row of t
		if err := b.FinishRounds(ctx, f.ReferencesTable(t), promised); err != nil {
			return err
		}
	}
	finish := func(open []storeapi.ReadSpec, err error) error {
		for i := 0; i < len(open) && err == nil; i++ {
			_, err = coordinator.ReadAndWait(ctx, b.Read, &coordinator.ReadRequest{Level: consistency.Serial, Table: t, Spec: open[i]})
		}
		if err != nil {
			return fmt.Errorf("cannot complete an unfinished Paxos round: %w", err)
		}
		return nil
	}
	place, _, ok := b.View().PlacementOf(t)
	for from, more := "", ok && promised; more; {
		open, next, err := b.n.replica.Acceptor.OpenPromises(ctx, t.Storage, from, ownedBy(b.self, place))
		if err := finish(open, err); err != nil {
			return err
		}
		from, more = next, next != ""
	}
	for more := ok; more; {
		open, full, err := b.n.replica.Acceptor.OpenWrites(ctx, t.Storage, ownedBy(b.self, place))
		if err := finish(open, err); err != nil {
			return err
		}
		more = full
	}
	return nil
}

// Undelivered waits for the logged batches that are held now. Later ones don't count: under load there is always one.
func (b barriers) Undelivered(ctx context.Context, t *schema.Table, to func(vnodes.HostID) bool) error {
	all := row.Horizon{Closed: row.Never - 1}
	held, err := b.n.batches.AwaitedKeys(t.Storage, all)
	for err == nil && len(held) > 0 {
		if clock.Sleep(ctx, batchPoll) != nil {
			return errors.New("a logged batch in the batch log has not been written yet")
		}
		var now map[string]bool
		now, err = b.n.batches.AwaitedKeys(t.Storage, all)
		maps.DeleteFunc(held, func(key string, _ bool) bool { return !now[key] })
	}
	return cmp.Or(err, b.hintsWaiting(to))
}

func (b barriers) Seal(table row.StorageID, epoch uint64) { b.n.replica.Seal(table, epoch) }

// Fence is the keeper's.
func (c *cluster) Fence(ctx context.Context, table row.StorageID) error {
	return c.transactional.Load().Fence(ctx, table)
}

// AdmitPast is the coordinator's.
func (c *cluster) AdmitPast(t *schema.Table, token vnodes.Token, oldest int64, wait bool) error {
	return c.coordinator.AdmitPast(t, token, oldest, wait)
}

// beforeUniqueIndex makes this node the builder of the unique index that a change creates, if it creates one.
func (c *cluster) beforeUniqueIndex(ch *schema.Change) (*schema.Change, error) {
	if ch.Op != schema.CreateIndex || ch.More.Txn == nil || ch.More.Txn.Ready {
		return ch, nil
	}
	if next, _, err := c.Catalog().Apply(ch, c.View().Epoch+1); err == nil && next != c.Catalog() {
		if err := c.checkUniqueBuild(next, ch); err != nil {
			return nil, err
		}
	}
	own, txn := *ch, *ch.More.Txn
	txn.Builder, own.More.Txn = c.self, &txn
	return &own, nil
}

// checkUniqueBuild refuses a unique index whose build would have to wait. next is the catalog that has the index.
func (c *cluster) checkUniqueBuild(next *schema.Catalog, ch *schema.Change) error {
	t, ok := next.Table(ch.Keyspace, ch.Name)
	if !ok {
		return nil
	}
	err := c.transactional.Load().Blocked(t)
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(*vnodes.StandbyError)):
		return &schema.Error{Kind: schema.ErrInvalid, Msg: fmt.Sprintf("A unique index requires table %s to become "+
			"transactional first, but %v", t.FullName(), err)}
	}
	return &schema.Error{Kind: schema.ErrInvalid, Msg: "The unique index cannot be built now, because " + err.Error()}
}

// waitsFor returns a sentence for the warning about background work that is blocked, or "".
func waitsFor(blocked error) string {
	if blocked == nil {
		return ""
	}
	return fmt.Sprintf(" It is waiting because %v.", blocked)
}

// awaitTransactional waits for the work that a decided change has begun. after is the catalog that it led to.
func (c *cluster) awaitTransactional(ctx context.Context, ch *schema.Change, after *schema.Catalog) (warning string, err error) {
	keeper := c.transactional.Load()
	t, ok := after.Table(ch.Keyspace, ch.Name)
	_, switches := ch.Options[schema.OptionTransactionalMode]
	switch {
	case !ok:
	case ch.Op == schema.AlterTable && switches && t.MigratingSince != 0:
		wait, cancel := context.WithTimeout(ctx, migrationWait)
		defer cancel()
		if blocked := keeper.Blocked(t); blocked != nil || keeper.AwaitMigration(wait, t) != nil {
			return fmt.Sprintf("BEGIN TRANSACTION, SERIALIZABLE and FOR UPDATE can use %s once every node has been up, hints are "+
				"delivered and the table is repaired. That goes on in the background.%s", t.FullName(), waitsFor(blocked)), nil
		}
	case ch.Op == schema.CreateIndex && ch.Index.Using == schema.ClassGlobal:
		return c.awaitGlobalIndex(ctx, ch, t)
	}
	return "", nil
}
