package storage

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

// PieceVisitor receives a page of a series table: what Read gives, except that a chunk may stand for its rows. No
// argument is valid after the call.
type PieceVisitor interface {
	// Series begins a series. resumed says that an earlier page had its header. The series may turn out to be empty.
	Series(token vnodes.Token, key, header []byte, resumed bool) error
	// Takes reports whether a chunk of so many rows, none of which is outside two keys, may be given as a chunk.
	Takes(rows int, first, last []byte) bool
	// Chunk gives a chunk with its last key. Its write times still have to be raised to floor.
	Chunk(c *series.Chunk, stored, last []byte, floor int64) error
	Rows(rows []row.Entry) error
}

// seriesWork is what a series counts towards a page's bytes, because finding it takes seeks.
const seriesWork = 256

// ReadPieces visits a page of a series table. Of spec it uses Storage, Range, After, Until and ByteLimit. It returns the
// bytes that it has read, and where the next page begins; nil: the range is through.
func (e *Engine) ReadPieces(ctx context.Context, spec *ReadSpec, v PieceVisitor) (read int, stop *row.Position, err error) {
	s, err := e.OpenSeries(ctx, &SeriesSpec{
		Storage: spec.Storage, Range: spec.Range, After: spec.After, MinTime: math.MinInt64, MaxTime: math.MaxInt64,
		unsynced: spec.Unsynced,
	})
	if err != nil {
		return 0, nil, err
	}
	p := piecePage{SeriesScan: s, spec: spec, v: v}
	s.w.merger.Whole, s.sliced = p.takes, true
	stop, err = p.walk()
	if errors.Is(err, row.ErrCorrupt) {
		err = s.failed(err)
	}
	return p.read, stop, errors.Join(err, s.Close())
}

// piecePage is one call of ReadPieces.
type piecePage struct {
	*SeriesScan
	spec *ReadSpec
	v    PieceVisitor
	read int

	span  series.Span   // of the series' rows that belong to the page
	chunk *series.Chunk // that takes accepted last
	last  []byte        // its last key
}

func (p *piecePage) takes(c *series.Chunk, first, last []byte) bool {
	p.chunk, p.last = c, last
	return p.span.Holds(first) && p.span.Holds(last) && p.isWhole(c, first, last) && p.v.Takes(c.Rows, first, last)
}

// behind is the first key after a row's.
func behind(clustering []byte) []byte { return append(slices.Clip(clustering), 0) }

func (p *piecePage) walk() (stop *row.Position, err error) {
	after, until := p.spec.After, p.spec.Until
	resumed := after != nil && !after.Done
	for ; resumed && p.Seek(after.Token, after.Key) || !resumed && p.NextSeries(); resumed = false {
		if p.span = (series.Span{}); resumed {
			p.span.Start = behind(after.Clustering)
		}
		if until != nil {
			order := series.Name{Token: p.Token, Key: p.Key}.Compare(series.Name{Token: until.Token, Key: until.Key})
			if order > 0 {
				break
			}
			if order == 0 && !until.Done {
				p.span.End = behind(until.Clustering)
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
	p.w.beginRows(p.span, false, false)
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
