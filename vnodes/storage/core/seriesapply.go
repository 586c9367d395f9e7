package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ErrNoTime refuses a row of a series table whose key or time is empty, or invalid. Coordinators refuse such rows first.
var ErrNoTime = errors.New("storage: a row of a series table has no key or no valid time")

// ApplySeries is Apply of sound batches of points (series.Batch.Check). The batches of a series table are stored as they
// are, with no allocation for each row. It waits while the heads are full.
func (e *Store) ApplySeries(batches []series.Batch, done func(error)) {
	var ms []row.Mutation
	var points []series.Batch
	for i := range batches {
		b := &batches[i]
		if !e.Series.Has(b.Storage) {
			ms = b.Mutations(ms)
			continue
		}
		points = append(points, *b)
		for r := b.Read(); r.Next(); {
			if r.Header != nil {
				ms = append(ms, row.Mutation{Storage: b.Storage, Token: r.Token, Key: r.Key, Header: r.Header})
			}
		}
	}
	e.apply(storeapi.Growing, ms, points, nil, done)
}

// headWrites is the rows that one write has for series tables.
type headWrites struct {
	list  []headWrite // by table, once it is sorted
	bytes int
}

// headWrite becomes one entry of a table's log.
type headWrite struct {
	t     *Table
	own   series.BatchWriter // the rows of mutations
	given series.Batch       // or else a batch of the caller's
	entry []byte
}

func (h *headWrite) batch() *series.Batch {
	if h.given.Sections != nil {
		return &h.given
	}
	return &h.own.Batch
}

// maxPooledHeadWrite bounds the bytes for one table that a write keeps for the next one.
var maxPooledHeadWrite = sizes.Vary("core.maxPooledHeadWrite", 256<<10, 64)

// emptied keeps the buffers.
func (h *headWrites) emptied() headWrites {
	if len(h.list) > 16 {
		return headWrites{}
	}
	for i := range h.list {
		one := &h.list[i]
		if one.t, one.given = nil, (series.Batch{}); cap(one.own.Sections)+cap(one.entry) > maxPooledHeadWrite {
			*one = headWrite{}
		}
	}
	return headWrites{list: h.list[:0]}
}

func (h *headWrites) add(t *Table) *headWrite {
	h.list = slices.Grow(h.list, 1)[:len(h.list)+1]
	last := &h.list[len(h.list)-1]
	last.t = t
	last.own.Reset(t.ID)
	return last
}

// addHeadRows takes the rows of a mutation of a series table.
func (w *write) addHeadRows(t *Table, m *row.Mutation) error {
	if len(m.Rows) == 0 {
		return nil
	}
	var h *headWrite
	if i := slices.IndexFunc(w.heads.list, func(h headWrite) bool { return h.t == t }); i >= 0 {
		h = &w.heads.list[i]
	} else {
		h = w.heads.add(t)
	}
	def, before := t.Series.Definition(), len(h.own.Sections)
	h.own.Section(m.Token, m.Key, nil) // its own: it is no larger than the mutation, as a section has to be
	for i := range m.Rows {
		if len(m.Key) == 0 || !def.HasTime(m.Rows[i].Clustering) {
			return ErrNoTime
		}
		h.own.Row(m.Rows[i].Clustering, m.Rows[i].Fragment)
	}
	w.heads.bytes += len(h.own.Sections) - before
	return nil
}

// addPoints takes a batch of a series table.
func (st *seriesTables) addPoints(w *write, b *series.Batch) error {
	t, err := w.tables.Find(b.Storage)
	if err != nil || len(b.Sections) == 0 {
		return err
	}
	if w.batch == nil {
		w.batch = st.DB.NewBatch()
	}
	def := t.Series.Definition()
	w.slots = append(w.slots, doubt.TableSlot(t.ID))
	for r := b.Read(); r.Next(); {
		w.slots = append(w.slots, doubt.SlotOf(t.ID, r.Token))
		for rows := r.Rows; len(rows) > 0; {
			var entry row.Entry
			if entry, rows = rows.Next(); !def.HasTime(entry.Clustering) {
				return ErrNoTime
			}
			t.rowSize.see(r.Token, len(entry.Fragment))
		}
		w.logRowSize(t, r.Token)
	}
	w.heads.add(t).given = *b
	w.heads.bytes += len(b.Sections)
	return nil
}

// prepareHeads completes the part of a write that is for series tables, and waits until the heads have room.
func (st *seriesTables) prepareHeads(w *write, points []series.Batch) error {
	for i := range points {
		if err := st.AdmitTable(points[i].Storage); err != nil {
			return err
		}
		if err := st.addPoints(w, &points[i]); err != nil {
			return err
		}
	}
	if len(w.heads.list) == 0 {
		return nil
	}
	if w.size() > maxApplyBytes {
		return fmt.Errorf("%w: batch of more than %d bytes; send smaller ones", storeapi.ErrTooLarge, maxApplyBytes)
	}
	slices.SortFunc(w.heads.list, func(a, b headWrite) int { return cmp.Compare(a.t.ID, b.t.ID) })
	w.stripes.Add(uint64(w.heads.list[0].t.ID)) // any stripe: a drop takes them all
	for i := range w.heads.list {
		h := &w.heads.list[i]
		h.entry = h.batch().AppendEntry(h.entry[:0])
	}
	return st.AwaitHeadRoom()
}

// admitHeads is admitAgain and unseal for the tables of batches, which have no mutations.
func (st *seriesTables) admitHeads(w *write) error {
	for i := range w.heads.list {
		one := [1]row.Mutation{{Storage: w.heads.list[i].t.ID}}
		if err := w.tables.admit(one[:]); err != nil {
			return err
		}
		if err := st.seals.unseal(w.tables, one[:]); err != nil {
			return err
		}
	}
	return nil
}

// applyWithHeads is applyBatch for a write with rows of series tables: they become visible with the rest of it.
func (st *seriesTables) applyWithHeads(w *write) error {
	if err := st.admitHeads(w); err != nil {
		return err
	}
	list, sequence := w.heads.list, uint64(0)
	for i := range list {
		if s := list[i].t.Series; i == 0 || list[i-1].t != list[i].t {
			s.Lock()
			defer s.Unlock()
			sequence = s.NextSequence()
		}
		w.prefix = seriesstore.AppendLogKey(w.prefix[:0], list[i].t.ID, sequence)
		_ = w.batch.Set(w.prefix, list[i].entry, nil) // fails only for indexed batches
		sequence++
	}
	if err := st.applyBatch(w); err != nil {
		return err
	}
	for i := range list {
		st.AddWrite(list[i].t.Series, list[i].batch())
	}
	return nil
}

// noteChanges is seals.noteChanges for batches.
func (h *headWrites) noteChanges(s *seals) {
	for i := range h.list {
		t, b := h.list[i].t, &h.list[i].given
		each := func(f func(vnodes.Token)) {
			for r := b.Read(); r.Next(); {
				f(r.Token)
			}
		}
		each(t.Version.raise)
		if b.Sections != nil {
			s.note(t, func(c *changed.Log) {
				each(func(token vnodes.Token) { c.AddTokens(vnodes.Range{Start: token - 1, End: token}) })
			})
		}
	}
}
