package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

var storeChanged = fault.New("node/store-changed")

// beforeApply returns what must be done before a state of the metadata log is stored, because a crash would skip it later.
func beforeApply(
	settings liveSettings, snapshots *snapshot.Keeper, moves *topology.Manager,
) func(context.Context, *metalog.State, *metalog.State) error {
	return func(ctx context.Context, st, next *metalog.State) error {
		settings.follow(st) // the log may get here before the start has published st
		if err := snapshots.BeforeDrop(ctx, st, next); err != nil {
			return err
		}
		return moves.Leftovers.Drop(ctx, st, next)
	}
}

// applied publishes a state of the metadata log: storage first, so that what a view names exists.
//
// The log's goroutine may be ahead of the state that Start found when it opened the log: an older state changes nothing.
func (n *instance) applied(st *metalog.State, target schema.Target) {
	n.cluster.applying.Lock()
	defer n.cluster.applying.Unlock()
	if n.cluster.View().Epoch > st.Epoch {
		return
	}
	n.settings.follow(st)
	n.snapshots.KeepLogs(n.cluster.published, st)
	last := cmp.Or(n.cluster.published, &metalog.State{})
	if last.Generation != st.Generation {
		n.witness.Forget()
	}
	n.cluster.published = st
	n.cluster.stored.Store(st.Catalog)
	n.cluster.version.Store(uint32(st.Version))
	if st.Secret.Epoch != last.Secret.Epoch || st.Generation != last.Generation {
		if err := n.security.UseSecret(st.Secret); err != nil {
			n.fatal(fmt.Errorf("use the cluster secret of epoch %d: %w", st.Secret.Epoch, err))
		}
	}
	if st.Upgraded() && !last.Upgraded() {
		n.engine.AllowSeriesFormat4()
		n.engine.AllowRowBlobs()
		if err := n.engine.Integrity.CopyEntries(copiedEntries...); err != nil {
			n.fatal(err) // the view is still published, because a start relies on it
		}
	}
	if err := flushRewritten(n.engine, last.Catalog, st.Catalog); err != nil {
		n.logger.Warn("cannot flush a rewritten table; its rows stay in the commit log for now", "why", err)
	}
	if err := changeTables(n.engine, last.Catalog, st.Catalog); err != nil {
		n.fatal(fmt.Errorf("apply schema of epoch %d: %w", st.Epoch, err))
		return
	}
	_ = storeChanged.Hit() // tests only pause here
	n.engine.Tablespaces.Place(placementsOf(st.Catalog, n.clock))
	n.followHorizons(last, st)
	before := n.cluster.View()
	view := before.Next(st.Epoch, st.Ring, st.Catalog)
	view.Horizons = st.Horizons
	view.Absences = st.Absences
	if before.Catalog != nil && before.Catalog.Roles != st.Catalog.Roles {
		n.cluster.traces.Disown(func(role string) bool { return !st.Catalog.Roles.Continues(before.Catalog.Roles, role) })
	}
	n.cluster.view.Store(view)
	if k := n.cluster.transactional.Load(); k != nil {
		k.Wake()
	}
	if s := n.cluster.Changes(); s != nil {
		s.ViewChanged()
	}
	if g := n.cluster.members.Load(); g != nil {
		(*g).SetEpoch(st.Epoch)
	}
	if keeper := n.retention.Load(); keeper != nil {
		keeper.Observe(st.Catalog)
	}
	n.notify(before, st, target)
	n.notifyMoved(before.Ring, st)
	if before.Ring.Epoch() != st.RingEpoch {
		n.directory.MembersChanged()
		n.topology.RingChanged(st, st.Epoch == before.Epoch+1)
	} else if len(before.Catalog.Keyspaces) != len(st.Catalog.Keyspaces) || last.Version != st.Version {
		n.topology.KeyspacesChanged()
	}
}

// rewrittenFlushTimeout bounds how long flushRewritten holds up the metadata log.
const rewrittenFlushTimeout = 5 * time.Second

// flushRewritten flushes if a table is about to be deleted in favour of its rewritten copy. Otherwise damage to the commit
// log would cost rows that were in SSTables long before.
func flushRewritten(engine *storage.Engine, before, now *schema.Catalog) error {
	for was, t := range now.ChangesSince(before) {
		if t != nil || schema.IsTransient(was.Keyspace) || engine.Room() != nil {
			continue
		}
		if successor, ok := now.Table(was.Keyspace, was.Name); ok && successor.Storage <= before.Highest {
			ctx, cancel := context.WithTimeout(context.Background(), rewrittenFlushTimeout)
			defer cancel()
			return engine.Flush(ctx)
		}
	}
	return nil
}

