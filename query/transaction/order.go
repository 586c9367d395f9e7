package transaction

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A write to a transactional table is ordered by its round. But a statement first has to find its rows, and no round
// orders a row that it misses. This file makes such a statement see every write that was acknowledged before it.

// finder chooses how a statement reads the tables that it writes, if its own consistency level may miss a write.
type finder struct {
	reads   atomic.Int64
	ordered atomic.Bool // it has read past its own consistency level
}

// mayMiss reports whether a statement's reads of a transactional table that it writes may miss an acknowledged write:
// because that was acknowledged in another datacenter, or because they query less than a quorum.
func mayMiss(catalog *schema.Catalog, s *Statement) bool {
	return slices.ContainsFunc(s.Writes, func(t *schema.Table) bool {
		if !t.Transactional() || s.Level == consistency.All || s.Level == consistency.EachQuorum {
			return false
		}
		quorum := s.Level == consistency.Quorum || s.Level == consistency.LocalQuorum || s.Level.IsSerial()
		return spansDatacenters(catalog, t) || !quorum
	})
}

func spansDatacenters(catalog *schema.Catalog, t *schema.Table) bool {
	datacenters := 0
	if k, exists := catalog.Keyspace(t.Keyspace); exists {
		for _, factor := range k.Replication.Datacenters {
			datacenters += min(factor, 1)
		}
	}
	return datacenters > 1
}

// finds reports whether the statement's reads of a table have to be ordered.
func (v *Overlay) finds(t *schema.Table) bool {
	written := func(w *schema.Table) bool { return w.Storage == t.Storage }
	return v.finder != nil && t.Transactional() && slices.ContainsFunc(v.s.Writes, written)
}

// maxNearbyReads is how many partitions a transaction may have pinned before findNearby gives up, since it pins more.
var maxNearbyReads = sizes.Vary("transaction.maxNearbyReads", 64, 1)

// findNearby reads one row at the statement's own consistency level, which spares a trip to other datacenters. If the
// row is there, COMMIT validates it. Otherwise the page is nil, and the read has to be ordered.
func (v *Overlay) findNearby(ctx context.Context, r *coordinator.ReadRequest) ([]byte, error) {
	b := v.b
	b.mu.Lock()
	full := len(b.round.pinned) >= maxNearbyReads || b.large != nil
	b.mu.Unlock()
	first := v.s.Alone && v.finder.reads.Load() == 0 // see order
	if full || first || r.Spec.Key == nil || !isOneRow(r) || b.retried || v.Direct() || v.strict() {
		return nil, nil
	}
	page, err := b.validator.fetch(ctx, r)
	if err != nil {
		return nil, err
	}
	if c, err := b.validator.partitionContents(&r.Spec, page, r.Table.NextColumn); err != nil || c.live == 0 {
		return nil, err
	}
	v.finder.reads.Add(1)
	b.setUnordered(true)
	return page, b.noteRead(r, page, sought)
}

// order sets the consistency level of a read for which finds is true, and reports whether that orders it.
//
// A statement that is the whole transaction reads its first row as it would anyway. It mostly finds the row, whose
// round then orders it without another trip to other datacenters. Otherwise COMMIT validates the read.
func (v *Overlay) order(r *coordinator.ReadRequest) (ordered bool) {
	f := v.finder
	first := f.reads.Add(1) == 1
	switch {
	case r.Spec.Key == nil:
		r.Level = consistency.Quorum // the cluster has no snapshots yet
	case first && v.s.Alone && !v.b.retried && !v.Direct() && !v.strict() && isOneRow(r):
		v.b.setUnordered(true)
		return false
	default:
		r.Level = consistency.Serial
	}
	f.ordered.Store(true)
	return true
}

func isOneRow(r *coordinator.ReadRequest) bool {
	_, point := window(r.Spec.Slices).point()
	return point || len(r.Table.Clustering) == 0
}

// mayGoDirect reports whether the round of the one row that a statement writes orders all that the statement has read.
func (v *Overlay) mayGoDirect() bool {
	return v.finder == nil || v.finder.reads.Load() <= 1 || !v.b.isUnordered()
}

// levelOfRows returns the consistency level at which writes read the rows that they depend on.
func (v *Overlay) levelOfRows(t *schema.Table) consistency.Level {
	if v.b.Schema.IsPrivate(t) || !v.s.Locks && v.b.Large() {
		return consistency.Quorum
	}
	if v.locksEverywhere(t) && spansDatacenters(v.Catalog(), t) { // the lock's last holder may have committed elsewhere
		return consistency.Serial
	}
	if v.finder != nil {
		v.b.setUnordered(true) // the write may decide to do nothing, or fail, because of a row that it has missed
		if v.b.retried || v.finder.ordered.Load() {
			return consistency.Quorum
		}
	}
	if v.s.Level == consistency.LocalQuorum && !v.isBehind() {
		return consistency.LocalQuorum
	}
	return consistency.Quorum // a stale row would fail each attempt
}

// isBehind reports whether this node's datacenter has not caught up after a failover.
func (v *Overlay) isBehind() bool {
	if v.b.Locks == nil {
		return false
	}
	node := v.b.Locks.Service()
	return node.Cluster.View().Ring.Behind(node.DC)
}

func (b *Buffer) setUnordered(unordered bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unordered = unordered
}

func (b *Buffer) isUnordered() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unordered
}

// readDeleted pins the rows that a write deletes without naming them. The deletion gets the timestamp of COMMIT, and
// would otherwise remove the rows that others insert until then. Under REPEATABLE READ it fails if the rows have changed
// since the snapshot.
func (v *Overlay) readDeleted(ctx context.Context, w *coordinator.Write) error {
	m := &w.Mutation
	if m.Header == nil || v.s.Alone || !w.Table.Transactional() {
		return nil
	}
	owned := v.b.sharing.owns(w.Table)
	if owned && (!v.s.Repeatable || v.b.Schema.isStaged(w.Table)) {
		return nil
	}
	header, err := row.DecodeHeader(m.Header)
	if err != nil || header.Deletion == row.NoDeletion && len(header.Ranges) == 0 {
		return err
	}
	how := forgotten
	if !owned {
		if how, err = deleted, v.noteRange(w.Table); err != nil {
			return err
		}
	}
	r := &coordinator.ReadRequest{Level: v.levelOfRows(w.Table), Table: w.Table}
	r.Spec = storeapi.ReadSpec{Storage: m.Storage, Token: m.Token, Key: m.Key, Now: v.Seconds()}
	if header.Deletion == row.NoDeletion {
		for _, deleted := range header.Ranges {
			r.Spec.Slices = append(r.Spec.Slices, storeapi.Slice{Start: deleted.Start, End: deleted.End})
		}
	}
	for {
		page, err := v.stored(ctx, r, how)
		if err == nil {
			err = v.checkUnchanged(ctx, r, page)
		}
		if err != nil {
			return err
		}
		_, stop, err := row.PageMutations(m.Storage, page)
		if err != nil || stop == nil || stop.Done {
			return err
		}
		r.Spec.After = stop
	}
}
