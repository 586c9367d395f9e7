package purging

import (
	"bytes"
	"context"
	"errors"
	"math"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesread"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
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
var seriesStepBytes = sizes.Vary("purging.seriesStepBytes", 1<<20, 64)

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
	s.from = seriesstore.AppendArea(nil, s.t.ID, seriesstore.AreaHeaders)
	upper = seriesstore.AppendArea(nil, s.t.ID, seriesstore.AreaHeaders+1)
	s.short = upper // no run of headers is worth a range deletion
	return upper, err
}

// countSeries takes the census of the rows, and reports whether any has something to lose.
func (s *sweep) countSeries(ctx context.Context, pace pacer) (dirty bool, err error) {
	spec := storeapi.SeriesSpec{Storage: s.t.ID, Range: core.AllTokens, MinTime: math.MinInt64, MaxTime: math.MaxInt64}
	var chunk series.Chunk
	for more := true; more && err == nil; {
		read := 0
		scan, err := seriesread.Reader{Store: s.e}.OpenSeries(ctx, &spec)
		if err != nil {
			return false, err
		}
		scan.Raw, scan.Sliced, scan.Purge = true, true, &s.dead
		for more = scan.NextSeries(); more; more = scan.NextSeries() {
			before := s.census.Census
			for err == nil && scan.NextPiece() {
				read += len(scan.Piece.Chunk) + series.RowBytes(scan.Piece.Rows)
				dirty = s.countRows(scan.Piece.Rows, &scan.Decoded) || dirty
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
	store := s.t.Series
	if err := s.e.Series.Pack(ctx, store, true); err != nil {
		return err
	}
	purge := &seriesstore.Purge{
		Of: &s.purge, HasHeaders: &s.t.HasHeaders, StepBytes: seriesStepBytes, BytesPerStep: core.StepBytes, Freed: &s.census.Freed,
		KeptRow: s.keptRow, LockWriters: s.e.Stripes.LockAll, Reopened: s.reopened, Changed: s.t.Version.RaiseAll,
	}
	for from := seriesstore.AppendArea(nil, s.t.ID, seriesstore.FirstPeriod); from != nil; {
		read := 0
		err := errors.Join(s.e.Space.Admit(), sweepLooked.Hit())
		if err == nil {
			from, read, err = s.e.Series.PurgeChunks(ctx, store, purge, from)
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
