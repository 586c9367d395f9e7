package core

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// HideExpired makes reads of a table return the cells that have expired at ReadSpec.Now as freed cells (row.Free). So
// replicas return the same pages, however much their sweeps have freed. clock returns the node's time in unix seconds,
// and must not block. A nil clock makes reads return cells as they are stored.
func (e *Store) HideExpired(id row.StorageID, clock func() int64) {
	switch t := e.Table(id); {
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

func samePurge(a, b *row.Purge) bool {
	return a.Horizon == b.Horizon && slices.Equal(a.Split, b.Split) &&
		slices.Equal(a.Dropped, b.Dropped) && len(a.Loose) == len(b.Loose) && slices.Equal(a.KeepsNulls, b.KeepsNulls)
}

// Hide has reads of a table leave out what is purged, whether a sweep has passed or not: replicas answer alike.
func (e *Store) Hide(id row.StorageID, p row.Purge) {
	t := e.Table(id)
	if t == nil {
		return
	}
	defer e.Dead.BeginHiding(id, t.Purge.Load(), &p)()
	if was := t.Purge.Swap(&p); was == nil || !samePurge(was, &p) {
		t.Version.RaiseAll()
	}
}
