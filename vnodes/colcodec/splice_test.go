package colcodec

import "testing"

// Package eval tests the values of spliced columns of all classes.

func TestRisingAndFallingValuesSeldomNeedAnotherFrame(t *testing.T) {
	const rows = 1024
	for _, step := range []int64{1, -1, 1000, -1000} {
		for dropped := range int32(2) {
			values := make([]int64, rows)
			for i := range values {
				values[i] = int64(i) * step
			}
			w := NewWriter(make([]bool, rows), None)
			w.Ints(values)
			c, n, frames := NewReader(w.Bytes()).Ints(), rows, 0
			for i := range int64(rows) {
				parts := []Part{{From: dropped, To: int32(n)}, {To: 1, Fresh: true}}
				s := Splice{Parts: parts, OldRows: n, Rows: parts[0].Len() + 1, FreshNulls: []bool{false}}
				next := s.Ints(c, []int64{(rows + i) * step})
				if next.values.base != c.values.base || next.values.width != c.values.width {
					frames++
				}
				c, n = next, s.Rows
			}
			if frames > 8 || c.values.width > 12 {
				t.Errorf("step %d, dropping %d: %d frames, the last of %d bits", step, dropped, frames, c.values.width)
			}
		}
	}
}
