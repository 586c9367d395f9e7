package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Pin is a Snapshot for queries. It also remembers what reads depend on beside the rows: which indexes were complete, and
// which tombstones were purged.
type Pin struct {
	*Snapshot
	tables map[row.StorageID]pinnedTable
	dead   map[row.StorageID]deadMoment

	headerClock uint64 // of the header cache
}

type pinnedTable struct {
	purge   *row.Purge
	ready   []row.StorageID // indexes
	version uint64          // of the changed rows; 0: the table had none
}

// pinSource is what a Pin reads a table from.
type pinSource struct {
	source
	pinnedTable
	dead        map[row.StorageID]deadMoment
	headerClock uint64
}

// ErrPinLost says that a Pin doesn't have the rows of a table.
var ErrPinLost = errors.New("the snapshot does not have the table's rows")

// NewPin pins some tables on disk, or all for nil. The caller must close it.
func (e *Engine) NewPin(ids []row.StorageID) *Pin {
	p, loss := &Pin{tables: map[row.StorageID]pinnedTable{}, dead: e.dead.moments()}, e.Integrity.Loss()
	set := e.tables.Load()
	note := func(id row.StorageID, t *table) bool {
		if t == nil || t.memory != nil || t.series != nil {
			return true
		}
		pinned := pinnedTable{purge: t.purge.Load()}
		if indexes := t.indexes.Load(); indexes != nil {
			for _, x := range *indexes {
				if x.ready.Load() {
					pinned.ready = append(pinned.ready, x.ID)
				}
			}
		}
		if ids != nil { // a scan follows, which may use the columnar cache
			e.seals.noteWrites(t)
		}
		if c := t.changed.Load(); c != nil {
			pinned.version = c.snapshot().version()
		}
		p.tables[id] = pinned
		return true
	}
	for _, id := range ids {
		note(id, set.kinds.get(id))
	}
	if ids == nil {
		set.kinds.all(note)
	}
	p.headerClock = e.headers.clock.Load()
	p.Snapshot = &Snapshot{e: e, loss: loss}
	// This comes last, so that all that was noted is older. A pin has no series tables, and needs none of their heads.
	p.take(func() *pinned { return &pinned{Snapshot: e.db.NewSnapshot()} })
	return p
}

// Read is Engine.Read at the pin, without materialized views and vector searches. Once it has returned, Engine.Changed
// reports the writes that it saw. With ReadSpec.Unsynced, that holds only after Await.
func (p *Pin) Read(ctx context.Context, spec *ReadSpec, buf []byte) ([]byte, error) {
	t, ok := p.tables[spec.Storage]
	if !ok || p.snap == nil {
		return nil, ErrPinLost
	}
	page, err := p.e.read(ctx, &pinSource{p.snap, t, p.dead, p.headerClock}, spec, buf)
	return p.e.ifWhole(p.loss, spec, page, err)
}

// Version returns a version for Engine.Changed, which then reports at least what has changed since the pin.
func (p *Pin) Version(id row.StorageID) uint64 { return p.tables[id].version }

// Meets returns the part of a mutation that a read has yet to reach, with its rows in ascending order.
func (s *ReadSpec) Meets(m *row.Mutation) (part row.Mutation, some bool) {
	if m.Storage != s.Storage || !s.Reaches(m.Token, m.Key) {
		return part, false
	}
	part = row.Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key, Header: m.Header}
	for _, e := range m.Rows {
		if s.selects(m.Key, e.Clustering) {
			part.Rows = append(part.Rows, e)
		}
	}
	slices.SortFunc(part.Rows, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
	return part, part.Header != nil || part.Rows != nil
}

func (s *ReadSpec) selects(key, clustering []byte) bool {
	if at := s.After; at != nil && at.Clustering != nil && bytes.Equal(at.Key, key) {
		order := bytes.Compare(clustering, at.Clustering)
		if s.Reverse {
			order = -order
		}
		if order < 0 || order == 0 && !at.Inclusive {
			return false
		}
	}
	return len(s.Slices) == 0 || slices.ContainsFunc(s.Slices, func(in Slice) bool {
		return bytes.Compare(clustering, in.Start) >= 0 && (in.End == nil || bytes.Compare(clustering, in.End) < 0)
	})
}

// Reaches reports whether a read has yet to reach a partition, or a part of it.
func (s *ReadSpec) Reaches(token vnodes.Token, key []byte) bool {
	if s.Key != nil && !bytes.Equal(s.Key, key) ||
		s.Key == nil && (token <= s.Range.Start || token > s.Range.End || !s.Within.Contains(token, key)) {
		return false
	}
	at := s.After
	switch {
	case at == nil:
		return true
	case at.Done && len(at.Key) == 0:
		return s.direction()*cmp.Compare(token, at.Token) > 0
	}
	order := s.direction() * cmp.Or(cmp.Compare(token, at.Token), bytes.Compare(key, at.Key))
	return order > 0 || order == 0 && !at.Done
}

// direction is -1 if a read takes its partitions in descending order, and otherwise 1.
func (s *ReadSpec) direction() int {
	if s.Descending() {
		return -1
	}
	return 1
}

// PageOf returns the page of a read that finds some mutations, one for each partition, whose rows ascend. It sorts the
// list. stop may be nil.
func (s *ReadSpec) PageOf(list []row.Mutation, stop *row.Position) []byte {
	slices.SortFunc(list, func(a, b row.Mutation) int {
		return s.direction() * cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key))
	})
	var w row.PageWriter
	w.Reset(nil)
	for i := range list {
		m := &list[i]
		w.Partition(m.Token, m.Key, m.Header)
		for j, e := range m.Rows {
			if s.Reverse {
				e = m.Rows[len(m.Rows)-1-j]
			}
			w.Row(e.Clustering, e.Fragment)
		}
	}
	return w.Finish(stop)
}
