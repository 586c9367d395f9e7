package transaction

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"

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

// This file prevents lost updates at READ COMMITTED. It remembers the rows that queries have read by key, and fails a
// write that would overwrite a value which has changed since. These reads are apart from those that COMMIT validates, so
// no savepoint, flush or table lock ends them.

// MaxShownBytes bounds the memory of those reads. Beyond it the transaction takes a snapshot, and compares the rows that
// it overwrites with that. Only tests change it.
var MaxShownBytes = 16 << 20

// shownRow is what the client has seen of a row.
type shownRow struct {
	columns columnDigests
	unknown row.ColumnID // see hasher.unknown
}

// shownTable has the rows of one table, by shownKey.
type shownTable struct {
	rows    map[string]shownRow
	since   *txn.Snapshot // from before all reads that are not in rows; nil: there are none
	sinceAt int64         // a timestamp from after it was taken
}

// shownReads is safe for concurrent use. Its mutex may be held while a snapshot is taken.
type shownReads struct {
	b *Buffer

	mu     sync.Mutex
	tables map[row.StorageID]*shownTable
	bytes  int
	limit  int // the bytes at which a table takes its snapshot; 0: MaxShownBytes
	ended  bool
}

func shownKey(spec *storeapi.ReadSpec, w window) string {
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

// table REQUIRES: mu is held.
func (s *shownReads) table(id row.StorageID) *shownTable {
	if s.tables == nil {
		s.tables = map[row.StorageID]*shownTable{}
	}
	if s.tables[id] == nil {
		s.tables[id] = &shownTable{rows: map[string]shownRow{}}
	}
	return s.tables[id]
}

// end forgets all reads. After a final end, it remembers no more.
func (s *shownReads) end(final bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tables {
		if t.since != nil {
			t.since.Release()
		}
	}
	s.tables, s.bytes, s.ended = nil, 0, s.ended || final
}

// prepareShown comes before a query's read by key. It reports whether the table's snapshot stands for that read, which
// then need not be remembered.
func (v *Overlay) prepareShown(ctx context.Context, r *coordinator.ReadRequest) (covered bool, err error) {
	s := &v.b.shown
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.table(r.Table.Storage)
	if s.bytes < max(s.limit, MaxShownBytes) {
		return false, nil
	}
	if known.since == nil && !s.ended {
		if err = v.keepSnapshot(ctx, known, r.Table, nil); known.since == nil {
			s.limit = s.bytes + s.bytes/8
		}
	}
	if known.since == nil {
		return false, err
	}
	replaces := slices.ContainsFunc(rowsOf(&r.Spec, nil), func(w window) bool {
		_, had := known.rows[shownKey(&r.Spec, w)]
		return had
	})
	later := r.Snapshot == nil || v.begun > known.sinceAt
	return later && !replaces, nil
}

// GuardsLoads implements exec.Buffered.
func (v *Overlay) GuardsLoads(t *schema.Table) bool {
	s := &v.s
	return s.Writes == nil && !s.Repeatable && !s.LosesUpdates && !v.strict() && t.Transactional()
}

// GuardRows implements exec.Buffered.
func (v *Overlay) GuardRows(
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
			if covered, err := v.prepareShown(ctx, &r); err != nil {
				return err
			} else if !covered {
				reads = append(reads, r)
			}
		}
		if err := v.b.shown.readAndNote(ctx, reads); err != nil {
			return err
		}
	}
	return nil
}

func (s *shownReads) readAndNote(ctx context.Context, reads []coordinator.ReadRequest) error {
	var unread []*coordinator.ReadRequest
	for i, page := range s.b.validator.fetchMany(ctx, reads) {
		if page == nil {
			unread = append(unread, &reads[i])
		} else if err := s.note(&reads[i], page); err != nil {
			return err
		}
	}
	return inParallel(unread, func(r **coordinator.ReadRequest) error {
		page, err := s.b.validator.fetch(ctx, *r)
		if err != nil {
			return err
		}
		return s.note(*r, page)
	})
}

// GuardTable implements exec.Buffered.
func (v *Overlay) GuardTable(ctx context.Context, t *schema.Table, at *txn.Snapshot) error {
	s := &v.b.shown
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended || v.s.Alone || s.table(t.Storage).since != nil {
		return nil
	}
	return v.keepSnapshot(ctx, s.table(t.Storage), t, at)
}

// keepSnapshot gives a table a statement's snapshot, or for nil a new one. REQUIRES: shown.mu is held.
func (v *Overlay) keepSnapshot(ctx context.Context, known *shownTable, t *schema.Table, taken *txn.Snapshot) (err error) {
	if taken == nil || !taken.Retain() {
		taken, err = v.TakeSnapshot(ctx, txn.SnapshotRequest{Tables: []*schema.Table{t}})
	}
	if taken != nil && !taken.Covers(t) {
		taken.Release()
		return nil
	}
	known.since, known.sinceAt = taken, v.Timestamp()
	return err
}

// note remembers a page that a query has read.
func (s *shownReads) note(r *coordinator.ReadRequest, page []byte) error {
	stop, err := stopOf(page)
	if err != nil {
		return err
	}
	rows := rowsOf(&r.Spec, stop)
	columns, err := s.b.validator.columnsOfEach(r.Table, page, rows)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < len(rows) && err == nil; i++ {
		err = s.put(r.Table.Storage, shownKey(&r.Spec, rows[i]), shownRow{columns[i], r.Table.NextColumn})
	}
	return err
}

