package series

import (
	"fmt"
	"math"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A small chunk holds rows that left the head and are too few for a full chunk. It has one of two forms:
//
//	| 1 u8 | Rows |                                               one row, or up to maxPlainBytes of rows
//	| 2 u8 | length uvarint, last clustering key | chunk |
const (
	smallPlain = 1
	smallChunk = 2
)

// maxPlainBytes of rows are not worth encoding by column: they are soon merged again.
var maxPlainBytes = sizes.Vary("series.maxPlainBytes", 1<<10, 16)

// AppendSmall appends a small chunk of merged, ascending rows.
func (e *Encoder) AppendSmall(dst []byte, l *Layout, rows []row.Entry) ([]byte, error) {
	if len(rows) > 1 && RowBytes(rows) > maxPlainBytes {
		return e.Append(appendSized(append(dst, smallChunk), rows[len(rows)-1].Clustering), l, rows, false)
	}
	dst = append(dst, smallPlain)
	for _, r := range rows {
		dst = Rows(dst).Add(r.Clustering, r.Fragment)
	}
	return dst, nil
}

// RowBytes is the size of some rows' clustering keys and fragments.
func RowBytes(rows []row.Entry) (n int) {
	for i := range rows {
		n += len(rows[i].Clustering) + len(rows[i].Fragment)
	}
	return n
}

// splitSmall returns a small chunk's rows, or else its chunk and last key.
func splitSmall(stored []byte) (rows Rows, chunk, last []byte, err error) {
	if len(stored) > 1 && stored[0] == smallPlain {
		return stored[1:], nil, nil, nil
	}
	if len(stored) > 1 && stored[0] == smallChunk {
		if last, chunk, ok := cutSized(stored[1:]); ok {
			return nil, chunk, last, nil
		}
	}
	return nil, nil, nil, fmt.Errorf("%w: a small chunk that begins with %x", row.ErrCorrupt, stored[:min(len(stored), 16)])
}

// CountSmall returns the number of rows in a small chunk. c is scratch.
func CountSmall(stored []byte, c *Chunk) (n int, err error) {
	rows, chunk, _, err := splitSmall(stored)
	if chunk != nil {
		err = c.Open(chunk)
		return c.Rows, err
	}
	for ; len(rows) > 0; n++ {
		_, rows = rows.Next()
	}
	return n, err
}

// TimesOfSmall returns the least and the greatest time in a small chunk. c is scratch.
func (d *Definition) TimesOfSmall(stored []byte, c *Chunk) (first, last int64, err error) {
	rows, chunk, _, err := splitSmall(stored)
	if chunk != nil {
		err = c.Open(chunk)
		return c.MinTime, c.MaxTime, err
	}
	for first, last = math.MaxInt64, math.MinInt64; len(rows) > 0; {
		var e row.Entry
		e, rows = rows.Next()
		first, last = min(first, d.TimeAt(e.Clustering)), max(last, d.TimeAt(e.Clustering))
	}
	return first, last, err
}

// VerifySmall checks all bytes of a small chunk.
func VerifySmall(stored []byte) error {
	rows, chunk, _, err := splitSmall(stored)
	if err != nil {
		return err
	}
	if chunk == nil {
		_, err := rows.Check()
		return err
	}
	var c Chunk
	if err := c.Open(chunk); err != nil {
		return err
	}
	return c.Verify()
}

// AppendSmallRows appends the rows of a small chunk. They alias stored or arena, to which bytes are appended. c is scratch.
func AppendSmallRows(dst []row.Entry, arena, stored []byte, c *Chunk) ([]row.Entry, []byte, error) {
	rows, chunk, _, err := splitSmall(stored)
	if chunk == nil {
		return rows.AppendTo(dst), arena, err
	}
	if err := c.Open(chunk); err != nil {
		return dst, arena, err
	}
	return c.AppendRows(dst, arena, 0, c.Rows, row.NoDeletion)
}

// AppendFirst appends a key before which a chunk has no row.
func (l *Layout) AppendFirst(dst []byte, c *Chunk) []byte {
	if l.Desc {
		return l.AppendTime(dst, c.MaxTime)
	}
	return l.AppendTime(dst, c.MinTime)
}
