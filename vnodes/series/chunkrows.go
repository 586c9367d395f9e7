package series

import (
	"bytes"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
)

// plainRow is the memory in which a row is put together.
type plainRow struct {
	columns []row.ColumnID
	ends    []int
	values  []byte
}

// decodeRows decodes all of a chunk but its rollups.
func (c *Chunk) decodeRows() error {
	if c.has&partRows != 0 {
		return nil
	}
	if _, err := c.Times(); err != nil {
		return err
	}
	var suffixes colcodec.Cursor
	if c.manySuffixes {
		suffixes.Rest = c.suffixes
		c.tails = resized(c.tails, c.Rows)
		readTexts(&suffixes, c.tails)
	}
	if finish(&suffixes) != nil || c.decodeWrites() != nil || c.decodeIrregular() != nil || c.list(lastColumn) != nil {
		return errChunk
	}
	for i := range c.columns {
		if err := c.columns[i].decode(c.Rows); err != nil {
			return err
		}
	}
	c.has |= partRows
	return nil
}

func (c *Chunk) decodeWrites() error {
	in := colcodec.Cursor{Rest: c.writes}
	if len(c.writes) > 0 {
		c.written = resized(c.written, c.Rows)
		in.Ints(c.written)
	}
	return finish(&in)
}

func (c *Chunk) decodeIrregular() error {
	in := colcodec.Cursor{Rest: c.irregular}
	if c.Irregular == 0 {
		return finish(&in)
	}
	numbers, fragments := make([]int64, c.Irregular), make([]string, c.Irregular)
	in.Ints(numbers)
	readTexts(&in, fragments)
	c.odd, c.isOdd = resized(c.odd, c.Rows), resized(c.isOdd, c.Rows)
	clear(c.isOdd)
	for i, n := range numbers {
		if in.Require(n >= 0 && n < int64(c.Rows)) {
			c.odd[n], c.isOdd[n] = fragments[i], true
		}
	}
	return finish(&in)
}

// AppendRows appends the rows [from, to) in their stored order, with their write times raised to floor (see Raise).
// Their bytes are appended to arena, and stay valid after the next Open.
func (c *Chunk) AppendRows(rows []row.Entry, arena []byte, from, to int, floor int64) ([]row.Entry, []byte, error) {
	if err := c.decodeRows(); err != nil {
		return rows, arena, err
	}
	stored := 0
	for i := from; i < to; i++ {
		start := len(arena)
		if arena = c.order.appendWord(arena, c.words[i]); c.manySuffixes {
			arena = append(arena, c.tails[i]...)
		} else {
			arena = append(arena, c.suffixes...)
		}
		middle := len(arena)
		if c.Irregular > 0 && c.isOdd[i] {
			fragment := row.View(c.odd[i])
			if err := fragment.Check(); err != nil {
				return rows, arena, err
			}
			arena, stored = Raise(arena, fragment, floor), stored+len(fragment)
		} else {
			var ok bool
			if arena, ok = c.appendPlain(arena, i, floor); !ok {
				return rows, arena, errChunk
			}
			stored += len(arena) - middle
		}
		if stored += middle - start; stored > c.RowBytes {
			return rows, arena, errChunk
		}
		end := len(arena)
		rows = append(rows, row.Entry{Clustering: arena[start:middle:middle], Fragment: arena[middle:end:end]})
	}
	return rows, arena, nil
}

// appendPlain reports false if the bytes would not be a row.
func (c *Chunk) appendPlain(dst []byte, i int, floor int64) ([]byte, bool) {
	columns, ends, values := c.row.columns[:0], c.row.ends[:0], c.row.values[:0]
	for k := range c.columns {
		s := &c.columns[k]
		switch {
		case s.Nulls != nil && s.Nulls[i]:
			continue
		case s.Form == Bytes:
			values = append(values, s.Texts[i]...)
		case s.Form != Empty:
			values = s.Form.AppendValue(values, s.Words[i])
		}
		columns, ends = append(columns, s.id), append(ends, len(values))
	}
	c.row = plainRow{columns, ends, values}
	return c.appendTaken(dst, i, floor)
}

// appendTaken appends the values in c.row with the write time of row i.
func (c *Chunk) appendTaken(dst []byte, i int, floor int64) ([]byte, bool) {
	written := c.MinWrite
	if len(c.writes) > 0 {
		written += c.written[i]
	}
	if len(c.row.columns) == 0 || written == row.NoDeletion {
		return dst, false
	}
	return row.AppendPlain(dst, max(written, floor), c.row.columns, c.row.ends, c.row.values), true
}

// Verify decodes all rows, and computes from them everything else that the chunk stores: its bounds, the sums of the
// hashes, and the rollups. It finds the faults of an encoder, which a checksum doesn't.
func (c *Chunk) Verify() error {
	rows, _, err := c.AppendRows(nil, nil, 0, c.Rows, row.NoDeletion)
	if err != nil {
		return err
	}
	var e Encoder
	if err := e.gather(&Layout{}, c.order, rows); err != nil {
		return fmt.Errorf("%w: %w", errChunk, err)
	}
	for i := 1; i < len(rows); i++ {
		if bytes.Compare(rows[i-1].Clustering, rows[i].Clustering) >= 0 {
			return fmt.Errorf("%w has rows out of order", errChunk)
		}
	}
	if e.bounds != (bounds{c.MinTime, c.MaxTime, c.MinWrite, c.MaxWrite, c.RowBytes}) || len(e.numbers) != c.Irregular {
		return fmt.Errorf("%w has wrong bounds", errChunk)
	}
	if !c.summarised {
		return nil
	}
	if bare, timed := sumsOf(rows); bare != c.bareSum || timed != c.timedSum {
		return fmt.Errorf("%w has wrong sums of row hashes", errChunk)
	}
	return c.verifyRollups()
}

func sumsOf(rows []row.Entry) (bare, timed uint64) {
	for i := range rows {
		content, factor := hashRow(rows[i].Clustering, rows[i].Fragment)
		bare, timed = bare+content, timed+content*factor
	}
	return bare, timed
}