// changeTables tells the store how a catalog differs from the one that it has. before is nil at the start.
func changeTables(engine *storage.Engine, before, now *schema.Catalog) error {
	change := core.TableChange{Tables: map[row.StorageID]core.TableKind{}, Highest: now.Highest}
	definitions := map[row.StorageID]series.Definition{}
	for was, t := range now.ChangesSince(before) {
		if t == nil {
			change.Dropped = append(change.Dropped, was.Storage)
			continue
		}
		change.Tables[t.Storage] = kindOf(t)
		change.Indexes = append(change.Indexes, indexesOf(t)...)
		if t.Series != nil && now.Lists(t) {
			definitions[t.Storage] = seriesOf(t)
		}
	}
	if err := engine.DefineSeries(definitions); err != nil {
		return err
	}
	return engine.ChangeTables(change)
}

// followHorizons makes the store hide what a state has purged. If this data directory has missed a purge, it stops the
// node instead, unless accept_outdated_data is set.
func (n *instance) followHorizons(last, st *metalog.State) {
	if st.Horizons.Epoch != n.cluster.View().Horizons.Epoch {
		if err := purge.Outdated(n.engine, n.cluster.self, st); errors.Is(err, purge.ErrOutdated) && n.Config.AcceptOutdatedData {
			n.logger.Warn("continuing with outdated data, because accept_outdated_data is set", "why", err)
			if err := purge.AcceptOutdated(n.engine, st); err != nil {
				n.logger.Warn("cannot record that the outdated data was accepted; the next start requires "+
					"accept_outdated_data again", "why", err)
			}
		} else if err != nil {
			n.stopOutdated(peers.OutdatedAdvice(err, nameIn(st, n.cluster.self)))
		}
		if p := n.purger.Load(); p != nil {
			p.Wake()
		}
	}
	unchanged := last.Catalog
	if st.Horizons.Epoch != last.Horizons.Epoch || st.Version != last.Version {
		unchanged = nil
	}
	for _, t := range st.Catalog.ChangesSince(unchanged) {
		if t == nil {
			continue
		}
		if _, purged := st.Horizons.Tables[t.Storage]; purged {
			n.engine.Hide(t.Storage, purge.Of(st, t))
		}
		if st.Upgraded() && st.Catalog.MayFreeExpired(t) {
			// Replicas must hide the same values. After clocks were set back they agree on Time, but not on Seconds,
			// which stays ahead until a node restarts.
			n.engine.HideExpired(t.Storage, func() int64 { return purge.HiddenUpTo(t, n.clock.Time()/1_000_000) })
		} else {
			n.engine.HideExpired(t.Storage, nil)
		}
	}
}

// notify tells drivers what changed between two views.
func (n *instance) notify(before *view.View, st *metalog.State, target schema.Target) {
	if !n.ready.Load() {
		return
	}
	for _, e := range metadataEvents(before, st, target) {
		n.history.Note(e)
	}
	for _, t := range schemaNews(before.Catalog, st.Catalog, target) {
		n.doors.native.NotifySchema(query.Change(t))
		if change, ok := query.CDCChange(before.Catalog, st.Catalog, t); ok {
			n.doors.native.NotifySchema(change)
		}
	}
	if before.Ring != st.Ring {
		notifyMembers(n.doors.native, before.Ring, st.Ring, n.cluster.clientAddress)
	}
}

// schemaNews are the targets to tell drivers of. A snapshot of the metadata log, which a node that is far behind gets, names none: there each keyspace
// that differs is one.
func schemaNews(before, now *schema.Catalog, target schema.Target) (news []schema.Target) {
	if k := now.Keyspaces[target.Keyspace]; k != nil && k.Draft != nil {
		return nil
	}
	if before, now = before.Public(), now.Public(); target.Kind != "" {
		return []schema.Target{target}
	}
	if before.Digest == now.Digest {
		return nil
	}
	for name, ks := range now.Keyspaces {
		old, known := before.Keyspaces[name]
		switch {
		case !known:
			news = append(news, schema.Target{Kind: "CREATED", Object: "KEYSPACE", Keyspace: name})
		case old.Epoch != ks.Epoch:
			news = append(news, schema.Target{Kind: "UPDATED", Object: "KEYSPACE", Keyspace: name})
		}
	}
	for name := range before.Keyspaces {
		if _, still := now.Keyspaces[name]; !still {
			news = append(news, schema.Target{Kind: "DROPPED", Object: "KEYSPACE", Keyspace: name})
		}
	}
	return news
}

// movedNode tells drivers that a node's tokens have changed.
const movedNode native.TopologyChange = "MOVED_NODE"

// notifyMoved tells drivers about members whose rack or tokens have changed.
func (n *instance) notifyMoved(before *vnodes.Ring, st *metalog.State) {
	if !n.ready.Load() || before == st.Ring {
		return
	}
	for i := range st.Members {
		m := &st.Members[i].Node
		if old, ok := before.Node(m.ID); ok && old.State == vnodes.StateNormal && m.State == vnodes.StateNormal && !old.Now().Equal(m.Now()) {
			n.cluster.notifyTopology(m, movedNode)
		}
	}
}
