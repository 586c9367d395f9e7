// Package seriesread reads series tables by whole chunks, for queries, repair and streaming. Start reading at Scan.
package seriesread

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Reader reads series tables by chunks.
type Reader struct{ *core.Store }

// SeriesScan gives series in order, and each one's rows in pieces that don't overlap. It shows the table as it was when
// the scan was opened, and only what is durable. For one goroutine. Close it: it keeps the engine open.
type SeriesScan struct {
	storeapi.SeriesPiece

	core    *core.Store
	ctx     context.Context
	spec    storeapi.SeriesSpec
	w       *seriesstore.Walk
	kept    series.Span // by retention
	Purge   *row.Purge  // nil: nothing is
	Decoded row.Header
	stored  []byte // under header
	Raw     bool   // rows come as they are stored
	Sliced  bool   // the scan has checkpoints; otherwise they are left to its caller
	steps   sched.Steps

	started, begun bool // the scan; the series' rows
	arena          []byte
}

// OpenSeries begins a scan of a series table.
//
// Errors: ErrClosed, ErrFailStop, ErrDropped, ErrCorrupt, ctx.Err().
func (e Reader) OpenSeries(ctx context.Context, spec *storeapi.SeriesSpec) (*SeriesScan, error) {
	if err := e.Enter(); err != nil {
		return nil, err
	}
	s := &SeriesScan{core: e.Store, ctx: ctx, spec: *spec, SeriesPiece: storeapi.SeriesPiece{Floor: row.NoDeletion}}
	since := e.Loss()
	if err := s.open(); err != nil {
		e.Leave()
		return nil, err
	}
	asRead := storeapi.ReadSpec{Storage: spec.Storage, Token: spec.Token, Key: spec.Key, Range: spec.Range}
	if err := e.CheckWhole(since, &asRead, nil); err != nil { // a later cut leaves open iterators their rows
		return nil, errors.Join(err, s.Close())
	}
	e.Counts.Reads.Add(1)
	return s, nil
}

func (s *SeriesScan) open() error {
	e, asRead := s.core, &storeapi.ReadSpec{Storage: s.spec.Storage, Token: s.spec.Token, Key: s.spec.Key}
	asRead.Local.Unsynced = s.spec.Unsynced
	t, err := e.Tables.Load().Find(s.spec.Storage)
	if err != nil {
		return fmt.Errorf("storage: scan: %w", err)
	}
	if t.Series == nil {
		return fmt.Errorf("storage: scan: storage id %d is not a series table", t.ID)
	}
	for {
		before := e.Doubt.GlanceFor(asRead)
		span := t.Series.Definition().SpanOf(s.spec.MinTime, s.spec.MaxTime)
		if s.w, err = seriesstore.NewWalk(s.ctx, e.DB, t.Series, &t.HasHeaders, span, s.spec.Keys, s.spec.Range.End); err != nil {
			return s.failed(err)
		}
		if before.SawAll() {
			break
		}
		if err := errors.Join(s.w.Close(), e.AwaitPublished(s.ctx)); err != nil {
			return s.failed(err)
		}
	}
	if s.Purge = t.Purge.Load(); s.Purge != nil {
		s.Floor = s.Purge.Horizon
	}
	s.kept = s.w.Def.Kept()
	s.w.TakeWhole(s.isWhole)
	if err := s.failed(e.Durable(s.ctx, asRead, t, nil)); err != nil {
		return errors.Join(err, s.w.Close())
	}
	return nil
}

// failed is what the caller is told of an error; nil if there was none and the engine works.
func (s *SeriesScan) failed(err error) error {
	if f := s.core.Failed.Load(); f != nil {
		return *f
	}
	if err == nil || s.ctx.Err() != nil && errors.Is(err, s.ctx.Err()) {
		return err
	}
	return s.core.ReadError(fmt.Sprintf("scan storage id %d", s.spec.Storage), err)
}

// Current returns the scan's series and piece, which change as the scan advances.
func (s *SeriesScan) Current() *storeapi.SeriesPiece { return &s.SeriesPiece }

