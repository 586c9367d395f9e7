package seriesread

import (
	"bytes"
	"context"
	"errors"
	"math"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// seriesWork is what a series counts towards a page's bytes, because finding it takes seeks.
const seriesWork = 256

// ReadPieces visits a page of a series table. Of spec it uses Storage, Range, After, Until and ByteLimit. It returns the
// bytes that it has read, and where the next page begins; nil: the range is through.
func (e Reader) ReadPieces(ctx context.Context, spec *storeapi.ReadSpec, v storeapi.PieceVisitor) (read int, stop *row.Position, err error) {
	s, err := e.OpenSeries(ctx, &storeapi.SeriesSpec{
		Storage: spec.Storage, Range: spec.Range, After: spec.After, MinTime: math.MinInt64, MaxTime: math.MaxInt64,
		Unsynced: spec.Local.Unsynced,
	})
	if err != nil {
		return 0, nil, err
	}
	p := piecePage{SeriesScan: s, spec: spec, v: v}
	s.Sliced = true
	s.w.TakeWhole(p.takes)
	stop, err = p.walk()
	if errors.Is(err, row.ErrCorrupt) {
		err = s.failed(err)
	}
	return p.read, stop, errors.Join(err, s.Close())
}

// piecePage is one call of ReadPieces.
type piecePage struct {
	*SeriesScan
	spec *storeapi.ReadSpec
	v    storeapi.PieceVisitor
	read int

	span  series.Span   // of the series' rows that belong to the page
	chunk *series.Chunk // that takes accepted last
	last  []byte        // its last key
}

func (p *piecePage) takes(c *series.Chunk, first, last []byte) bool {
	p.chunk, p.last = c, last
	return p.span.Holds(first) && p.span.Holds(last) && p.isWhole(c, first, last) && p.v.Takes(c.Rows, first, last)
}

func (p *piecePage) walk() (stop *row.Position, err error) {
	after, until := p.spec.After, p.spec.Local.Until
	resumed := after != nil && !after.Done
	for ; resumed && p.Seek(after.Token, after.Key) || !resumed && p.NextSeries(); resumed = false {
		if p.span = (series.Span{}); resumed {
			p.span.Start = core.Behind(after.Clustering)
		}
		if until != nil {
			order := series.Name{Token: p.Token, Key: p.Key}.Compare(series.Name{Token: until.Token, Key: until.Key})
			if order > 0 {
				break
			}
			if order == 0 && !until.Done {
				p.span.End = core.Behind(until.Clustering)
			}
		}
		if stop, err = p.oneSeries(resumed); stop != nil || err != nil {
			return stop, err
		}
	}
	return nil, nil
}

func (p *piecePage) oneSeries(resumed bool) (*row.Position, error) {
	p.read += seriesWork + len(p.Header)
	if err := p.v.Series(p.Token, p.Key, p.Header, resumed); err != nil {
		return nil, err
	}
	p.begun = true
	p.w.BeginRows(p.span, false, false)
	for p.NextPiece() {
		last, err := p.onePiece()
		if err != nil {
			return nil, err
		}
		if p.read >= p.spec.ByteLimit {
			return &row.Position{Token: p.Token, Key: bytes.Clone(p.Key), Clustering: bytes.Clone(last)}, nil
		}
	}
	if p.read >= p.spec.ByteLimit && p.span.End == nil { // else the range ends inside this series
		return &row.Position{Token: p.Token, Key: bytes.Clone(p.Key), Done: true}, nil
	}
	return nil, nil
}

func (p *piecePage) onePiece() (last []byte, err error) {
	if stored := p.Piece.Chunk; stored != nil {
		p.read += len(stored) + len(p.last)
		return p.last, p.v.Chunk(p.chunk, stored, p.last, p.Floor)
	}
	rows := p.Piece.Rows
	for i := range rows {
		p.read += len(rows[i].Clustering) + len(rows[i].Fragment)
	}
	return rows[len(rows)-1].Clustering, p.v.Rows(rows)
}
