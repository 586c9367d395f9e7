package storage

import "github.com/nodedb/nodedb/vnodes/row"

// HideExpired makes reads of a table return the cells that have expired at ReadSpec.Now as freed cells (row.Free). So
// replicas return the same pages, however much their sweeps have freed. clock returns the node's time in unix seconds,
// and must not block. A nil clock makes reads return cells as they are stored.
func (e *Engine) HideExpired(id row.StorageID, clock func() int64) {
	switch t := e.tables.Load().kinds.get(id); {
	case t == nil:
	case clock == nil:
		t.expiryClock.Store(nil)
	default:
		t.expiryClock.Store(&clock)
	}
}

// expiryFilter is the part of a reader that hides expired values.
type expiryFilter struct {
	clock *func() int64 // nil: nothing is hidden
	row   []byte        // scratch
}

// apply returns a row as a read at now shows it. The result is valid until the next call.
func (f *expiryFilter) apply(v row.View, now int64) row.View {
	if f.clock == nil || !v.HasExpiry() || v.ExpiredAt(now).Cells == 0 {
		return v
	}
	// A client may read at a time in the future, and read repair stores what the read returns.
	now = min(now, (*f.clock)())
	f.row = row.Free(f.row[:0], v, now)
	return f.row
}

// freeExpired returns a row without the expired values that the sweep may free. It frees small ones too: repair stores
// freed cells, and reads without a time would otherwise see replicas differ until the purge.
func (s *sweep) freeExpired(v row.View) row.View {
	expired := v.ExpiredAt(s.purge.FreeUpTo)
	s.census.NextExpiry = min(s.census.NextExpiry, expired.Next)
	if s.purge.FreeUpTo == 0 || expired.Cells == 0 {
		return v
	}
	s.noteExpired(v)
	return row.Free(nil, v, s.purge.FreeUpTo)
}

// noteExpired precedes the rewrite of a row. The index entries of its expired values become stale without a write.
func (s *sweep) noteExpired(v row.View) {
	if v.HasExpiry() {
		s.e.Indexes.noteMissed(s.t, 1)
	}
}

// showsExpired reports whether a page of one row has an expired cell. Such a page depends on the time of its read, so
// the row cache neither keeps nor returns it.
func showsExpired(page []byte, now int64) bool {
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil, event == row.PageEnd:
			return false
		case event == row.PagePartition && r.Header.Static.HasExpired(now):
			return true
		case event == row.PageRow:
			return r.Row.HasExpired(now)
		}
	}
}
