// Package colcodec encodes the values of one column as a compact chunk. Integers are bit-packed, doubles are scaled to
// integers where that loses no bit, and text has a dictionary or is compressed. An opened chunk stays packed and gives
// any of its rows, so a scan decodes only the rows that it needs.
//
// The package is pure: it has no clock, I/O or goroutine. It has no checksum either, which is the job of whoever stores
// a chunk. Damaged bytes give ErrDamaged or other values, but never a panic or an allocation out of proportion.
// Start reading at Writer.
package colcodec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// A chunk holds one or more sections with the same rows. Most columns need one; a decimal has its digits and its scale.
//
//	| version u8 = 1 | rows uvarint | has NULLs u8 | bitmap, if it has | section … | 8 zero bytes |
//
// The bitmap has one bit a row, the lowest bit first. A section begins with its encoding; ints.go, floats.go and
// texts.go have the diagrams. The zero bytes let a reader load 64 bits at any packed value.
const (
	Version = 1
	padding = 8
)

// The encodings of sections. The list only grows.
const (
	intsPacked = iota + 1
	intsDeltas
	floatsScaled
	floatsRaw
	textsPlain
	textsDictionary
)

// The limits of a chunk. A Writer panics beyond them.
const (
	MaxRows      = 1 << 16
	MaxTextBytes = 1 << 30 // of one section
)

// ErrDamaged reports bytes that are not a chunk of this version, or not the section that was asked for.
var ErrDamaged = errors.New("colcodec: damaged chunk")

// Writer encodes a chunk: NewWriter, then Ints, Floats or Texts for each section, then Bytes. Each section has one
// value for every row. The values of NULL rows are ignored, and read as zero.
type Writer struct {
	out         []byte
	rows        int
	nulls       []bool // nil: there are none
	compression Compression
}

// NewWriter begins a chunk of len(nulls) rows.
func NewWriter(nulls []bool, c Compression) *Writer {
	if len(nulls) > MaxRows {
		panic(fmt.Sprintf("colcodec: %d rows in one chunk", len(nulls)))
	}
	w := &Writer{out: binary.AppendUvarint([]byte{Version}, uint64(len(nulls))), rows: len(nulls), compression: c}
	if !slices.Contains(nulls, true) {
		w.out = append(w.out, 0)
		return w
	}
	bitmap := make([]byte, (len(nulls)+7)/8)
	for i, null := range nulls {
		if null {
			bitmap[i/8] |= 1 << (i % 8)
		}
	}
	w.nulls, w.out = nulls, append(append(w.out, 1), bitmap...)
	return w
}

// Bytes ends the chunk and returns it.
func (w *Writer) Bytes() []byte { return append(w.out, make([]byte, padding)...) }

func (w *Writer) isNull(i int) bool { return w.nulls != nil && w.nulls[i] }

func (w *Writer) checkRows(n int) {
	if n != w.rows {
		panic(fmt.Sprintf("colcodec: a section of %d rows in a chunk of %d", n, w.rows))
	}
}

// Reader opens a chunk's sections in the order in which they were written. They may be used only if Close returns nil.
// Sections are immutable and safe for concurrent use. Those of numbers point into the chunk's bytes.
type Reader struct {
	Rows  int
	Nulls []bool // nil: there are none

	in Cursor // ends before the padding, which the capacity of what it takes includes
}

// NewReader begins to read a chunk.
func NewReader(chunk []byte) *Reader {
	r := &Reader{in: Cursor{Rest: chunk[:max(0, len(chunk)-padding)]}}
	r.in.Require(r.in.Byte() == Version)
	r.Rows = r.in.Count(MaxRows)
	hasNulls := r.in.Byte()
	if !r.in.Require(hasNulls <= 1) || hasNulls == 0 {
		return r
	}
	if bitmap := r.in.Take((r.Rows + 7) / 8); !r.in.Damaged {
		r.Nulls = make([]bool, r.Rows)
		for i := range r.Nulls {
			r.Nulls[i] = bitmap[i/8]>>(i%8)&1 != 0
		}
	}
	return r
}

// Close reports whether the chunk was whole, and all of it was read.
func (r *Reader) Close() error {
	if !r.in.Require(len(r.in.Rest) == 0) {
		return ErrDamaged
	}
	return nil
}

// zeroNulls clears the values of the NULLs among some rows.
func zeroNulls[T int64 | float64](dst []T, nulls []bool, rows []int32) {
	if nulls == nil {
		return
	}
	for i, r := range rows {
		if nulls[r] {
			dst[i] = 0
		}
	}
}

// contiguous reports whether ascending rows have no gap.
func contiguous(rows []int32) bool {
	return len(rows) > 0 && int(rows[len(rows)-1]-rows[0]) == len(rows)-1
}
