package core

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The term of an index with ReadsRows depends on cells that a write may not have. So the write reads its rows, and adds
// the entries of what it makes of them. It holds the turns of its partitions from that read until it is visible.

// errIndexedMeanwhile says that a write has to read its rows after all.
var errIndexedMeanwhile = errors.New("storage: a table has got an index since the write read its rows")

// rowTurns orders the writes of each partition. A write queues for all its partitions at once, so it waits only for
// earlier writes. It does so before it takes any lock.
type rowTurns struct {
	mu   sync.Mutex
	last map[uint64]chan struct{} // by the partition's hash: rowTurn.ended of the last write in its queue
}

// rowTurn is a write's place in the queues of its partitions.
type rowTurn struct {
	partitions []uint64
	ended      chan struct{}
}

func (t *rowTurns) await(turn *rowTurn) {
	turn.ended = make(chan struct{})
	var earlier []chan struct{}
	t.mu.Lock()
	if t.last == nil {
		t.last = map[uint64]chan struct{}{}
	}
	for _, p := range turn.partitions {
		if last := t.last[p]; last != nil && last != turn.ended {
			earlier = append(earlier, last)
		}
		t.last[p] = turn.ended
	}
	t.mu.Unlock()
	for _, ended := range earlier {
		<-ended
	}
}

func (t *rowTurns) end(turn *rowTurn) {
	if turn.ended == nil {
		return
	}
	t.mu.Lock()
	for _, p := range turn.partitions {
		if t.last[p] == turn.ended {
			delete(t.last, p)
		}
	}
	t.mu.Unlock()
	close(turn.ended)
	*turn = rowTurn{}
}

// ReadingRows returns a table's indexes with ReadsRows.
func (s *TableSet) ReadingRows(id row.StorageID) (list []*Index) {
	if indexes := s.Get(id).Indexes.Load(); indexes != nil {
		for _, x := range *indexes {
			if x.ReadsRows {
				list = append(list, x)
			}
		}
	}
	return list
}

// readRows adds the entries of indexes with ReadsRows to a write. The caller calls endReads, also after an error.
func (e *Store) readRows(w *write, ms []row.Mutation) (err error) {
	if !w.indexed {
		return nil
	}
	defer budget.Recover(&err, "indexing a write")
	var list []*row.Mutation
	for i := range ms {
		m := &ms[i]
		if known := list != nil && list[len(list)-1].Storage == m.Storage; known || w.tables.ReadingRows(m.Storage) != nil {
			list = append(list, m)
			w.turn.partitions = append(w.turn.partitions, rowHash(doubt.PartitionHash(m.Storage, m.Token), m.Key, nil))
		}
	}
	if list == nil {
		return nil
	}
	e.turns.await(&w.turn)
	compare := func(a, b *row.Mutation) int {
		return cmp.Or(cmp.Compare(a.Storage, b.Storage), cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key))
	}
	slices.SortFunc(list, compare)
	r := rowIndexer{owner: e, w: w, shared: e.OpenAscending(e.DB, w.tables.Get(list[0].Storage), len(list))}
	defer r.shared.Close()
	for same := 0; len(list) > 0 && err == nil; list = list[same:] {
		for same = 1; same < len(list) && compare(list[0], list[same]) == 0; {
			same++
		}
		if r.m = list[0]; same > 1 {
			r.m, err = row.MergeMutations(list[:same])
		}
		if err == nil {
			err = r.addPartition()
		}
	}
	return err
}

// rowIndexer adds the entries of one partition after the other.
type rowIndexer struct {
	owner   *Store
	w       *write
	shared  *ascending // may be nil
	m       *row.Mutation
	indexes []*Index
	header  row.Header // of m

	page, key, merged, shadowed []byte // scratch
}

