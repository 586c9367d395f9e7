package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// SeriesScan gives series in order, and each one's rows in pieces that don't overlap. It shows the table as it was when
// the scan was opened, and only what is durable. For one goroutine. Close it: it keeps the engine open.
type SeriesScan struct {
	storeapi.SeriesPiece

	core   *engineCore
	ctx    context.Context
	spec   storeapi.SeriesSpec
	w      *seriesWalk
	kept   series.Span // by retention
	purge  *row.Purge  // nil: nothing is
	header row.Header
	stored []byte // under header
	raw    bool   // rows come as they are stored
	sliced bool   // the scan has checkpoints; otherwise they are left to its caller
	steps  sched.Steps

	started, begun bool // the scan; the series' rows
	arena          []byte
}

// OpenSeries begins a scan of a series table.
//
// Errors: ErrClosed, ErrFailStop, ErrDropped, ErrCorrupt, ctx.Err().
func (e *Engine) OpenSeries(ctx context.Context, spec *storeapi.SeriesSpec) (*SeriesScan, error) {
	if err := e.enter(); err != nil {
		return nil, err
	}
	s := &SeriesScan{core: &e.engineCore, ctx: ctx, spec: *spec, SeriesPiece: storeapi.SeriesPiece{Floor: row.NoDeletion}}
	since := e.Integrity.Loss()
	if err := s.open(); err != nil {
		e.leave()
		return nil, err
	}
	asRead := storeapi.ReadSpec{Storage: spec.Storage, Token: spec.Token, Key: spec.Key, Range: spec.Range}
	if err := e.checkWhole(since, &asRead, nil); err != nil { // a later cut leaves open iterators their rows
		return nil, errors.Join(err, s.Close())
	}
	e.counts.reads.Add(1)
	return s, nil
}

func (s *SeriesScan) open() error {
	e, asRead := s.core, &storeapi.ReadSpec{Storage: s.spec.Storage, Token: s.spec.Token, Key: s.spec.Key}
	asRead.Local.Unsynced = s.spec.Unsynced
	t, err := e.tables.Load().find(s.spec.Storage)
	if err != nil {
		return fmt.Errorf("storage: scan: %w", err)
	}
	if t.series == nil {
		return fmt.Errorf("storage: scan: storage id %d is not a series table", t.id)
	}
	for {
		before := e.doubt.glance(e.doubt.wordOf(asRead))
		span := t.series.def.Load().SpanOf(s.spec.MinTime, s.spec.MaxTime)
		if s.w, err = walkByTags(s.ctx, e.db, t, span, s.spec.Keys, s.spec.Range.End); err != nil {
			return s.failed(err)
		}
		if before.sawAll(&e.doubt) {
			break
		}
		if err := errors.Join(s.w.close(), e.awaitPublished(s.ctx)); err != nil {
			return s.failed(err)
		}
	}
	if s.purge = t.purge.Load(); s.purge != nil {
		s.Floor = s.purge.Horizon
	}
	s.kept, s.w.merger.Whole = s.w.def.Kept(), s.isWhole
	if err := s.failed(e.durable(s.ctx, asRead, t, nil)); err != nil {
		return errors.Join(err, s.w.close())
	}
	return nil
}

// failed is what the caller is told of an error; nil if there was none and the engine works.
func (s *SeriesScan) failed(err error) error {
	if f := s.core.failed.Load(); f != nil {
		return *f
	}
	if err == nil || s.ctx.Err() != nil && errors.Is(err, s.ctx.Err()) {
		return err
	}
	return s.core.readError(fmt.Sprintf("scan storage id %d", s.spec.Storage), err)
}

// Current returns the scan's series and piece, which change as the scan advances.
func (s *SeriesScan) Current() *storeapi.SeriesPiece { return &s.SeriesPiece }

// Close ends the scan, and returns the error that made NextSeries or NextPiece report false early.
func (s *SeriesScan) Close() error {
	if s.w == nil {
		return nil
	}
	defer s.core.leave()
	s.steps.End()
	w := s.w
	s.w = nil
	return s.failed(w.close())
}

// pieceSteps is what a series or a chunk counts in sched.Steps.
const pieceSteps = 8

func (s *SeriesScan) alive() bool {
	if s.sliced {
		_ = s.steps.Add(s.ctx, pieceSteps) // the context is checked below
	}
	if s.w.err == nil {
		s.w.err = s.ctx.Err()
	}
	return s.w.err == nil
}

