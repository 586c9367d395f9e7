package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// openChanges wires the publishing of change logs.
func (n *instance) openChanges() {
	c := n.cluster
	c.changes.Store(changes.New(changes.Options{
		Coordinator: n.coordinator, Rounds: n.txn, Outbox: n.replica.Outbox,
		Steady: n.purger.Load().SteadyTime, Report: c.reportLog,
		Logger: n.logger, Metrics: n.metrics,
	}))
}

// Changes returns the reader of change logs.
func (c *cluster) Changes() *changes.Service { return c.changes.Load() }

func (c *cluster) reportLog(ctx context.Context, t *schema.Table, progress schema.LogChange) error {
	ctx, cancel := context.WithTimeout(ctx, agreementTimeout)
	defer cancel()
	change := schema.Change{Op: schema.AlterTable, IfExists: true, Keyspace: t.Keyspace, Name: t.Name, More: schema.More{Log: &progress}}
	st, _, err := c.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySchema, Change: change.Append(nil)})
	if err != nil {
		return err
	}
	return c.log.WaitFor(ctx, rpc.Peer{}, st.Epoch)
}

// withLogChange adds the time to a change that concerns a change log.
func (c *cluster) withLogChange(ch *schema.Change) *schema.Change {
	t, exists := c.Catalog().Table(ch.Keyspace, ch.Name)
	logged := exists && t.Log != nil
	sets, _ := ch.LogOptions()
	switch ch.Op {
	case schema.TruncateTable:
		sets = logged
	case schema.CreateTable, schema.AlterTable:
		sets = sets || logged && ch.RenamesTable()
	default:
		sets = false
	}
	if !sets {
		return ch
	}
	own := *ch
	shows := ch.ShowsLog(c.Catalog()) && feature.ShownLogs.In(c.ProtocolVersion())
	own.More.Log = &schema.LogChange{Time: c.clock.Now(), Shows: shows}
	return &own
}

const (
	// publishTimeout is how long a statement that deletes change logs waits for their last changes.
	publishTimeout = 3 * time.Second
	// recoveryPublishTimeout replaces it with point-in-time recovery, where the time before a migration matters most.
	recoveryPublishTimeout = 20 * time.Second
	// maxPublishing bounds the logs that it awaits at a time.
	maxPublishing = 16
)

// publishDoomedLogs waits until the logs that a change deletes have all acknowledged writes, so that the nodes' snapshots
// of them do too. It returns a warning if that fails, or if a table stays and loses logged changes.
func (c *cluster) publishDoomedLogs(ctx context.Context, ch *schema.Change) string {
	view := c.View()
	sets, _ := ch.LogOptions()
	drops := ch.Op == schema.DropTable || ch.Op == schema.DropKeyspace || ch.Op == schema.ChangeDraft
	if len(view.Logged()) == 0 || !sets && !drops && !view.Catalog.ConcernsRecovery(ch) {
		return ""
	}
	trial := *ch
	if sets {
		trial.More.Log = &schema.LogChange{} // as withLogChange does
	}
	next, _, err := view.Catalog.Apply(&trial, view.Catalog.Epoch+1)
	if err != nil {
		return "" // the metadata log reports what is wrong with the change
	}
	tables := snapshot.LosingLogs(view.Catalog, next)
	if len(tables) == 0 {
		return ""
	}
	timeout := publishTimeout
	if view.Catalog.RecoveryOf(tables[0].Keyspace) != nil {
		timeout = recoveryPublishTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	now := c.Changes().Now(ctx, tables[0].Log)
	var all errgroup.Group
	unread := make([]string, len(tables)) // the names of those that stay, and have logged changes
	all.SetLimit(maxPublishing)
	for i, t := range tables {
		all.Go(func() error {
			heads, err := c.Changes().Heads(ctx, t.Log, now)
			_, stays := next.TableByStorage(t.Storage)
			if stays && slices.ContainsFunc(heads, func(h changes.Link) bool { return h.Last.Time > now-t.Log.TTL*1e6 }) {
				unread[i] = t.Keyspace + "." + t.Name
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return fmt.Sprintf("The deleted change log may lack the last writes, so a restore to a time may not reach them (%v).", err)
	}
	unread = slices.DeleteFunc(unread, func(name string) bool { return name == "" })
	if len(unread) > 0 && (ch.Op == schema.AlterTable || ch.Op == schema.ChangeDraft) {
		return fmt.Sprintf("The change log of %s is deleted, with any changes that consumers have not read. To bring "+
			"a consumer up to date, set cdc = true, and start it again with from=snapshot.", strings.Join(unread, ", "))
	}
	return ""
}

// canReachQuorum reports whether a keyspace has enough nodes for QUORUM, which publishing a log requires.
func (c *cluster) canReachQuorum(keyspace string) bool {
	place, replication, ok := c.View().Placement(keyspace)
	if !ok {
		return true
	}
	set := place.Replicas(0, nil)
	quorum, err := consistency.NewWrite(consistency.Quorum, set, replication, "")
	return err == nil && quorum.Enough(set.All())
}

// logPoll is the pause between two looks at a change log that is starting.
const logPoll = 20 * time.Millisecond

// awaitChangeLog waits a while for the start of the log or history that a decided change has enabled. It returns a
// warning if that is not complete.
func (c *cluster) awaitChangeLog(ctx context.Context, ch *schema.Change, after *schema.Catalog) string {
	t, ok := after.Table(ch.Keyspace, ch.Name)
	if sets, _ := ch.LogOptions(); !sets || !ok || t.Log == nil || ch.Op != schema.CreateTable && ch.Op != schema.AlterTable {
		return ""
	}
	name := t.QuotedName()
	if !c.canReachQuorum(t.Keyspace) {
		return fmt.Sprintf("The change log of %s waits, because the keyspace has too few nodes for QUORUM. "+
			"Add nodes or lower its replication factor; writes fail once 1 GiB of them are waiting.", name)
	}
	ctx, cancel := context.WithTimeout(ctx, migrationWait)
	defer cancel()
	poll := time.NewTicker(logPoll)
	defer poll.Stop()
	for t != nil && (t.Log.Starting || t.Log.Filling() != nil) {
		var blocked error
		if t.Log.Starting {
			blocked = c.transactional.Load().Blocked(t)
		}
		if ctx.Err() != nil || blocked != nil {
			return fmt.Sprintf("New writes to %s are logged. Snapshots and history begin once every node has been up, hints are "+
				"delivered, and the table is repaired and copied. That goes on in the background.%s", name, waitsFor(blocked))
		}
		<-poll.C
		t = c.View().TableOfLog(t.Log.Storage)
	}
	return ""
}
