package transaction

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file prevents lost updates at READ COMMITTED. The read set has the rows that queries have selected by key, and a
// write fails if it would overwrite a value which has changed since. No savepoint, flush or table lock ends these reads.

func selectedKey(spec *storeapi.ReadSpec, w window) string {
	return string(slices.Concat(binary.AppendUvarint(nil, uint64(len(spec.Key))), spec.Key, w.key()))
}

// rowsOf returns the windows by which a read is remembered: one for each clustering key that it lists.
func rowsOf(spec *storeapi.ReadSpec, stop *row.Position) []window {
	w := windowOf(spec, spec.Key, stop)
	if len(w) == 0 {
		return []window{w}
	}
	return slices.Collect(slices.Chunk(w, 1))
}

// prepareSelect comes before a query's read by key. It reports whether the table's snapshot stands for that read, which
// then need not be remembered.
func (v *Overlay) prepareSelect(ctx context.Context, r *coordinator.ReadRequest) (covered bool, err error) {
	b := v.b
	b.mu.Lock()
	b.reads.open(atWrite, r.Table)
	fits := b.reads.hasRoom(1)
	b.mu.Unlock()
	if fits {
		return false, nil
	}
	err = v.keepSnapshot(ctx, r.Table, nil)
	b.mu.Lock()
	defer b.mu.Unlock()
	g := b.reads.get(atWrite, r.Table.Storage)
	if g.whole == nil {
		b.reads.postponed = b.reads.bounded + b.reads.bounded/8
		return false, err
	}
	replaces := slices.ContainsFunc(rowsOf(&r.Spec, nil), func(w window) bool {
		_, had := g.selected[selectedKey(&r.Spec, w)]
		return had
	})
	later := r.Snapshot == nil || v.begun > g.whole.takenAt
	return later && !replaces, nil
}

// PreventsLostUpdates implements exec.Buffered.
func (v *Overlay) PreventsLostUpdates(t *schema.Table) bool {
	s := &v.s
	return s.Writes == nil && !s.Repeatable && !s.LosesUpdates && !v.strict() && t.Transactional()
}

// NoteSelectedRows implements exec.Buffered.
func (v *Overlay) NoteSelectedRows(
	ctx context.Context, t *schema.Table, rows []constraints.RowKey, level consistency.Level, at *coordinator.SnapshotRead,
) error {
	if v.s.Alone || v.b.isClosed() || v.b.Schema.IsPrivate(t) {
		return nil
	}
	for some := range slices.Chunk(rows, validatedReads) {
		var reads []coordinator.ReadRequest
		for _, key := range some {
			r := coordinator.ReadRequest{Level: level, Table: t, Snapshot: at}
			r.Spec = storeapi.ReadSpec{Storage: t.Storage, Token: t.Token(key.Key), Key: key.Key, Now: v.begun / 1e6}
			r.Spec.Slices = window{{Start: key.Clustering, End: successor(key.Clustering)}}
			if covered, err := v.prepareSelect(ctx, &r); err != nil {
				return err
			} else if !covered {
				reads = append(reads, r)
			}
		}
		note := func(i int, page []byte) error { return v.b.noteSelected(&reads[i], page) }
		if err := v.b.validator.fetchEach(ctx, reads, note); err != nil {
			return err
		}
	}
	return nil
}

// NoteSelectedTable implements exec.Buffered.
func (v *Overlay) NoteSelectedTable(ctx context.Context, t *schema.Table, at *txn.Snapshot) error {
	if v.s.Alone {
		return nil
	}
	return v.keepSnapshot(ctx, t, at)
}

// keepSnapshot has a statement's snapshot, or for nil a new one, stand for the selected rows of a table that have no
// entry. It does nothing if the table has such a snapshot already.
func (v *Overlay) keepSnapshot(ctx context.Context, t *schema.Table, taken *txn.Snapshot) (err error) {
	b := v.b
	b.snapshot.turn.Lock() // Parallel reads must not each take one, and Close must find it.
	defer b.snapshot.turn.Unlock()
	b.mu.Lock()
	needless := b.snapshot.ended || b.reads.open(atWrite, t).whole != nil
	b.mu.Unlock()
	if needless {
		return nil
	}
	if taken == nil || !taken.Retain() {
		taken, err = v.TakeSnapshot(ctx, txn.SnapshotRequest{Tables: []*schema.Table{t}})
	}
	if taken == nil {
		return err
	}
	if !taken.Covers(t) {
		taken.Release()
		return nil
	}
	whole := scanOfAll(t, 0)
	whole.since, whole.takenAt = taken, v.Timestamp()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reads.addWhole(atWrite, whole)
	return err
}

// forgetSelected ends the check of lost updates for all that was read so far.
func (b *Buffer) forgetSelected() {
	b.mu.Lock()
	snapshots := b.reads.forget(atWrite, everyTable)
	b.mu.Unlock()
	for _, s := range snapshots {
		s.Release()
	}
}

