package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// dropForeign deletes what this node holds of ranges that it owns no more. All new owners have copied it before they owned the ranges alone, and nobody asks here again: requests of
// older rings are refused, and those that were admitted under one have ended.
func (n *Node) dropForeign(ctx context.Context, st *metalog.State) error {
	if n.moves.clean.Load() == st.RingEpoch {
		return nil
	}
	drained := make(chan struct{})
	n.cluster.admission.WhenDrained(st.RingEpoch, func() { close(drained) })
	select {
	case <-drained:
	case <-ctx.Done():
		return ctx.Err()
	}
	foreign := foreignOf(st, n.cluster.self)
	if err := n.snapshotMoved(ctx, st, foreign); err != nil {
		return fmt.Errorf("ranges that moved away are kept until auto_snapshot has saved them, or is turned off: %w", err)
	}
	for _, f := range foreign {
		for _, r := range f.ranges {
			if over, err := n.dropRange(ctx, st, f.table, r); over || err != nil {
				return err
			}
		}
	}
	if err := (system{n.engine}).dropBookmarks(); err != nil {
		return err
	}
	n.moves.clean.Store(st.RingEpoch)
	return nil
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
func (n *Node) holdsAny(ctx context.Context, t *schema.Table, ranges ...vnodes.Range) (bool, error) {
	for _, r := range ranges {
		page, err := n.engine.Read(ctx, &storage.ReadSpec{Storage: t.Storage, Range: r, Now: n.clock.Seconds(), ByteLimit: 1}, nil)
		if errors.Is(err, storage.ErrDropped) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		ms, stop, err := mutationsOf(t.Storage, page)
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
func (n *Node) dropRounds(ctx context.Context, st *metalog.State, t *schema.Table, r vnodes.Range) (over bool, err error) {
	for after := ""; ctx.Err() == nil; {
		n.applying.Lock() // no newer ring is published meanwhile
		if over = n.cluster.View().Ring.Epoch() != st.RingEpoch; !over {
			after, err = n.replica.DropRounds(t.Storage, r, after)
		}
		n.applying.Unlock()
		if over || err != nil || after == "" {
			return over, err
		}
	}
	return false, ctx.Err()
}

// dropRange deletes a range, if anything is there. over: the ring is another's by now, under which this node may own the range again.
func (n *Node) dropRange(ctx context.Context, st *metalog.State, t *schema.Table, r vnodes.Range) (over bool, err error) {
	if over, err := n.dropRounds(ctx, st, t, r); over || err != nil {
		return over, err
	}
	if holds, err := n.holdsAny(ctx, t, r); !holds {
		return false, err
	}
	n.applying.Lock() // no newer ring is published meanwhile
	defer n.applying.Unlock()
	if n.cluster.View().Ring.Epoch() != st.RingEpoch {
		return true, nil
	}
	if t.IsCounter() {
		id := n.Host.NewID()
		n.replica.Renew(binary.BigEndian.Uint64(id[:])) // its shards of these counters are gone
	}
	n.logger.Info("deleting what other nodes own now", "table", t.Keyspace+"."+t.Name, "range", r)
	if err := n.engine.DeleteRange(t.Storage, r); err != nil && !errors.Is(err, storage.ErrDropped) {
		return false, err
	}
	return false, nil
}
