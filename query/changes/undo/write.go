package undo

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var (
	// Rows are written when there are batchRows of them, or batchBytes.
	batchRows  = sizes.Vary("undo.batchRows", 1024, 1)
	batchBytes = sizes.Vary("undo.batchBytes", 512<<10, 64)
	// maxReads bounds the partitions that are read at a time.
	maxReads = sizes.Vary("undo.maxReads", 16, 1)
)

func (r *run) add(ctx context.Context, u *undoneRow) error {
	// A row must not keep the page that it came from.
	u.key, u.clustering, u.without = slices.Clone(u.key), slices.Clone(u.clustering), nil
	r.pending = append(r.pending, u)
	r.pendingBytes += u.size()
	if len(r.pending) < r.mostRows() && r.pendingBytes < batchBytes {
		return nil
	}
	return r.flush(ctx)
}

// mostRows is how many rows are written at a time.
func (r *run) mostRows() int {
	if t := r.access.Table; t.Transactional() {
		return max(1, (message.MaxParticipants-1)/(1+constraints.PartitionsPerRow(r.Executor.Catalog(), t)))
	}
	return batchRows
}

// flush writes and reports the pending rows.
func (r *run) flush(ctx context.Context) error {
	rows, t := r.pending, r.access.Table
	r.pending, r.pendingBytes = nil, 0
	access, err := r.Allow()
	if err != nil {
		return err
	}
	if access.Table.ID != t.ID || access.Table.Epoch != t.Epoch {
		return invalid("Table %s was altered, renamed or truncated during the undo; run the undo again", t.FullName())
	}
	if r.access = access; t.Transactional() && !r.summary.DryRun && len(rows) > 0 {
		return r.commitOrDivide(ctx, rows)
	}
	if err = r.refresh(ctx, rows); err == nil && !r.summary.DryRun {
		err = r.write(ctx, rows)
	}
	return r.reportAll(rows, err)
}

// reportAll reports rows, unless their write has failed.
func (r *run) reportAll(rows []*undoneRow, err error) error {
	for i := 0; i < len(rows) && err == nil; i++ {
		err = r.report(rows[i])
	}
	return err
}

// writesOf returns a write for each partition. REQUIRES: the rows are in their order.
func (r *run) writesOf(rows []*undoneRow) (writes []coordinator.Write) {
	for _, u := range rows {
		if u.fragment == nil {
			continue
		}
		if n := len(writes); n == 0 || !bytes.Equal(writes[n-1].Mutation.Key, u.key) {
			t := r.access.Table
			writes = append(writes, coordinator.Write{Table: t, Mutation: row.Mutation{Storage: t.Storage, Token: u.token, Key: u.key}})
		}
		if m := &writes[len(writes)-1].Mutation; u.clustering == nil {
			m.Header = (&row.Header{Deletion: row.NoDeletion, Static: u.fragment}).Append(nil)
		} else {
			m.Rows = append(m.Rows, row.Entry{Clustering: u.clustering, Fragment: u.fragment})
		}
	}
	return writes
}

// persist repeats a write that an overloaded node or a conflict has refused.
func persist(ctx context.Context, write func() error) error {
	conflicts := func(err error) bool { return sqlstate.Of(err) == "40001" }
	return coordinator.Persist(ctx, conflicts, write)
}

func (r *run) write(ctx context.Context, rows []*undoneRow) error {
	request := &coordinator.WriteRequest{Level: consistency.Quorum, Kind: coordinator.WriteUnloggedBatch}
	for _, w := range r.writesOf(rows) {
		for _, part := range w.Mutation.Split(nil) {
			request.Writes = append(request.Writes, coordinator.Write{Table: w.Table, Mutation: part})
		}
	}
	if len(request.Writes) == 0 {
		return nil
	}
	return persist(ctx, func() error {
		return coordinator.WriteAndWait(ctx, r.Executor.Cluster().Write, request)
	})
}

// isViolation reports whether a constraint has refused a write.
func isViolation(err error) bool { return strings.HasPrefix(sqlstate.Of(err), "23") }

