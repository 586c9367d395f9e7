package storage

import (
	"bytes"
	"context"
	"errors"
	"math"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A series table is swept in up to three walks. The first counts, and reads only the heads of chunks that have nothing to
// lose. If something has to go, the table is settled and the second walk rewrites full chunks; then it is counted again.
// Headers are swept last, as those of ordinary tables are, so that no crash uncovers a row.
//
// Write times at or below the horizon are dropped by raising them to it: equal times take no room in a chunk. That is
// right only for a row that is merged with all that was written to it up to the horizon, which settling sees to.

// seriesStepBytes are looked at in one step. A chunk takes far less time for its bytes than rows do.
var seriesStepBytes = sizes.Vary("storage.seriesStepBytes", 1<<20, 64)

type pacer = func(ctx context.Context, bytes int) error

// sweepSeries is the part of Sweep that is for the rows of a series table. It leaves the sweep before the table's headers.
func (s *sweep) sweepSeries(ctx context.Context, pace pacer) (upper []byte, err error) {
	dirty, err := s.countSeries(ctx, pace)
	if dirty && err == nil {
		if err = s.rewriteSeries(ctx, pace); err == nil {
			freed := s.census.Freed
			s.census = zones.EmptyCount
			_, err = s.countSeries(ctx, pace)
			s.census.Freed = freed
		}
	}
	s.from = appendArea(nil, s.t.id, areaHeaders)
	upper = appendArea(nil, s.t.id, areaHeaders+1)
	s.short = upper // no run of headers is worth a range deletion
	return upper, err
}

// countSeries takes the census of the rows, and reports whether any has something to lose.
func (s *sweep) countSeries(ctx context.Context, pace pacer) (dirty bool, err error) {
	spec := storeapi.SeriesSpec{Storage: s.t.id, Range: allTokens, MinTime: math.MinInt64, MaxTime: math.MaxInt64}
	var chunk series.Chunk
	for more := true; more && err == nil; {
		read := 0
		scan, err := s.e.OpenSeries(ctx, &spec)
		if err != nil {
			return false, err
		}
		scan.raw, scan.sliced, scan.purge = true, true, &s.dead
		for more = scan.NextSeries(); more; more = scan.NextSeries() {
			before := s.census.Census
			for err == nil && scan.NextPiece() {
				read += len(scan.Piece.Chunk) + series.RowBytes(scan.Piece.Rows)
				dirty = s.countRows(scan.Piece.Rows, &scan.header) || dirty
				if stored := scan.Piece.Chunk; stored != nil {
					err = chunk.Open(stored)
					dirty = s.countChunk(&chunk, len(stored)) || dirty
				}
			}
			s.census.EndPartition(scan.Token, scan.Key, &before, 0)
			if read += len(scan.Key) + keys.FixedBytes; read >= seriesStepBytes || err != nil {
				spec.After = &row.Position{Token: scan.Token, Key: bytes.Clone(scan.Key)}
				break
			}
		}
		if err = errors.Join(s.failed(err), scan.Close()); err == nil {
			err = pace(ctx, read)
		}
		if err != nil {
			return false, err
		}
	}
	return dirty, nil
}

func (s *sweep) countRows(rows []row.Entry, h *row.Header) (dirty bool) {
	for _, e := range rows {
		kept := s.keptRow(e.Fragment, h.Covering(e.Clustering))
		dirty = dirty || !bytes.Equal(kept, e.Fragment)
		s.countRow(e.Clustering, kept)
	}
	return dirty
}

// countChunk counts a chunk of live rows as one row, which is about what it costs. Its write times are due when the last
// of them is.
func (s *sweep) countChunk(c *series.Chunk, size int) (dirty bool) {
	census := &s.census
	census.Rows, census.Bytes = census.Rows+1, census.Bytes+int64(size)
	census.LiveRows += int64(c.Rows)
	if c.MinWrite == c.MaxWrite {
		return false
	}
	if c.MaxWrite <= s.purge.Horizon {
		return true
	}
	if census.Due = min(census.Due, c.MaxWrite); c.MaxWrite > s.dead.Horizon {
		census.Ends = min(census.Ends, c.MaxWrite)
		return false
	}
	if census.Newest = max(census.Newest, c.MaxWrite); c.MaxWrite <= s.due.Horizon {
		census.NewestDue = max(census.NewestDue, c.MaxWrite)
	}
	return false
}

// rewriteSeries settles the table, and takes from its full chunks what they have to lose.
func (s *sweep) rewriteSeries(ctx context.Context, pace pacer) error {
	store := s.t.series
	if err := s.e.series.pack(ctx, store, true); err != nil {
		return err
	}
	for from := appendArea(nil, store.id, firstPeriod); from != nil; {
		read := 0
		err := errors.Join(s.e.space.admit(), sweepLooked.Hit())
		if err == nil {
			err = s.e.series.withTurn(ctx, store, func(p *packer) (err error) {
				from, read, err = s.rewriteChunks(p, from)
				return err
			})
		}
		if err == nil && s.reopened() {
			err = storeapi.ErrReopened
		}
		if err == nil {
			err = pace(ctx, read)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rewriteChunks is one step from a key on. It returns where the next one begins; nil: there is none.
func (s *sweep) rewriteChunks(p *packer, from []byte) (next []byte, read int, err error) {
	unlock := s.e.hot.lockAll() // as in open: no flush may hide a header
	w, err := walkSeries(s.e.db, s.t, series.Span{})
	if unlock(); err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	it, header := w.fulls, row.EmptyHeader
	p.prefix = p.prefix[:0]
	for ok := it.SeekGE(from); ok; ok = it.Next() {
		key := it.Key()
		if read >= seriesStepBytes {
			next = bytes.Clone(key)
			break
		}
		if len(p.prefix) == 0 || !bytes.HasPrefix(key, p.prefix) {
			name, _, ok := parseName(nil, key)
			if !ok {
				return nil, 0, keys.UnknownMarker(key)
			}
			w.goTo(name)
			p.prefix = append(p.prefix[:0], key[:keys.Split(key)+1]...)
			if header, err = row.DecodeHeader(bytes.Clone(w.header())); err != nil {
				return nil, 0, err
			}
		}
		stored := w.value(it)
		if w.err != nil {
			return nil, 0, nil // close returns it
		}
		decoded, err := s.rewriteChunk(p, key, stored, &header)
		if err != nil {
			return nil, 0, err
		}
		read += len(key) + len(stored) + decoded/16
		p.checkpoint(pieceSteps + decoded/stepBytes)
	}
	if it.Error() != nil || p.batch.Empty() || s.reopened() {
		return next, read, it.Error()
	}
	defer s.t.version.raiseAll()
	return next, read, p.commit(nil)
}

// rewriteChunk replaces a chunk that has something to lose. It returns the bytes of the rows that it decoded.
func (s *sweep) rewriteChunk(p *packer, key, stored []byte, h *row.Header) (decoded int, err error) {
	c := &p.chunk
	if err := c.Open(stored); err != nil {
		return 0, err
	}
	p.key = p.def.AppendFirst(p.key[:0], c)
	raises := c.MinWrite < c.MaxWrite && c.MaxWrite <= s.purge.Horizon
	if !raises && !mayCover(h, c, p.key, key[len(p.prefix):]) && !mayPurge(&s.purge, c) {
		return 0, nil
	}
	if p.old, p.oldArena, err = c.AppendRows(p.old[:0], p.oldArena[:0], 0, c.Rows, row.NoDeletion); err != nil {
		return 0, err
	}
	p.rows, p.arena = p.rows[:0], p.arena[:0]
	changed := raises
	for _, e := range p.old {
		changed = changed || !bytes.Equal(s.keptRow(e.Fragment, h.Covering(e.Clustering)), e.Fragment)
		if e.Fragment, p.arena = keptPoint(p.arena, e, h, &s.purge); len(e.Fragment) > 0 {
			p.rows = append(p.rows, e)
		}
	}
	if !changed {
		return c.RowBytes, nil
	}
	before := p.batch.Len()
	_ = p.batch.Delete(key, nil) // batches that are not indexed take anything
	err = p.putFulls(p.rows, false)
	s.census.Freed += int64(max(1, 2*len(key)+len(stored)-(p.batch.Len()-before)))
	return c.RowBytes, err
}
