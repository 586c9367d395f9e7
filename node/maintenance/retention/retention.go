// Package retention expires the old windows of series tables. It only raises each table's cut-off in the metadata log
// (schema.Series.Oldest); every replica then hides the older points and drops their files. Start reading at Keeper.
package retention

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// proposeTimeout bounds one proposal. The next pass tries again.
const proposeTimeout = 10 * time.Second

// Log is the metadata log.
type Log interface {
	State() *metalog.State
	Propose(context.Context, *metalog.Entry) (*metalog.State, schema.Target, error)
}

// Options of New.
type Options struct {
	Self  vnodes.HostID
	Log   Log
	Alive func(vnodes.HostID) bool
	// Now returns the time, or an error while this node's clock is not trusted. It must not follow a sudden jump ahead.
	Now      func() (time.Time, error)
	Interval time.Duration // between passes
	// BeforeDrop, if not nil, is called before the windows [from, to) of a table expire, and they expire only if it
	// returns nil. It may be called again for the same windows, also on another node.
	BeforeDrop func(ctx context.Context, t *schema.Table, from, to int64) error
	// Ending, if not nil, is called likewise. It finds the series whose last points are in the windows before to, and
	// returns what removes the rest of them once those have expired.
	Ending func(ctx context.Context, t *schema.Table, to int64) (remove func() error, err error)
	// HasRows, if not nil, reports whether a rollup table has any row.
	HasRows func(ctx context.Context, rollups *schema.Table) (bool, error)
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

// Keeper is one node's part. The first live member proposes the cut-offs, so a node that is down delays nothing as
// long as a majority of the metadata voters is up. Two nodes that both believe to be first do no harm.
//
// Invariants:
//  1. A cut-off only rises, and only to a window that was wholly older than 'keep' by a trusted clock.
//  2. A proposal is void if the table's option has changed since (schema.Expiry).
//  3. A new table gets no cut-off until a window expires in which it could have points, or until it has rollups.
//     Until then, a longer 'keep' makes it accept older points.
//  4. Nothing of a rollup table expires while its 'keep' is shorter than its owner's 'keep_rollup'.
type Keeper struct {
	Options
	wake    chan struct{} // capacity 1
	expired func()

	mu       sync.Mutex
	observed *schema.Catalog
	// earliest has, for each table without a cut-off that was created since this process started, the oldest window
	// that coordinators have accepted points for.
	earliest map[row.StorageID]int64
}

// New returns a keeper, which does nothing before Run.
func New(o Options) *Keeper {
	k := &Keeper{Options: o, wake: make(chan struct{}, 1), observed: schema.Empty()}
	if st := o.Log.State(); st != nil {
		k.observed = st.Catalog
	}
	k.expired = o.Metrics.Counter("nodedb_series_expiries_total",
		"Times that this node raised the retention cut-off of a series table.").Inc
	return k
}

// Observe notes a catalog that this node has applied, and starts a pass if it has series tables. It does not block.
func (k *Keeper) Observe(c *schema.Catalog) {
	if k.note(c); len(c.Public().Having(schema.WithSeries)) > 0 {
		background.Signal(k.wake)
	}
}

// note keeps the newest catalog. A pass may take one from the log before the node has applied it.
func (k *Keeper) note(c *schema.Catalog) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before, earliest := k.observed, map[row.StorageID]int64{}
	if c.Epoch <= before.Epoch {
		return
	}
	now, untrusted := k.Now()
	for _, t := range seriesTables(c) {
		first, young := k.earliest[t.Storage]
		if t.Storage > before.Highest {
			first, young = math.MaxInt64, true
		}
		// A restored table does not count as new: queries find its rollups only once it has a cut-off.
		if young && !t.Options.Restoring() && untrusted == nil && t.Series.Oldest == math.MinInt64 {
			earliest[t.Storage] = min(first, t.Series.Due(now))
		}
	}
	k.observed, k.earliest = c, earliest
}

// Run expires windows until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	background.Loop(ctx, background.Job{Name: "series_retention", Tick: k.Interval, Wake: k.wake, Step: k.pass})
}

