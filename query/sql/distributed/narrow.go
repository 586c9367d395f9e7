package distributed

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file keeps a statement that reads a few rows from involving all nodes.

// maxNarrowReads bounds the keys of a narrow snapshot. More would involve most nodes anyway.
var maxNarrowReads = sizes.Vary("distributed.maxNarrowReads", 64, 2)

// pinning says what an attempt of a statement takes a snapshot of at once. The zero value says nothing.
type pinning struct {
	tables     bool
	published  bool // that snapshot waits until large transactions are published
	partitions []txn.TablePartition
	avoided    int // how many attempts have failed, and were still not followed by a snapshot
}

// maxAvoided bounds pinning.avoided.
const maxAvoided = 8

// narrowSnapshot is a snapshot of some partitions. An attempt that has one runs like an attempt without a snapshot,
// except that its reads of these partitions require no confirmation, and any other read fails it.
type narrowSnapshot struct {
	coordinator.SnapshotRead
	partitions []txn.TablePartition
}

// has reports whether the snapshot can serve a read by key. s may be nil.
func (s *narrowSnapshot) has(r *coordinator.ReadRequest) bool {
	return s != nil && s.Covers(r.Table) && slices.ContainsFunc(s.partitions, func(p txn.TablePartition) bool {
		return p.Table.Storage == r.Table.Storage && bytes.Equal(p.Key, r.Spec.Key)
	})
}

// want adds a partition to the snapshot of the next attempt.
func (w *wholeReads) want(t *schema.Table, key []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wanted = append(w.wanted, txn.TablePartition{Table: t, Token: t.Token(key), Key: key})
}

// nextPinning returns what to pin after an attempt has given up.
func (q *query) nextPinning(last pinning) pinning {
	w := q.whole
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.snapshot != nil { // see preferPublished
		return pinning{tables: true, published: true}
	}
	mayWait := func(p txn.TablePartition) bool { return w.hasReservedRows(p.Table) }
	if w.narrow == nil && last.avoided < maxAvoided && slices.ContainsFunc(w.wanted, mayWait) {
		return pinning{avoided: last.avoided + 1}
	}
	if w.narrow != nil || w.repeatable || w.wanted == nil || slices.ContainsFunc(w.wanted, mayWait) || !q.isSpread(w.wanted[0].Table) {
		return pinning{tables: true}
	}
	return pinning{partitions: w.wanted}
}

// isSpread reports whether the cluster has more nodes than a partition of a table has replicas.
func (q *query) isSpread(t *schema.Table) bool {
	v := q.Cluster.View()
	place, _, ok := v.PlacementOf(t)
	return ok && len(place.Replicas(0, nil).Old) < len(v.Ring.Nodes())
}

// pinPartitions takes a narrow snapshot, unless there are no partitions.
func (q *query) pinPartitions(ctx context.Context, partitions []txn.TablePartition) error {
	if partitions == nil {
		return nil
	}
	r := txn.SnapshotRequest{Partitions: partitions}
	r.Tables, _ = q.snapshotTables()
	for _, p := range partitions {
		if !slices.Contains(r.Tables, p.Table) {
			r.Tables = append(r.Tables, p.Table)
		}
	}
	ctx, cancel := q.withTimeout(ctx)
	defer cancel()
	taken, err := q.whole.TakeSnapshot(ctx, r)
	if err != nil {
		return exec.WireError(err)
	}
	q.taken = taken
	q.whole.narrow = &narrowSnapshot{coordinator.SnapshotRead{Snapshot: &taken.Snapshot, Fallback: q.fallback()}, partitions}
	return nil
}

// requireSnapshotOf is requireSnapshot before reads by key. Each list of values begins with a partition key.
func (q *query) requireSnapshotOf(t *schema.Table, reads [][][]byte) {
	w := q.whole
	if w != nil && w.snapshot == nil && len(q.Scans) == 1 && !q.Writes() && len(reads) <= maxNarrowReads {
		if w.narrow != nil {
			return
		}
		for _, values := range reads {
			if key, err := t.AppendPartitionKey(nil, values[:len(t.PartitionKey)]); err == nil {
				w.want(t, key)
			}
		}
	}
	q.requireSnapshot()
}

// clusterOf returns where a table is read by key.
func (w *wholeReads) clusterOf(t *schema.Table) exec.Cluster {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.direct, t.Storage) {
		return w.Cluster
	}
	return w.inner
}
