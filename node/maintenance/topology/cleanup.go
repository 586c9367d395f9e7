package topology

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// CleanedUp reports whether this node has deleted all ranges of which it is no replica under a ring.
func (tm *Manager) CleanedUp(ring uint64) bool { return tm.cleanedRing.Load() == ring }

// Tidy is CleanedUp for some tokens of a table. While the cleanup waits, it looks for rows.
func (tm *Manager) Tidy(ctx context.Context, st *metalog.State, t *schema.Table, tokens row.Spans[bool]) (bool, error) {
	if tm.CleanedUp(st.RingEpoch) || st.Datacenters.Merging() || tm.followedRing.Load() != st.RingEpoch {
		return tm.CleanedUp(st.RingEpoch), nil
	}
	if err := tm.awaitOlderRings(ctx, st); err != nil {
		return false, err
	}
	var unowned []vnodes.Range
	for _, r := range st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges() {
		switch last := len(unowned) - 1; {
		case r.Replicas.Contains(tm.Self), row.AllHave(tokens, r.Range, false):
		case last >= 0 && unowned[last].Upper() == r.Range.Lower():
			unowned[last] = vnodes.RangeBetween(unowned[last].Lower(), r.Range.Upper())
		default:
			unowned = append(unowned, r.Range)
		}
	}
	holds, err := tm.holdsAny(ctx, t, unowned...)
	return !holds && err == nil, err
}

// awaitOlderRings returns once the requests that were admitted under older rings than a state's have ended.
func (tm *Manager) awaitOlderRings(ctx context.Context, st *metalog.State) error {
	drained := make(chan struct{})
	tm.Coordinator.Admission.WhenDrained(st.RingEpoch, func() { close(drained) })
	select {
	case <-drained:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// cleanUp deletes the ranges of which this node is no longer a replica. The new replicas streamed them before the
// change ended. No request can still need them: requests of older rings are refused, and the admitted ones have ended.
func (tm *Manager) cleanUp(ctx context.Context, st *metalog.State) error {
	if tm.cleanedRing.Load() == st.RingEpoch {
		return nil
	}
	if st.Absences.Has(tm.Self) {
		return errAbsent
	}
	if err := tm.awaitOlderRings(ctx, st); err != nil {
		return err
	}
	if err := tm.handOverUnowned(ctx, st); err != nil {
		return err
	}
	unowned := unownedRangesOf(st, tm.Self)
	if err := tm.snapshotUnowned(ctx, st, fmt.Sprint(snapshot.MovedPrefix, st.RingEpoch), unowned); err != nil {
		return fmt.Errorf("cannot snapshot the ranges that this node no longer owns; cleanup waits until that "+
			"succeeds or snapshot_before_cleanup is turned off: %w", err)
	}
	for _, f := range unowned {
		for _, r := range f.ranges {
			if ringChanged, err := tm.dropRange(ctx, st, f.table, r); ringChanged || err != nil {
				return err
			}
		}
	}
	if err := tm.sstables.dropCheckpoints(); err != nil {
		return err
	}
	tm.cleanedRing.Store(st.RingEpoch)
	return nil
}

// snapshotUnowned takes the automatic snapshot before ranges are deleted.
func (tm *Manager) snapshotUnowned(ctx context.Context, st *metalog.State, name string, unowned []unownedRanges) error {
	var tables []*schema.Table
	ranges := map[*schema.Table][]vnodes.Range{}
	for _, f := range unowned {
		tables = append(tables, f.table)
		ranges[f.table] = f.ranges
	}
	holds := func(t *schema.Table) (bool, error) { return tm.holdsAny(ctx, t, ranges[t]...) }
	return tm.Snapshots.BeforeCleanup(ctx, st, name, tables, holds)
}

// unownedRanges are the ranges of a table of which a node is no replica.
type unownedRanges struct {
	table  *schema.Table
	ranges []vnodes.Range
}

func unownedRangesOf(st *metalog.State, self vnodes.HostID) (all []unownedRanges) {
	for _, ks := range st.Catalog.Placed(st.Ring) {
		ranges := complement(st.Ring.Place(ks.Replication).Owned(self))
		for _, t := range ks.Tables.Sorted() {
			all = append(all, unownedRanges{t, ranges})
		}
	}
	return all
}

// holdsAny reports whether this node stores anything of a table in some ranges.
func (tm *Manager) holdsAny(ctx context.Context, t *schema.Table, ranges ...vnodes.Range) (bool, error) {
	for _, r := range ranges {
		spec := &storeapi.ReadSpec{Storage: t.Storage, Range: r, Now: tm.Clock.Seconds(), ByteLimit: 1}
		page, err := tm.Store.Read(ctx, spec, nil)
		if errors.Is(err, storeapi.ErrDropped) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		ms, stop, err := row.PageMutations(t.Storage, page)
		if err != nil || len(ms) > 0 || stop != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// complement returns the token ranges that an ascending list of ranges does not cover.
func complement(owned []vnodes.Range) (list []vnodes.Range) {
	at := vnodes.FirstBoundary
	for _, r := range owned {
		if at.Less(r.Lower()) {
			list = append(list, vnodes.RangeBetween(at, r.Lower()))
		}
		at = r.Upper()
	}
	if at != vnodes.LastBoundary {
		list = append(list, vnodes.RangeBetween(at, vnodes.LastBoundary))
	}
	return list
}

// dropPaxosState deletes the Paxos state of a range. It runs before the rows are deleted: if the range returned to this
// node, leftover state would refer to commits whose rows are gone.
func (tm *Manager) dropPaxosState(
	ctx context.Context, st *metalog.State, t *schema.Table, r vnodes.Range,
) (ringChanged bool, err error) {
	for after := ""; ctx.Err() == nil; {
		_, release := tm.Cluster.Pin() // no newer ring is published meanwhile
		if ringChanged = tm.Cluster.View().Ring.Epoch() != st.RingEpoch; !ringChanged {
			after, err = tm.Replica.Acceptor.DropRounds(t.Storage, r, after)
		}
		release()
		if ringChanged || err != nil || after == "" {
			return ringChanged, err
		}
	}
	return false, ctx.Err()
}

// dropRange deletes a range of a table. It stops and reports ringChanged if a newer ring was applied, because this node
// may be a replica of the range again.
func (tm *Manager) dropRange(
	ctx context.Context, st *metalog.State, t *schema.Table, r vnodes.Range,
) (ringChanged bool, err error) {
	if ringChanged, err := tm.dropPaxosState(ctx, st, t, r); ringChanged || err != nil {
		return ringChanged, err
	}
	if holds, err := tm.holdsAny(ctx, t, r); !holds {
		return false, err
	}
	_, release := tm.Cluster.Pin() // no newer ring is published meanwhile
	defer release()
	if tm.Cluster.View().Ring.Epoch() != st.RingEpoch {
		return true, nil
	}
	tm.renewShards(t) // this node's shards of these counters are about to be deleted
	tm.Logger.Info("cleanup: deleting a range that this node no longer owns", "table", t.FullName(),
		"range", struct{ Start, End vnodes.Token }{r.Start, r.End})
	if err := tm.Store.DeleteRange(t.Storage, r); err != nil && !errors.Is(err, storeapi.ErrDropped) {
		return false, err
	}
	return false, nil
}

// renewShards makes this node count in new shards if a table has counters.
func (tm *Manager) renewShards(t *schema.Table) {
	if t.IsCounter() {
		id := tm.NewID()
		tm.Replica.Renew(binary.BigEndian.Uint64(id[:]))
	}
}