func (k *Keeper) pass(ctx context.Context, _ *background.Run) (failed error) {
	st := k.Log.State()
	if st == nil || !k.leads(st) {
		return nil
	}
	k.note(st.Catalog)
	k.mu.Lock()
	catalog, earliest := k.observed, k.earliest
	k.mu.Unlock()
	tables := seriesTables(catalog)
	for i, t := range tables {
		background.Progress(ctx, int64(i), int64(len(tables)), "tables")
		now, err := k.Now()
		if err != nil {
			k.Logger.Debug("the retention of series tables waits for a trusted clock", "why", err)
			return err
		}
		if t.Options.Restoring() { // its rollups would lack the points that are still to come
			continue
		}
		if k.Log.State().Catalog.LockOf(t.Storage) != "" { // a new cut-off would abort the transaction that has the lock
			continue
		}
		if t.Series.KeepRollup > 0 {
			now = now.Add(-schema.ClosedFor)
		}
		due := t.Series.Due(now)
		if first, young := earliest[t.Storage]; due <= t.Series.Oldest ||
			young && due <= first && t.Series.Closed == nil && !k.hasRollups(ctx, catalog, t) {
			continue
		}
		if err := k.expire(ctx, catalog, t, due); err != nil && ctx.Err() == nil && !errors.Is(err, errAltered) {
			k.Logger.Warn("cannot expire the old points of a series table yet; retrying", "keyspace", t.Keyspace, "table", t.Name, "why", err)
			failed = fmt.Errorf("%s: %w", t.FullName(), err)
		}
	}
	return failed
}

// ownerThatKeepsLonger returns the table whose rollups t holds, if its 'keep_rollup' is longer than t's 'keep'. Earlier
// releases did not pass a new 'keep_rollup' on, and a user may have altered the rollup table itself.
func ownerThatKeepsLonger(k *schema.Keyspace, t *schema.Table) *schema.Table {
	if owner := k.Owner(t); owner != nil && owner.Series != nil && owner.Series.KeepRollup > t.Series.Keep {
		return owner
	}
	return nil
}

func propose(ctx context.Context, log Log, ch *schema.Change) (*metalog.State, schema.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySchema, Change: ch.Append(nil)})
}

// hasRollups reports whether a table's rollup table has rows. Those of a new table were imported or loaded, and queries
// find them only once the table has a cut-off.
func (k *Keeper) hasRollups(ctx context.Context, c *schema.Catalog, t *schema.Table) bool {
	rollups := c.Keyspaces[t.Keyspace].Companion(t)
	if rollups == nil || k.HasRows == nil {
		return false
	}
	found, err := k.HasRows(ctx, rollups)
	if err != nil {
		k.Logger.Debug("cannot read the rollups of a new series table yet", "keyspace", t.Keyspace, "table", t.Name, "why", err)
	}
	return found
}

// leads reports whether this node is the leader of the normal members.
func (k *Keeper) leads(st *metalog.State) bool {
	normal := slices.DeleteFunc(slices.Clone(st.Ring.Nodes()), func(n *vnodes.Node) bool { return n.State != vnodes.StateNormal })
	leader := st.Ring.Leader(normal, k.Alive)
	return leader != nil && leader.ID == k.Self
}

// expire raises a table's cut-off. A rollup table that keeps too little gets a longer 'keep' instead.
func (k *Keeper) expire(ctx context.Context, c *schema.Catalog, t *schema.Table, due int64) error {
	if owner := ownerThatKeepsLonger(c.Keyspaces[t.Keyspace], t); owner != nil {
		_, _, err := propose(ctx, k.Log, owner.KeepRollups())
		return err
	}
	if k.BeforeDrop != nil {
		if err := k.BeforeDrop(ctx, t, t.Series.Oldest, due); err != nil {
			return err
		}
	}
	remove, err := k.ending(ctx, t, due)
	if err != nil {
		return err
	}
	_, target, err := propose(ctx, k.Log, t.Expire(due))
	if err == nil && target.Kind != "" {
		k.expired()
		k.Logger.Info("the old points of a series table have expired", "keyspace", t.Keyspace, "table", t.Name,
			"before", t.Series.TimeOf(t.Series.WindowStart(due)))
		if why := k.Log.State().Ring.RequireAwaited(c.Keyspaces[t.Keyspace].Replication); why != nil && t.Series.KeepRollup != 0 {
			k.Logger.Warn("the rollups of the expired points lack those that only a datacenter on standby has",
				"keyspace", t.Keyspace, "table", t.Name, "why", why)
		}
		if err := remove(); err != nil {
			k.Logger.Warn("cannot delete the static columns of expired series", "keyspace", t.Keyspace, "table", t.Name, "why", err)
		}
	}
	return err
}

// ending calls Options.Ending. Replicas that are down must not keep the disks of the others from being freed.
func (k *Keeper) ending(ctx context.Context, t *schema.Table, due int64) (func() error, error) {
	if k.Ending == nil {
		return func() error { return nil }, nil
	}
	remove, err := k.Ending(ctx, t, due)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeUnavailable {
		return func() error { return e }, nil
	}
	return remove, err
}

// seriesTables lists the series tables by their storage ids.
func seriesTables(c *schema.Catalog) []*schema.Table {
	list := c.Public().Having(schema.WithSeries)
	slices.SortFunc(list, func(a, b *schema.Table) int { return int(a.Storage) - int(b.Storage) })
	return list
}
