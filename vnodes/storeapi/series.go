package storeapi

import (
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
)

// SeriesSpec says what to scan of a series table: one series (Key set), or those of a token range.
type SeriesSpec struct {
	Storage row.StorageID
	Token   vnodes.Token // of Key
	Key     []byte
	Range   vnodes.Range      // when Key is nil: (Start, End] without wrap
	After   *row.Position     // begin behind this partition; with an empty Key, behind its token
	Keys    *keyfilter.Filter // only the series of the range that pass; nil: all

	MinTime, MaxTime int64 // in ticks, both included
	Reverse          bool  // a series' pieces come last first

	Unsynced *Unsynced // as in LocalOptions
}

// SeriesReader is a storage.SeriesScan for other layers.
type SeriesReader interface {
	NextSeries() bool
	NextPiece() bool
	Current() *SeriesPiece
	Close() error
}

// SeriesPiece is where a scan stands.
type SeriesPiece struct {
	// The series, valid until the next one. It may have no piece.
	Token  vnodes.Token
	Key    []byte
	Header []byte // as a page has it; nil: none

	// Piece is valid until the next call. Its rows ascend, lie within the times, and are as Read gives them. A chunk may
	// reach beyond the times. No deletion or purge touches it, but its write times still have to be raised to Floor.
	Piece series.Piece
	Floor int64
}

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