// noteSelected remembers a page that a query has read.
func (b *Buffer) noteSelected(r *coordinator.ReadRequest, page []byte) error {
	stop, err := stopOf(page)
	if err != nil {
		return err
	}
	rows := rowsOf(&r.Spec, stop)
	columns, err := b.validator.columnsOfEach(r.Table, page, rows)
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := 0; i < len(rows) && err == nil && !b.closed; i++ {
		err = b.reads.putSelected(r.Table, selectedKey(&r.Spec, rows[i]), selectedRow{columns[i], r.Table.NextColumn})
	}
	return err
}

// noteNewest records that the transaction has read some rows under their locks. Older reads of them no longer count for
// some columns, or with nil for any.
func (b *Buffer) noteNewest(r *coordinator.ReadRequest, page []byte, only []row.ColumnID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	g := b.reads.get(atWrite, r.Table.Storage)
	if b.closed || g.table == nil {
		return nil
	}
	rows := slices.DeleteFunc(rowsOf(&r.Spec, nil), func(w window) bool {
		_, had := g.selected[selectedKey(&r.Spec, w)]
		return !had && g.whole == nil
	})
	if len(rows) == 0 {
		return nil
	}
	newest, err := b.validator.columnsOfEach(r.Table, page, rows)
	for i := 0; i < len(rows) && err == nil; i++ {
		key := selectedKey(&r.Spec, rows[i])
		now := selectedRow{newest[i], r.Table.NextColumn}
		if old, had := g.selected[key]; had && only != nil && old.columns[row.Marker] == now.columns[row.Marker] {
			now = selectedRow{maps.Clone(old.columns), old.unknown}
			for _, c := range only {
				now.columns[c] = newest[i][c]
			}
		}
		err = b.reads.putSelected(r.Table, key, now)
	}
	return err
}

// noteWritten comes before a write that was decided from a page of its own rows.
func (d *decision) noteWritten(r *coordinator.ReadRequest, page []byte) error {
	switch b := d.b; {
	case b.Schema.isStaged(r.Table): // nobody else has ever seen the table
		return nil
	case d.s.Overwrites == nil && d.s.Target != nil && d.s.Target.Storage == r.Table.Storage:
		return b.noteNewest(r, page, d.s.Touches)
	case d.s.Overwrites == nil:
		return b.noteNewest(r, page, nil)
	default:
		return b.checkSelected(d.ctx, r, page, d.s.Overwrites)
	}
}

// HasSelected reports whether a query of the transaction has read a table by key.
func (v *Overlay) HasSelected(t *schema.Table) bool {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	return v.b.reads.find(atWrite, t.Storage) >= 0
}

// seen returns what the client may have seen of a read's rows. Its columns are nil if it has seen nothing.
func (b *Buffer) seen(ctx context.Context, r *coordinator.ReadRequest, w window) (seen selectedRow, err error) {
	b.mu.Lock()
	g := b.reads.get(atWrite, r.Table.Storage)
	seen, had := g.selected[selectedKey(&r.Spec, w)]
	b.mu.Unlock()
	if had || g.whole == nil {
		return seen, nil
	}
	since, old := g.whole.since, coordinator.ReadRequest{Level: consistency.Quorum, Table: r.Table, Spec: r.Spec}
	old.Snapshot, old.Spec.Slices, old.Spec.After = &coordinator.SnapshotRead{Snapshot: &since.Snapshot}, union(w), nil
	page, err := b.validator.fetchWhole(ctx, old)
	if err != nil {
		return seen, err
	}
	then, _ := since.View.Catalog.TableByStorage(r.Table.Storage)
	seen.unknown = then.NextColumn
	seen.columns, err = b.validator.columnsOf(r.Table, page, w)
	return seen, err
}

// checkSelected fails if the client has seen other values than a page has in some columns.
func (b *Buffer) checkSelected(ctx context.Context, r *coordinator.ReadRequest, page []byte, columns []row.ColumnID) error {
	var now []columnDigests
	rows := rowsOf(&r.Spec, nil)
	for i, w := range rows {
		seen, err := b.seen(ctx, r, w)
		if err == nil && seen.columns != nil && now == nil {
			now, err = b.validator.columnsOfEach(r.Table, page, rows)
		}
		if err != nil {
			return err
		}
		differs := func(c row.ColumnID) bool { return c < seen.unknown && now[i][c] != seen.columns[c] }
		if seen.columns != nil && (now[i][row.Marker] != seen.columns[row.Marker] || slices.ContainsFunc(columns, differs)) {
			return b.lostUpdate(r.Table)
		}
	}
	return nil
}

func (b *Buffer) lostUpdate(t *schema.Table) error {
	scope := ""
	if database := b.Schema.catalog().DatabaseOf(t.Keyspace); database != "" {
		scope = "ALTER DATABASE " + schema.QuoteSQL(database) + " "
	}
	advised := *exec.WireError(conflict("a row of table %s that was read has changed", t.FullName()))
	advised.Message += ". To let the last write win, as PostgreSQL does: " + scope + "SET " + settings.AllowLostUpdates + " = on"
	return &advised
}