func (r *rowIndexer) addPartition() (err error) {
	m := r.m
	if r.header, err = row.DecodeHeader(m.Header); err != nil {
		return err
	}
	if r.indexes == nil || r.indexes[0].Table != m.Storage {
		r.indexes = r.w.tables.ReadingRows(m.Storage)
	}
	r.w.prefix = keys.AppendPrefix(r.w.prefix[:0], m.Storage, m.Token, m.Key)
	for _, written := range m.Rows {
		needsRow := func(x *Index) bool { return x.Decides == nil || !x.Decides(written.Fragment) }
		if !slices.ContainsFunc(r.indexes, needsRow) && fault.WholeTerms.Take() {
			r.add(written.Clustering, nil, written.Fragment, row.NoDeletion)
			continue
		}
		var before row.View
		only := storeapi.Slice{Start: written.Clustering, End: append(slices.Clip(written.Clustering), 0)}
		stored, err := r.each(only, func(_ []byte, v row.View) { before = v })
		if err == nil {
			r.merged, err = row.Merge(r.merged[:0], before, written.Fragment)
		}
		if err != nil {
			return err
		}
		r.add(written.Clustering, before, r.merged, stored.Covering(written.Clustering))
	}
	// A deletion that comes late leaves the newer cells of a row.
	deleted := r.header.Ranges
	if r.header.Deletion != row.NoDeletion {
		deleted = []row.RangeDeletion{{}}
	}
	for i := 0; i < len(deleted) && err == nil; i++ {
		_, err = r.each(storeapi.Slice{Start: deleted[i].Start, End: deleted[i].End}, func(clustering []byte, v row.View) {
			r.add(clustering, v, v, row.NoDeletion)
		})
	}
	return err
}

// each reads the stored rows of a slice, and returns the header of their partition. Both are valid until the next call.
func (r *rowIndexer) each(rows storeapi.Slice, take func(clustering []byte, v row.View)) (header row.Header, err error) {
	spec := storeapi.ReadSpec{Storage: r.m.Storage, Token: r.m.Token, Key: r.m.Key, Slices: []storeapi.Slice{rows}, Clip: true}
	t := r.w.tables.Get(spec.Storage)
	for header = row.EmptyHeader; ; {
		r.page, _, err = r.owner.ReadWhole(context.Background(), r.shared.Or(r.owner.DB, t, rows), t, &spec, r.page)
		if err != nil {
			return header, err
		}
		var page row.PageReader
		page.Reset(r.page)
		for event := row.PagePartition; event != row.PageEnd; {
			if event, err = page.Next(); err != nil {
				return header, err
			} else if event == row.PagePartition {
				header = page.Header
			} else if event == row.PageRow {
				take(page.Clustering, page.Row)
			}
		}
		if spec.After = page.Stop().Clone(); spec.After == nil || rows.IsPoint() {
			return header, nil
		}
	}
}

// add adds the entries that a row has after the write, and did not have before.
func (r *rowIndexer) add(clustering []byte, before, merged row.View, storedDeletion int64) {
	r.shadowed = row.Shadow(r.shadowed[:0], merged, max(storedDeletion, r.header.Covering(clustering)))
	if before.HasExpiry() {
		before = nil // its expired values may be freed, and their entries removed, before this write is visible
	}
	for _, x := range r.indexes {
		had := x.Values(r.m.Key, clustering, before, ever)
		for _, term := range x.Values(r.m.Key, clustering, r.shadowed, ever) {
			if !slices.ContainsFunc(had, func(old []byte) bool { return bytes.Equal(old, term) }) {
				r.key = x.appendEntry(r.key[:0], term, r.w.prefix, clustering)
				_ = r.w.batch.Set(r.key, nil, nil) // fails only for indexed batches
			}
		}
	}
}

// EntriesOf visits the entries that a write of some mutations would have. Key and value are valid during the call.
func (e *Store) EntriesOf(tables *TableSet, ms []row.Mutation, visit func(key, value []byte) error) error {
	w := &write{batch: e.DB.NewBatch(keepBatchBuffer), tables: tables}
	defer w.drop()
	w.addEntries(tables, ms)
	err := e.readRows(w, ms)
	w.endReads(&e.turns)
	for r := w.batch.Reader(); len(r) > 0 && err == nil; {
		_, key, value, _, _ := r.Next() // This process has encoded the batch.
		err = visit(key, value)
	}
	return err
}