// put REQUIRES: mu is held.
func (s *shownReads) put(id row.StorageID, key string, now shownRow) error {
	if s.ended {
		return nil
	}
	rows, more := s.table(id).rows, entryBytes+len(key)+columnBytes*len(now.columns)
	if old, had := rows[key]; had {
		more = columnBytes * (len(now.columns) - len(old.columns))
	}
	if rows[key], s.bytes = now, s.bytes+more; more < 0 {
		s.b.memory.Release(int64(-more))
		return nil
	}
	return s.b.Charge(more)
}

// noteNewest records that the transaction has read some rows under their locks. Older reads of them no longer count for
// some columns, or with nil for any.
func (s *shownReads) noteNewest(r *coordinator.ReadRequest, page []byte, only []row.ColumnID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.tables[r.Table.Storage]
	if known == nil {
		return nil
	}
	rows := slices.DeleteFunc(rowsOf(&r.Spec, nil), func(w window) bool {
		_, had := known.rows[shownKey(&r.Spec, w)]
		return !had && known.since == nil
	})
	if len(rows) == 0 {
		return nil
	}
	newest, err := s.b.validator.columnsOfEach(r.Table, page, rows)
	for i := 0; i < len(rows) && err == nil; i++ {
		key := shownKey(&r.Spec, rows[i])
		now := shownRow{newest[i], r.Table.NextColumn}
		if old, had := known.rows[key]; had && only != nil && old.columns[row.Marker] == now.columns[row.Marker] {
			now = shownRow{maps.Clone(old.columns), old.unknown}
			for _, c := range only {
				now.columns[c] = newest[i][c]
			}
		}
		err = s.put(r.Table.Storage, key, now)
	}
	return err
}

// noteWritten comes before a write that was decided from a page of its own rows.
func (d *decision) noteWritten(r *coordinator.ReadRequest, page []byte) error {
	switch b := d.b; {
	case b.Schema.isStaged(r.Table): // nobody else has ever seen the table
		return nil
	case d.s.Overwrites == nil && d.s.Target != nil && d.s.Target.Storage == r.Table.Storage:
		return b.shown.noteNewest(r, page, d.s.Touches)
	case d.s.Overwrites == nil:
		return b.shown.noteNewest(r, page, nil)
	default:
		return b.shown.check(d.ctx, r, page, d.s.Overwrites)
	}
}

// HasShown reports whether a query of the transaction has read a table by key.
func (v *Overlay) HasShown(t *schema.Table) bool {
	s := &v.b.shown
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tables[t.Storage] != nil
}

// seen returns what the client may have seen of a read's rows. Its columns are nil if it has seen nothing.
func (s *shownReads) seen(ctx context.Context, r *coordinator.ReadRequest, w window) (seen shownRow, err error) {
	var since *txn.Snapshot
	s.mu.Lock()
	if known := s.tables[r.Table.Storage]; known != nil {
		var had bool
		if seen, had = known.rows[shownKey(&r.Spec, w)]; !had {
			since = known.since
		}
	}
	s.mu.Unlock()
	if since == nil {
		return seen, nil
	}
	old := &coordinator.ReadRequest{Level: consistency.Quorum, Table: r.Table}
	old.Snapshot = &coordinator.SnapshotRead{Snapshot: &since.Snapshot}
	only := r.Spec
	only.Slices, only.After = union(w), nil
	page, err := whole(only, func(spec storeapi.ReadSpec) ([]byte, error) {
		old.Spec = spec
		return s.b.validator.fetch(ctx, old)
	})
	if err != nil {
		return seen, err
	}
	then, _ := since.View.Catalog.TableByStorage(r.Table.Storage)
	seen.unknown = then.NextColumn
	seen.columns, err = s.b.validator.columnsOf(r.Table, page, w)
	return seen, err
}

// check fails if the client was shown other values than a page has in some columns.
func (s *shownReads) check(ctx context.Context, r *coordinator.ReadRequest, page []byte, columns []row.ColumnID) error {
	var rows []window
	var before []shownRow
	for _, w := range rowsOf(&r.Spec, nil) {
		if seen, err := s.seen(ctx, r, w); err != nil {
			return err
		} else if seen.columns != nil {
			rows, before = append(rows, w), append(before, seen)
		}
	}
	if rows == nil {
		return nil
	}
	now, err := s.b.validator.columnsOfEach(r.Table, page, rows)
	if err != nil {
		return err
	}
	for i, seen := range before {
		differs := func(c row.ColumnID) bool { return c < seen.unknown && now[i][c] != seen.columns[c] }
		if now[i][row.Marker] != seen.columns[row.Marker] || slices.ContainsFunc(columns, differs) {
			return s.lostUpdate(r.Table)
		}
	}
	return nil
}

func (s *shownReads) lostUpdate(t *schema.Table) error {
	scope := ""
	if database := s.b.Schema.catalog().DatabaseOf(t.Keyspace); database != "" {
		scope = "ALTER DATABASE " + schema.QuoteSQL(database) + " "
	}
	advised := *exec.WireError(conflict("a row of table %s that was read has changed", t.FullName()))
	advised.Message += ". To let the last write win, as PostgreSQL does: " + scope + "SET " + settings.AllowLostUpdates + " = on"
	return &advised
}
