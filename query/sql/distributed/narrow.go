package distributed

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file keeps a statement that reads a few rows from involving all nodes.

// maxNarrowReads bounds the keys of a narrow snapshot. More would involve most nodes anyway.
var maxNarrowReads = sizes.Vary("distributed.maxNarrowReads", 64, 2)

// pinning says what an attempt of a statement takes a snapshot of at once. The zero value says nothing.
type pinning struct {
	tables     bool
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
	mayWait := func(p txn.TablePartition) bool { return w.hasReservedRows(p.Table) }
	if w.narrow == nil && last.avoided < maxAvoided && slices.ContainsFunc(w.wanted, mayWait) {
		return pinning{avoided: last.avoided + 1}
	}
	if w.narrow != nil || w.repeatable || w.wanted == nil || !q.isSpread(w.wanted[0].Table) {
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

// claimsFor returns the table of claims in which a scan may look its rows up, or nil. The alternative is the unique
// index's entries, which are on all nodes.
func (q *query) claimsFor(node *sql.Scan, keys *sql.Keys) *schema.Table {
	w, t := q.whole, node.Table
	if keys.Claims == nil || w == nil || w.repeatable || q.private {
		return nil
	}
	if !q.isSpread(t) && !w.hasReservedRows(t) { // The entries require a snapshot.
		return nil
	}
	now, exists := w.Catalog().TableByStorage(t.Storage)
	unaltered := exists && (now.Epoch == t.Epoch || w.hasReservedRows(t) && now.SameButForEpoch(t))
	if !unaltered || now.Provisional || !coordinator.CanSnapshot(t) || w.isLockedByOther(t) ||
		slices.ContainsFunc(q.Scans, func(s *sql.Scan) bool { return s.Number != node.Number && s.Table.Storage == t.Storage }) {
		return nil
	}
	if claims, ok := w.Catalog().TableByStorage(keys.ClaimsIn); ok && coordinator.CanSnapshot(claims) {
		return claims
	}
	return nil
}

// claimTasks returns the reads of the rows that some claims name. The scan's conditions drop a row that has lost its
// value since. The reads bypass the statement's transaction, which has not written the table: it would remember them
// as reads by key, and so have more conflicts than with an index.
func (q *query) claimTasks(x *eval.Run, t, claims *schema.Table, keys [][]byte) (list []task, where sql.Restriction) {
	w := q.whole
	w.mu.Lock()
	w.direct = append(w.direct, t.Storage, claims.Storage)
	w.mu.Unlock()
	var overlap workers.Overlap
	var wave []claimPage
	for i, key := range keys {
		var read claimPage
		x.Pace.Wait(func() {
			if n := overlap.Next(len(keys) - i); n > 0 {
				wave = q.readClaims(x.Ctx, &overlap, claims, keys[i:i+n])
			}
			if len(wave) > 0 {
				read, wave = wave[0], wave[1:]
			} else {
				read = q.readClaim(x.Ctx, claims, key)
			}
		})
		page, err := read.page, read.err
		if eval.Check(context.Cause(x.Ctx)); err != nil {
			q.requireSnapshot()
		}
		for _, holder := range eval.Must(constraints.ClaimedKeys(t, page)) {
			listed := func(other task) bool { return slices.EqualFunc(other.key, holder, bytes.Equal) }
			if !slices.ContainsFunc(list, listed) {
				list = append(list, task{key: holder})
			}
		}
	}
	return list, sql.Restriction{Where: build.Equal(build.Names(t.Key())...)}
}

type claimPage struct {
	page []byte
	err  error
}

func (q *query) readClaim(ctx context.Context, claims *schema.Table, key []byte) claimPage {
	spec := storage.ReadSpec{Storage: claims.Storage, Token: claims.Token(key), Key: key, Now: q.terms.Seconds}
	r := &coordinator.ReadRequest{Level: q.terms.Level, Table: claims, Spec: spec}
	page, err := coordinator.ReadAndWait(ctx, q.whole.Read, r)
	return claimPage{page, err}
}

func (q *query) readClaims(ctx context.Context, overlap *workers.Overlap, claims *schema.Table, keys [][]byte) []claimPage {
	wave := make([]claimPage, len(keys))
	overlap.Go(len(keys), func(k int) int {
		wave[k] = q.readClaim(ctx, claims, keys[k])
		return len(wave[k].page)
	})
	return wave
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
