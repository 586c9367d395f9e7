package seriesstore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Purge is a sweep's rewrite of a table's chunks.
type Purge struct {
	Of           *row.Purge   // what goes
	HasHeaders   *atomic.Bool // some series may have a header
	StepBytes    int          // are read in one call of PurgeChunks
	BytesPerStep int          // of decoded rows count as one of sched.Steps
	Freed        *int64       // counts bytes

	KeptRow     func(v row.View, covered int64) row.View // returns what the sweep leaves of a row
	LockWriters func() (unlock func())
	Reopened    func() bool // reports whether the sweep may remove nothing any more
	Changed     func()      // follows a change of chunks
}

// PurgeChunks rewrites some full and long chunks of a settled table, from a key on. It returns where the next call
// begins, or nil, and the bytes that it has read.
func (st *Tables) PurgeChunks(ctx context.Context, s *Table, purge *Purge, from []byte) (next []byte, read int, err error) {
	err = st.withTurn(ctx, s, func(p *packer) (err error) {
		next, read, err = purge.rewriteChunks(p, from)
		return err
	})
	return next, read, err
}

// rewriteChunks is one step from a key on. It returns where the next one begins; nil: there is none.
func (s *Purge) rewriteChunks(p *packer, from []byte) (next []byte, read int, err error) {
	unlock := s.LockWriters() // no flush may hide a header
	w, err := walkSeries(p.owner.store.DB(), p.s, s.HasHeaders, series.Span{})
	if unlock(); err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	it, header := w.fulls, row.EmptyHeader
	p.prefix = p.prefix[:0]
	for ok := it.SeekGE(from); ok; ok = it.Next() {
		key := it.Key()
		if read >= s.StepBytes {
			next = bytes.Clone(key)
			break
		}
		if len(p.prefix) == 0 || !bytes.HasPrefix(key, p.prefix) {
			name, _, ok := ParseName(nil, key)
			if !ok {
				return nil, 0, keys.UnknownMarker(key)
			}
			w.GoTo(name)
			p.prefix = append(p.prefix[:0], key[:keys.Split(key)+1]...)
			if header, err = row.DecodeHeader(bytes.Clone(w.Header())); err != nil {
				return nil, 0, err
			}
		}
		stored := w.value(it)
		if w.Err != nil {
			return nil, 0, nil // close returns it
		}
		decoded, err := s.rewriteChunk(p, key, stored, &header)
		if err != nil {
			return nil, 0, err
		}
		read += len(key) + len(stored) + decoded/16
		p.checkpoint(PieceSteps + decoded/s.BytesPerStep)
	}
	if it.Error() != nil || p.batch.Empty() || s.Reopened() {
		return next, read, it.Error()
	}
	defer s.Changed()
	return next, read, p.commit(nil)
}

// rewriteChunk replaces a chunk that has something to lose. It returns the bytes of the rows that it decoded.
func (s *Purge) rewriteChunk(p *packer, key, stored []byte, h *row.Header) (decoded int, err error) {
	c := &p.chunk
	if err := c.Open(stored); err != nil {
		return 0, err
	}
	p.key = p.def.AppendFirst(p.key[:0], c)
	raises := c.MinWrite < c.MaxWrite && c.MaxWrite <= s.Of.Horizon
	if !raises && !MayCover(h, c, p.key, key[len(p.prefix):]) && !MayPurge(s.Of, c) {
		return 0, nil
	}
	if p.old, p.oldArena, err = c.AppendRows(p.old[:0], p.oldArena[:0], 0, c.Rows, row.NoDeletion); err != nil {
		return 0, err
	}
	p.rows, p.arena = p.rows[:0], p.arena[:0]
	changed := raises
	for _, e := range p.old {
		changed = changed || !bytes.Equal(s.KeptRow(e.Fragment, h.Covering(e.Clustering)), e.Fragment)
		if e.Fragment, p.arena = KeptPoint(p.arena, e, h, s.Of); len(e.Fragment) > 0 {
			p.rows = append(p.rows, e)
		}
	}
	if !changed {
		return c.RowBytes, nil
	}
	before := p.batch.Len()
	_ = p.batch.Delete(key, nil) // batches that are not indexed take anything
	err = p.putFulls(p.rows, false)
	*s.Freed += int64(max(1, 2*len(key)+len(stored)-(p.batch.Len()-before)))
	return c.RowBytes, err
}

// KeptPoint returns what stays of a row under its partition's header and a purge, which may be nil. That is the row
// itself, or lies in arena, to which it appends.
func KeptPoint(arena []byte, e row.Entry, h *row.Header, p *row.Purge) (row.View, []byte) {
	v := row.View(e.Fragment)
	replace := func(grown []byte) { v, arena = grown[len(arena):len(grown):len(grown)], grown }
	if covered := h.Covering(e.Clustering); covered != row.NoDeletion && v.CoveredBy(covered) {
		replace(row.Shadow(arena, v, covered))
	}
	if p != nil && p.Touches(v) {
		replace(p.Row(arena, v))
	}
	if p != nil && p.Horizon != row.NoDeletion && len(v) > 0 && v.CoveredBy(p.Horizon) {
		replace(series.Raise(arena, v, p.Horizon))
	}
	return v, arena
}

// MayCover reports whether a header may delete anything of a chunk between two keys.
func MayCover(h *row.Header, c *series.Chunk, first, last []byte) bool {
	return h.Deletion >= c.MinWrite || slices.ContainsFunc(h.Ranges, func(r row.RangeDeletion) bool {
		return r.Timestamp >= c.MinWrite && bytes.Compare(r.Start, last) <= 0 && (r.End == nil || bytes.Compare(first, r.End) < 0)
	})
}

// MayPurge reports whether a purge, which may be nil, may take anything from a chunk.
func MayPurge(p *row.Purge, c *series.Chunk) bool {
	return p != nil && c.MinWrite <= p.Horizon && (c.Irregular > 0 || hasDropped(p, c))
}

// hasDropped reports whether a chunk's plain rows may have cells that a purge takes at some horizon.
func hasDropped(p *row.Purge, c *series.Chunk) bool {
	if len(p.Dropped)+len(p.Hidden) == 0 {
		return false
	}
	return slices.ContainsFunc(c.Columns(), func(id row.ColumnID) bool {
		until, hidden := p.Hidden[id]
		return slices.Contains(p.Dropped, id) || hidden && c.MinWrite <= until
	})
}
