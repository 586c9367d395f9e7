package series

import (
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// This file reads parts of a chunk: some of its columns, or the row at one of its ends.

// AppendOnly appends a copy of the chunk that has only the row markers and some columns, which ascend. The copy has the
// same rows, times and rollups, but its sums of hashes are still those of all columns, so it must not be stored or
// compared. AppendOnly reports false and appends nothing unless all rows are plain and have a marker.
func (c *Chunk) AppendOnly(dst []byte, ids []row.ColumnID) (_ []byte, ok bool, err error) {
	marker, err := c.find(row.Marker)
	if marker == nil || c.Irregular > 0 {
		return dst, false, err
	}
	if _, missing, _, _ := marker.head(c.Rows); missing > 0 {
		return dst, false, nil
	}
	if len(ids) > 0 {
		if err := c.list(ids[len(ids)-1]); err != nil {
			return dst, false, err
		}
	}
	dst = append(dst, c.front...)
	for i := range c.columns {
		s := &c.columns[i]
		if _, wanted := slices.BinarySearch(ids, s.id); wanted || s.id == row.Marker {
			dst = append(binary.AppendUvarint(dst, uint64(s.id)), byte(s.Form))
			dst = append(binary.AppendUvarint(dst, uint64(len(s.bytes))), s.bytes...)
		}
	}
	return dst, true, nil
}

// AppendRow is AppendRows for row i alone. The first and the last row come from the rollups if those have all their
// values, so that no column is decoded.
func (c *Chunk) AppendRow(rows []row.Entry, arena []byte, i int, floor int64) ([]row.Entry, []byte, error) {
	if i != 0 && i != c.Rows-1 || c.has&partRows != 0 || c.manySuffixes || c.order.timeuuid || !c.takeEnd(i == 0) {
		return c.AppendRows(rows, arena, i, i+1, floor)
	}
	if err := c.decodeWrites(); err != nil {
		return rows, arena, err
	}
	tick, start := c.MaxTime, len(arena)
	if (i == 0) != c.order.desc {
		tick = c.MinTime
	}
	arena = append(c.order.appendWord(arena, tick), c.suffixes...)
	middle := len(arena)
	arena, ok := c.appendTaken(arena, i, floor)
	if !ok {
		return rows, arena, errChunk
	}
	end := len(arena)
	return append(rows, row.Entry{Clustering: arena[start:middle:middle], Fragment: arena[middle:end:end]}), arena, nil
}

// takeEnd puts the values of the first or the last row into c.row. It reports false if the rollups don't have them
// all, or are damaged.
func (c *Chunk) takeEnd(first bool) bool {
	steps, _ := c.Steps()
	if steps == nil || c.list(lastColumn) != nil {
		return false
	}
	r := &c.row
	r.columns, r.ends, r.values = r.columns[:0], r.ends[:0], r.values[:0]
	for k := range c.columns {
		s := &c.columns[k]
		in, missing, _, _ := s.head(c.Rows)
		if missing > 0 || in.Damaged {
			return false
		}
		if s.Form != Empty {
			rollups, _ := c.Rollups(s.id)
			if rollups == nil {
				return false
			}
			word := rollups.Last[len(steps.Ends)-1]
			if first {
				word = rollups.First[0]
			}
			r.values = s.Form.AppendValue(r.values, word)
		}
		r.columns, r.ends = append(r.columns, s.id), append(r.ends, len(r.values))
	}
	return true
}