// Close ends the scan, and returns the error that made NextSeries or NextPiece report false early.
func (s *SeriesScan) Close() error {
	if s.w == nil {
		return nil
	}
	defer s.core.Leave()
	s.steps.End()
	w := s.w
	s.w = nil
	return s.failed(w.Close())
}

func (s *SeriesScan) alive() bool {
	if s.Sliced {
		_ = s.steps.Add(s.ctx, seriesstore.PieceSteps) // the context is checked below
	}
	if s.w.Err == nil {
		s.w.Err = s.ctx.Err()
	}
	return s.w.Err == nil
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
		ok = w.NextSeries()
	}
	for ; ok && w.Name.Token <= spec.Range.End && s.alive(); ok = w.NextSeries() {
		if spec.Keys.Passes(w.Name.Key) {
			return s.enterSeries()
		}
	}
	return false
}

func (s *SeriesScan) seekFirst() bool {
	r, after := s.spec.Range, s.spec.After
	if after != nil && after.Token > r.Start && len(after.Key) > 0 {
		return s.w.SeekSeries(series.Name{Token: after.Token, Key: append(slices.Clip(after.Key), 0)})
	}
	if after != nil {
		r.Start = max(r.Start, after.Token)
	}
	return r.Start < r.End && s.w.SeekSeries(series.Name{Token: r.Start + 1})
}

// Seek goes to one series, which need not exist. It reports false only after an error.
func (s *SeriesScan) Seek(token vnodes.Token, key []byte) bool {
	s.started = true
	s.w.GoTo(series.Name{Token: token, Key: key})
	return s.alive() && s.enterSeries()
}

func (s *SeriesScan) enterSeries() bool {
	w := s.w
	s.Token, s.Key, s.Header, s.Decoded, s.begun = w.Name.Token, w.Name.Key, nil, row.EmptyHeader, false
	if s.stored = append(s.stored[:0], w.Header()...); len(s.stored) == 0 || w.Err != nil {
		return w.Err == nil
	}
	s.Header = s.stored
	if s.Decoded, w.Err = row.DecodeHeader(s.stored); s.Purge != nil && w.Err == nil {
		if first, _ := s.Purge.HeaderDue(&s.Decoded); first <= s.Purge.Horizon {
			kept := s.Purge.Header(&s.Decoded)
			s.Header = kept.Append(nil)
		}
	}
	return w.Err == nil
}

// NextPiece goes to the series' next piece, and reports false if it has no more.
func (s *SeriesScan) NextPiece() bool {
	if !s.begun {
		s.begun = true
		s.w.BeginRows(series.Span{}, s.spec.Reverse, false)
	}
	for s.alive() {
		if s.Piece = s.w.Next(); len(s.Piece.Rows) == 0 {
			return s.Piece.Chunk != nil
		}
		if s.spec.Reverse {
			slices.Reverse(s.Piece.Rows)
		}
		if !s.Raw && (s.Purge != nil || core.Deletes(&s.Decoded)) {
			s.Piece.Rows = s.visible(s.Piece.Rows)
		}
		if len(s.Piece.Rows) > 0 {
			return true
		}
	}
	return false
}

// visible leaves of some rows what a read shows, in place.
func (s *SeriesScan) visible(rows []row.Entry) []row.Entry {
	kept := rows[:0]
	s.arena = s.arena[:0]
	for _, e := range rows {
		if e.Fragment, s.arena = seriesstore.KeptPoint(s.arena, e, &s.Decoded, s.Purge); len(e.Fragment) > 0 {
			kept = append(kept, e)
		}
	}
	return kept
}

// isWhole is series.Merger.Whole.
func (s *SeriesScan) isWhole(c *series.Chunk, first, last []byte) bool {
	return s.kept.Holds(first) && s.kept.Holds(last) && (!s.Raw || c.Irregular == 0) &&
		!seriesstore.MayCover(&s.Decoded, c, first, last) && !seriesstore.MayPurge(s.Purge, c)
}
