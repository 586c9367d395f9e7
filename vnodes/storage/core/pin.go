package core

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// pin is a Snapshot for queries. It also remembers what reads depend on beside the rows: which indexes were complete, and
// which tombstones were purged.
type pin struct {
	*Snapshot
	tables map[row.StorageID]pinnedTable
	dead   map[row.StorageID]deadrun.Moment

	headerClock uint64 // of the header cache
}

type pinnedTable struct {
	purge   *row.Purge
	ready   []row.StorageID // indexes
	version uint64          // of the changed rows; 0: the table had none
}

// pinSource is what a pin reads a table from.
type pinSource struct {
	Source
	pinnedTable
	dead        map[row.StorageID]deadrun.Moment
	headerClock uint64
}

// ErrPinLost says that a pin doesn't have the rows of a table.
var ErrPinLost = errors.New("the snapshot does not have the table's rows")

// NewPin pins some tables on disk, or all for nil. The caller must close it.
func (e *Store) NewPin(ids []row.StorageID) storeapi.Pin {
	p, loss := &pin{tables: map[row.StorageID]pinnedTable{}, dead: e.Dead.Moments()}, e.Loss()
	set := e.Tables.Load()
	note := func(id row.StorageID, t *Table) bool {
		if t == nil || t.Memory != nil || t.Series != nil {
			return true
		}
		pinned := pinnedTable{purge: t.Purge.Load()}
		if indexes := t.Indexes.Load(); indexes != nil {
			for _, x := range *indexes {
				if x.Ready.Load() {
					pinned.ready = append(pinned.ready, x.ID)
				}
			}
		}
		if ids != nil { // a scan follows, which may use the columnar cache
			e.Seals.noteWrites(t)
		}
		if c := t.changed.Load(); c != nil {
			pinned.version = c.Snapshot().Version()
		}
		p.tables[id] = pinned
		return true
	}
	for _, id := range ids {
		note(id, set.Get(id))
	}
	if ids == nil {
		set.All(note)
	}
	p.headerClock = e.HeaderCache.clock.Load()
	p.Snapshot = &Snapshot{e: e, loss: loss}
	// This comes last, so that all that was noted is older. A pin has no series tables, and needs none of their heads.
	p.take(func() *seriesstore.Snapshot { return &seriesstore.Snapshot{Snapshot: e.DB.NewSnapshot()} })
	return p
}

// Read is Store.Read at the pin, without materialized views and vector searches. Once it has returned, Store.Changed
// reports the writes that it saw. With LocalOptions.Unsynced, that holds only after Await.
func (p *pin) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	t, ok := p.tables[spec.Storage]
	if !ok || p.snap == nil {
		return nil, ErrPinLost
	}
	page, err := p.e.ReadSource(ctx, &pinSource{p.snap, t, p.dead, p.headerClock}, spec, buf)
	return p.e.ifWhole(p.loss, spec, page, err)
}

// Version returns a version for Store.Changed, which then reports at least what has changed since the pin.
func (p *pin) Version(id row.StorageID) uint64 { return p.tables[id].version }

// Freeze returns the present state, which the caller must close.
func (e *storeState) Freeze() (Source, io.Closer) {
	glance := e.Doubt.GlanceAll()
	now := &pinSource{dead: e.Dead.Moments(), headerClock: e.HeaderCache.clock.Load()}
	it, _ := e.DB.NewIter(nil) // it fails only for invalid options
	if now.Source = (frozenState{it}); !glance.SawAll() {
		now.dead = nil // a flush may hide rows from this state, so no dead run may be learnt from it
	}
	return now, it
}

// frozenState is a source that shows what an unused iterator does. Unlike a snapshot, it doesn't keep compactions from
// dropping deleted data: it only delays the removal of their input files.
type frozenState struct{ *pebble.Iterator }

func (s frozenState) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) {
	return s.Clone(pebble.CloneOptions{IterOptions: o})
}

func (s frozenState) Get(key []byte) (value []byte, _ io.Closer, err error) {
	it, err := lend.Iter(s.NewIter(&pebble.IterOptions{UpperBound: append(slices.Clip(key), 0), UseL6Filters: true}))
	if err != nil {
		return nil, nil, err
	}
	if err = pebble.ErrNotFound; it.SeekPrefixGE(key) {
		value, err = it.ValueAndErr()
	}
	if err != nil {
		return nil, nil, cmp.Or(it.Close(), err)
	}
	return value, it, nil
}