// commitOrDivide writes rows in one transaction, or in smaller ones to find those that violate a constraint. A later
// row of the undo may yet give their unique value up, or be their parent.
func (r *run) commitOrDivide(ctx context.Context, rows []*undoneRow) error {
	err := r.commit(ctx, rows)
	switch half := len(rows) / 2; {
	case !isViolation(err):
		return r.reportAll(rows, err)
	case half > 0:
		if err := r.commitOrDivide(ctx, rows[:half]); err != nil {
			return err
		}
		return r.commitOrDivide(ctx, rows[half:])
	}
	return r.contest(rows[0], err)
}

// commit decides again on what the rows hold inside a transaction, and writes that.
func (r *run) commit(ctx context.Context, rows []*undoneRow) error {
	t, now := r.access.Table, r.Executor.Cluster().Seconds()
	round := &exec.Txn{NoActions: true} // the rows that an action would change are not the undo's
	known := make([]row.View, len(rows))
	for i, u := range rows {
		spec := storeapi.ReadSpec{Storage: t.Storage, Token: u.token, Key: u.key, Now: now, Slices: []storeapi.Slice{oneRow(u.clustering)}}
		round.Reads, known[i] = append(round.Reads, txn.Read{Table: t, Spec: spec}), u.current
	}
	round.Decide = func(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
		for i, u := range rows {
			u.current = known[i]
			if _, err := mergePage(pages[i], u); err != nil {
				return nil, err
			}
			if err := u.decide(&r.access, stamp, now); err != nil {
				return nil, err
			}
		}
		return r.writesOf(rows), nil
	}
	params := &exec.Params{Level: consistency.Quorum, Identity: r.Role, Timestamp: exec.NoTimestamp}
	return persist(ctx, func() error { return r.Executor.Commit(ctx, params, round) })
}

// refresh decides again on what the table holds now. The history lacks the writes of the last moments, and those that
// reached it late.
func (r *run) refresh(ctx context.Context, rows []*undoneRow) error {
	var reads errgroup.Group
	reads.SetLimit(maxReads)
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && bytes.Equal(rows[n].key, rows[0].key) {
			n++
		}
		partition := rows[:n]
		rows = rows[n:]
		reads.Go(func() (err error) {
			defer budget.Recover(&err, "reading the rows of an undo")
			return r.refreshPartition(ctx, partition)
		})
	}
	return reads.Wait()
}

func (r *run) refreshPartition(ctx context.Context, rows []*undoneRow) error {
	t, now := r.access.Table, r.Executor.Cluster().Seconds()
	spec := storeapi.ReadSpec{Storage: t.Storage, Token: rows[0].token, Key: rows[0].key, Now: now}
	for _, u := range rows {
		spec.Slices = append(spec.Slices, oneRow(u.clustering))
	}
	spec.Slices = changes.JoinSlices(spec.Slices)
	for more := true; more; more = spec.After != nil {
		request := &coordinator.ReadRequest{Level: consistency.Quorum, Table: t, Spec: spec}
		page, err := coordinator.ReadAndWait(ctx, r.Executor.Cluster().Read, request)
		if err == nil {
			spec.After, err = mergePage(page, rows...)
		}
		if err != nil {
			return err
		}
	}
	for _, u := range rows {
		if err := u.decide(&r.access, r.stamp, now); err != nil {
			return err
		}
	}
	return nil
}

// mergePage adds what a page of their partition has to rows. The history still has the tombstones that the table may
// have purged.
func mergePage(page []byte, rows ...*undoneRow) (stop *row.Position, err error) {
	partitions, stop, err := row.PageMutations(0, page)
	if err != nil || len(partitions) == 0 {
		return stop, err
	}
	header, err := row.DecodeHeader(partitions[0].Header)
	stored := partitions[0].Rows
	for i := 0; i < len(rows) && err == nil; i++ {
		u, cells, covered := rows[i], header.Static, header.Deletion
		if u.clustering != nil {
			cells, covered = nil, header.Covering(u.clustering)
			compare := func(e row.Entry, key []byte) int { return bytes.Compare(e.Clustering, key) }
			if at, ok := slices.BinarySearchFunc(stored, u.clustering, compare); ok {
				cells = stored[at].Fragment
			}
		}
		var deletion row.Builder
		deletion.Delete(covered)
		u.current, err = row.Merge(nil, u.current, deletion.Append(nil), cells)
	}
	return stop, err
}
