package index

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// expiryMargin is how long a value has to be expired for its row to need no entry, in seconds. Other clocks may be
// behind.
const expiryMargin = 3600

// entryScanRows are in one page of an EntryScan.
var entryScanRows = sizes.Vary("index.entryScanRows", 512, 3)

// EntryScan is the work on a global index that no statement asks for. Each call of one of its methods takes one
// page, and may be repeated after an error. A scan serves one of them. Package node/maintenance/transactional decides when they
// are safe, and on which node they run.
type EntryScan struct {
	// Done says that the last page was taken.
	Done bool
	// After is where the next page begins; nil: at the start of the range.
	After *row.Position

	r         indexRead
	span      vnodes.Range
	nominated []entry // that ScanSuspects has left
}

// Undecided reports whether Sweep has kept an entry that a later sweep may remove without any write in between: the
// entry is too new, its row expires, or a replica is down.
func (s *EntryScan) Undecided() bool { return s.r.undecided.Load() }

// ScanEntries begins a scan of a token range: of the table for Build and Check, and of the entries for the others.
func (c *Coordinator) ScanEntries(t *schema.Table, x *schema.Index, span vnodes.Range) *EntryScan {
	return &EntryScan{r: indexRead{c: c, table: t, index: x, entries: x.EntriesTable(t)}, span: span}
}

// page prepares the reads of one page.
func (s *EntryScan) page(ctx context.Context, margin int64) storeapi.ReadSpec {
	s.r.ctx, s.r.now = ctx, s.r.c.Clock.Seconds()-margin
	return storeapi.ReadSpec{Range: s.span, After: s.After, RowLimit: entryScanRows}
}

func (s *EntryScan) advance(stop *row.Position) { s.After, s.Done = stop, stop == nil }

// required returns the entries that the rows of one page require, and where the page stopped.
func (r *indexRead) required(level consistency.Level, spec storeapi.ReadSpec) (list []entry, stop *row.Position, err error) {
	page, err := r.read(r.table, level, spec)
	if err != nil {
		return nil, nil, err
	}
	var reader row.PageReader
	for reader.Reset(page); ; {
		switch event, err := reader.Next(); {
		case err != nil || event == row.PageEnd:
			return list, reader.Stop(), err
		case event == row.PageRow:
			if key := r.index.EntryKeyOf(r.table, reader.Key, reader.Clustering, reader.Row, r.now); key != nil {
				list = append(list, entry{key: key, row: row.Position{Token: reader.Token, Key: reader.Key, Clustering: reader.Clustering}})
				if reader.Row.HasExpiry() {
					r.undecided.Store(true)
				}
			}
		}
	}
}

// isRequired reports whether an entry's row has its value.
func (r *indexRead) isRequired(level consistency.Level, e *entry) (bool, error) {
	list, _, err := r.required(level, specOfRows([]row.Position{e.row}))
	return len(list) > 0 && bytes.Equal(list[0].key, e.key), err
}

// mayBeRequired is isRequired, and true if a replica of the row is down. A later sweep decides then.
func (r *indexRead) mayBeRequired(level consistency.Level, e *entry) (bool, error) {
	required, err := r.isRequired(level, e)
	if errors.As(err, new(*coordinator.Unavailable)) {
		r.undecided.Store(true)
		return true, nil
	}
	return required, err
}

// isStored reports whether an entry exists.
func (r *indexRead) isStored(level consistency.Level, e *entry) (bool, error) {
	list, _, err := r.readEntries(level, storeapi.ReadSpec{Token: vnodes.PartitionToken(e.key), Key: e.key,
		Slices: coordinator.RowSlices([][]byte{appendEntry(nil, &e.row)})})
	return len(list) > 0, err
}

// entriesWhere returns the entries of which a test gives a result at a level.
func entriesWhere(list []entry, level consistency.Level, test func(consistency.Level, *entry) (bool, error), want bool) ([]entry, error) {
	results := make([]bool, len(list))
	err := inParallel(len(list), func(i int) (err error) {
		results[i], err = test(level, &list[i])
		return err
	})
	var left []entry
	for i := 0; i < len(list) && err == nil; i++ {
		if results[i] == want {
			left = append(left, list[i])
		}
	}
	return left, err
}

// allCounted returns the level that requires all replicas, but for those on standby.
func (r *indexRead) allCounted() consistency.Level {
	if r.c.Cluster.View().Ring.RequireAwaited(vnodes.Replication{}) != nil {
		return consistency.All
	}
	return consistency.AllExisting
}

