package topology

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// CleanedUp reports whether this node has deleted all ranges of which it is no replica under a ring.
func (tm *Manager) CleanedUp(ring uint64) bool { return tm.clean.Load() == ring }

// cleanUp deletes what this node holds of ranges that it owns no more. All new owners have copied it before they owned the ranges alone, and nobody asks here again: requests of
// older rings are refused, and those that were admitted under one have ended.
func (tm *Manager) cleanUp(ctx context.Context, st *metalog.State) error {
	if tm.clean.Load() == st.RingEpoch {
		return nil
	}
	drained := make(chan struct{})
	tm.Coordinator.Admission.WhenDrained(st.RingEpoch, func() { close(drained) })
	select {
	case <-drained:
	case <-ctx.Done():
		return ctx.Err()
	}
	foreign := foreignOf(st, tm.Self)
	if err := tm.snapshotForeign(ctx, st, foreign); err != nil {
		return fmt.Errorf("ranges that moved away are kept until auto_snapshot has saved them, or is turned off: %w", err)
	}
	for _, f := range foreign {
		for _, r := range f.ranges {
			if over, err := tm.dropRange(ctx, st, f.table, r); over || err != nil {
				return err
			}
		}
	}
	if err := tm.dropBookmarks(); err != nil {
		return err
	}
	tm.clean.Store(st.RingEpoch)
	return nil
}

// snapshotForeign takes the automatic snapshot before ranges are deleted.
func (tm *Manager) snapshotForeign(ctx context.Context, st *metalog.State, foreign []foreignRanges) error {
	var tables []*schema.Table
	ranges := map[*schema.Table][]vnodes.Range{}
	for _, f := range foreign {
		tables = append(tables, f.table)
		ranges[f.table] = f.ranges
	}
	holds := func(t *schema.Table) (bool, error) { return tm.holdsAny(ctx, t, ranges[t]...) }
	return tm.Snapshots.BeforeCleanup(ctx, st, tables, holds)
}

// foreignRanges are the ranges of a table of which a node is no replica.
type foreignRanges struct {
	table  *schema.Table
	ranges []vnodes.Range
}

func foreignOf(st *metalog.State, self vnodes.HostID) (all []foreignRanges) {
	for _, ks := range st.Catalog.Placed(st.Ring) {
		ranges := others(st.Ring.Place(ks.Replication).Owned(self))
		for _, name := range slices.Sorted(maps.Keys(ks.Tables)) {
			all = append(all, foreignRanges{ks.Tables[name], ranges})
		}
	}
	return all
}

// holdsAny reports whether this node stores anything of a table in some ranges.
func (tm *Manager) holdsAny(ctx context.Context, t *schema.Table, ranges ...vnodes.Range) (bool, error) {
	for _, r := range ranges {
		page, err := tm.Store.Read(ctx, &storage.ReadSpec{Storage: t.Storage, Range: r, Now: tm.Clock.Seconds(), ByteLimit: 1}, nil)
		if errors.Is(err, storage.ErrDropped) {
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

// others gives the ranges that lie between those of a list, which ascends.
func others(owned []vnodes.Range) (list []vnodes.Range) {
	at := vnodes.MinToken
	for _, r := range owned {
		if at < r.Start {
			list = append(list, vnodes.Range{Start: at, End: r.Start})
		}
		at = r.End
	}
	if at < vnodes.MaxToken {
		list = append(list, vnodes.Range{Start: at, End: vnodes.MaxToken})
	}
	return list
}

// dropRounds deletes what is known of a range's conditional writes, before its rows: should the range come back, that would tell of commits whose rows are gone.
func (tm *Manager) dropRounds(ctx context.Context, st *metalog.State, t *schema.Table, r vnodes.Range) (over bool, err error) {
	for after := ""; ctx.Err() == nil; {
		_, release := tm.Cluster.Pin() // no newer ring is published meanwhile
		if over = tm.Cluster.View().Ring.Epoch() != st.RingEpoch; !over {
			after, err = tm.Replica.DropRounds(t.Storage, r, after)
		}
		release()
		if over || err != nil || after == "" {
			return over, err
		}
	}
	return false, ctx.Err()
}

// dropRange deletes a range, if anything is there. over: the ring is another's by now, under which this node may own the range again.
func (tm *Manager) dropRange(ctx context.Context, st *metalog.State, t *schema.Table, r vnodes.Range) (over bool, err error) {
	if over, err := tm.dropRounds(ctx, st, t, r); over || err != nil {
		return over, err
	}
	if holds, err := tm.holdsAny(ctx, t, r); !holds {
		return false, err
	}
	_, release := tm.Cluster.Pin() // no newer ring is published meanwhile
	defer release()
	if tm.Cluster.View().Ring.Epoch() != st.RingEpoch {
		return true, nil
	}
	if t.IsCounter() {
		id := tm.NewID()
		tm.Replica.Renew(binary.BigEndian.Uint64(id[:])) // its shards of these counters are gone
	}
	tm.Logger.Info("deleting what other nodes own now", "table", t.Keyspace+"."+t.Name, "range", r)
	if err := tm.Store.DeleteRange(t.Storage, r); err != nil && !errors.Is(err, storage.ErrDropped) {
		return false, err
	}
	return false, nil
}