// NextSeries goes to the next series, and reports false at the end.
func (s *SeriesScan) NextSeries() bool {
	w, spec, first := s.w, &s.spec, !s.started
	s.started = true
	if spec.Key != nil {
		return first && s.Seek(spec.Token, spec.Key)
	}
	var ok bool
	if first {
		ok = s.seekFirst()
	} else {
		ok = w.nextSeries()
	}
	for ; ok && w.name.Token <= spec.Range.End && s.alive(); ok = w.nextSeries() {
		if spec.Keys.Passes(w.name.Key) {
			return s.enterSeries()
		}
	}
	return false
}

func (s *SeriesScan) seekFirst() bool {
	r, after := s.spec.Range, s.spec.After
	if after != nil && after.Token > r.Start && len(after.Key) > 0 {
		return s.w.seekSeries(series.Name{Token: after.Token, Key: append(slices.Clip(after.Key), 0)})
	}
	if after != nil {
		r.Start = max(r.Start, after.Token)
	}
	return r.Start < r.End && s.w.seekSeries(series.Name{Token: r.Start + 1})
}

// Seek goes to one series, which need not exist. It reports false only after an error.
func (s *SeriesScan) Seek(token vnodes.Token, key []byte) bool {
	s.started = true
	s.w.goTo(series.Name{Token: token, Key: key})
	return s.alive() && s.enterSeries()
}

func (s *SeriesScan) enterSeries() bool {
	w := s.w
	s.Token, s.Key, s.Header, s.header, s.begun = w.name.Token, w.name.Key, nil, row.EmptyHeader, false
	if s.stored = append(s.stored[:0], w.header()...); len(s.stored) == 0 || w.err != nil {
		return w.err == nil
	}
	s.Header = s.stored
	if s.header, w.err = row.DecodeHeader(s.stored); s.purge != nil && w.err == nil {
		if first, _ := s.purge.HeaderDue(&s.header); first <= s.purge.Horizon {
			kept := s.purge.Header(&s.header)
			s.Header = kept.Append(nil)
		}
	}
	return w.err == nil
}

// NextPiece goes to the series' next piece, and reports false if it has no more.
func (s *SeriesScan) NextPiece() bool {
	if !s.begun {
		s.begun = true
		s.w.beginRows(series.Span{}, s.spec.Reverse, false)
	}
	for s.alive() {
		if s.Piece = s.w.next(); len(s.Piece.Rows) == 0 {
			return s.Piece.Chunk != nil
		}
		if s.spec.Reverse {
			slices.Reverse(s.Piece.Rows)
		}
		if !s.raw && (s.purge != nil || deletes(&s.header)) {
			s.Piece.Rows = s.visible(s.Piece.Rows)
		}
		if len(s.Piece.Rows) > 0 {
			return true
		}
	}
	return false
}

func deletes(h *row.Header) bool { return h.Deletion != row.NoDeletion || len(h.Ranges) > 0 }

// visible leaves of some rows what a read shows, in place.
func (s *SeriesScan) visible(rows []row.Entry) []row.Entry {
	kept := rows[:0]
	s.arena = s.arena[:0]
	for _, e := range rows {
		if e.Fragment, s.arena = keptPoint(s.arena, e, &s.header, s.purge); len(e.Fragment) > 0 {
			kept = append(kept, e)
		}
	}
	return kept
}

// keptPoint returns what stays of a row under its partition's header and a purge, which may be nil. That is the row
// itself, or lies in arena, to which it appends.
func keptPoint(arena []byte, e row.Entry, h *row.Header, p *row.Purge) (row.View, []byte) {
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

// isWhole is series.Merger.Whole.
func (s *SeriesScan) isWhole(c *series.Chunk, first, last []byte) bool {
	return s.kept.Holds(first) && s.kept.Holds(last) && (!s.raw || c.Irregular == 0) &&
		!mayCover(&s.header, c, first, last) && !mayPurge(s.purge, c)
}

// mayCover reports whether a header may delete anything of a chunk between two keys.
func mayCover(h *row.Header, c *series.Chunk, first, last []byte) bool {
	return h.Deletion >= c.MinWrite || slices.ContainsFunc(h.Ranges, func(r row.RangeDeletion) bool {
		return r.Timestamp >= c.MinWrite && bytes.Compare(r.Start, last) <= 0 && (r.End == nil || bytes.Compare(first, r.End) < 0)
	})
}

// mayPurge reports whether a purge, which may be nil, may take anything from a chunk.
func mayPurge(p *row.Purge, c *series.Chunk) bool {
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