// writeToAll writes entries, or their deletions.
func (r *indexRead) writeToAll(b *entryBatch, list []entry) error {
	if err := r.c.Clock.Trusted(); err != nil {
		return &coordinator.ClockSkew{Why: err}
	}
	for i := range list {
		if err := b.add(r.entries, list[i].key, &list[i].row); err != nil {
			return err
		}
	}
	return r.c.awaitEntries(r.ctx, coordinator.WriteRequest{Level: r.allCounted(), Kind: coordinator.WriteUnloggedBatch}, b)
}

// Build writes the entries of one page of rows. It reads all replicas, because a write at ONE may be on one of them.
// It goes on without a datacenter on standby, and without the replicas that ctx excludes. The build has to be repeated
// when those return.
// REQUIRES: the writes that began before the index existed have reached a replica, or never will.
func (s *EntryScan) Build(ctx context.Context) error {
	list, stop, err := s.r.required(s.r.allCounted(), s.page(ctx, expiryMargin))
	if err == nil {
		err = s.r.writeToAll(liveEntries(s.r.c.Clock.Now()), list)
	}
	if err == nil {
		s.r.c.stats.Written.Add(int64(len(list)))
		s.advance(stop)
	}
	return err
}

// Check looks for the entries of one page of rows, and returns the rows whose entry no replica has. With repair, it
// writes these entries.
func (s *EntryScan) Check(ctx context.Context, repair bool) (checked int, missing []row.Position, err error) {
	r := &s.r
	list, stop, err := r.required(consistency.One, s.page(ctx, 0))
	checked = len(list)
	for _, level := range []consistency.Level{consistency.One, consistency.AllExisting} {
		if err == nil {
			list, err = entriesWhere(list, level, r.isStored, false)
		}
	}
	if err == nil { // the row may have changed meanwhile, and its entry been swept
		list, err = entriesWhere(list, consistency.AllExisting, r.isRequired, true)
	}
	if err == nil && repair {
		err = r.writeToAll(liveEntries(r.c.Clock.Now()), list)
	}
	if err != nil {
		return 0, nil, err
	}
	for i := range list {
		missing = append(missing, list[i].row)
	}
	s.advance(stop)
	return checked, missing, nil
}

// CountStale counts the entries of one page whose rows don't have their values, as one replica sees them.
func (s *EntryScan) CountStale(ctx context.Context) (int, error) {
	list, stop, err := s.suspects(ctx, 0, row.Never)
	if err == nil {
		s.advance(stop)
	}
	return len(list), err
}

// suspects returns the entries of one page, up to a timestamp, that one replica of their rows doesn't require.
func (s *EntryScan) suspects(ctx context.Context, margin, floor int64) ([]entry, *row.Position, error) {
	list, stop, err := s.r.readEntries(consistency.One, s.page(ctx, margin))
	if err != nil {
		return nil, nil, err
	}
	all := len(list)
	if list = slices.DeleteFunc(list, func(e entry) bool { return e.stamp > floor }); len(list) < all {
		s.r.undecided.Store(true)
	}
	list, err = entriesWhere(list, consistency.One, s.r.isRequired, false)
	return list, stop, err
}

// Sweep removes the entries of one page that are stale, and not newer than floor. It returns their number.
//
// settle is called before anything is removed. It returns nil once all writes whose entries have a timestamp up to
// floor have reached a replica, or never will. A row that then lacks the value, merged from all replicas, gets it only
// by a write whose entry is above the deletion.
func (s *EntryScan) Sweep(ctx context.Context, floor int64, settle func() error) (removed int, err error) {
	list, stop, err := s.suspects(ctx, expiryMargin, floor)
	if err == nil {
		removed, err = s.removeStale(ctx, list, floor, settle)
	}
	if err == nil {
		s.advance(stop)
	}
	return removed, err
}

// removeStale deletes, up to floor, those of some entries whose rows lack their values.
func (s *EntryScan) removeStale(ctx context.Context, list []entry, floor int64, settle func() error) (_ int, err error) {
	if len(list) > 0 {
		err = settle()
	}
	if err == nil {
		list, err = entriesWhere(list, consistency.AllExisting, s.r.mayBeRequired, false)
	}
	if err != nil {
		return 0, err
	}
	var deletion row.Builder
	deletion.Delete(floor)
	// A replica that misses a deletion only keeps a stale entry.
	writer := indexRead{c: s.r.c, ctx: s.r.c.WithoutDown(ctx), entries: s.r.entries}
	if err := writer.writeToAll(&entryBatch{fragment: deletion.Append(nil)}, list); err != nil {
		return 0, err
	}
	s.r.c.stats.Swept.Add(int64(len(list)))
	return len(list), nil
}
