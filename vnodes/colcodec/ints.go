package colcodec

import (
	"encoding/binary"
	"math"
	"slices"
)

// Ints writes a section of integers. bits.go has the diagram of a packed list.
//
//	| intsPacked u8 | packed values |
//	| intsDeltas u8 | first value varint | packed differences, one fewer than the rows |
//
// Differences are chosen only if they take at most half of the bits, because a reader has to add them up first.
func (w *Writer) Ints(values []int64) {
	w.checkRows(len(values))
	if w.nulls != nil {
		filled := intLists.take(len(values))
		defer intLists.release(filled)
		copy(*filled, values)
		values = *filled
		fillGaps(values, w.nulls)
	}
	w.out = appendInts(w.out, values)
}

// fillGaps repeats a neighbour in place of each missing value, so that the frame stays narrow.
func fillGaps(values []int64, missing []bool) {
	last := int64(0)
	if first := slices.Index(missing, false); first >= 0 {
		last = values[first]
	}
	for i := range values {
		if !missing[i] {
			last = values[i]
		}
		values[i] = last
	}
}

func appendInts(dst []byte, values []int64) []byte {
	frame := frameOf(values)
	var sample [63]int64
	if frame.width > 0 && 2*frameOf(differences(sample[:], values)).width <= frame.width {
		room := intLists.take(len(values))
		defer intLists.release(room)
		deltas := differences(*room, values)
		if narrow := frameOf(deltas); 2*narrow.width <= frame.width {
			return narrow.append(binary.AppendVarint(append(dst, intsDeltas), values[0]), deltas)
		}
	}
	return frame.append(append(dst, intsPacked), values)
}

// differences returns as many of the first differences as there is room for.
func differences(room, values []int64) []int64 {
	deltas := room[:min(len(room), len(values)-1)]
	for i := range deltas {
		deltas[i] = values[i+1] - values[i]
	}
	return deltas
}

// Ints is a section of integers.
type Ints struct {
	values packed
	nulls  []bool

	least, most int64 // After a splice, the frame may be wider than these.
}

// Ints opens the next section.
func (r *Reader) Ints() *Ints {
	p := r.ints()
	if r.Nulls != nil && !slices.Contains(r.Nulls, false) {
		return &Ints{p, r.Nulls, math.MaxInt64, math.MinInt64}
	}
	return &Ints{p, r.Nulls, p.base, p.base + int64(p.largest*p.step)}
}

func (r *Reader) ints() packed {
	encoding := r.in.Byte()
	if encoding == intsPacked {
		return r.packed(r.Rows)
	}
	if !r.in.Require(encoding == intsDeltas && r.Rows > 0) {
		return packed{}
	}
	sum := r.in.Varint()
	deltas := r.packed(r.Rows - 1)
	if r.in.Damaged {
		return packed{}
	}
	room := intLists.take(r.Rows)
	defer intLists.release(room)
	values := *room
	values[0] = 0
	read(&deltas, values[1:], 0)
	for i, delta := range values {
		sum += delta
		values[i] = sum
	}
	return frameOf(values).holding(values)
}

// Pick sets dst[i] to the value of rows[i]. The rows ascend.
func (c *Ints) Pick(dst []int64, rows []int32) {
	pick(&c.values, dst, rows)
	zeroNulls(dst, c.nulls, rows)
}

// Bounds returns the least and the greatest value. If there are only NULLs, the least is above the greatest.
func (c *Ints) Bounds() (least, most int64) { return c.least, c.most }

// Between keeps, in place, the rows whose values are from low to high and not NULL. It decodes no value.
func (c *Ints) Between(rows []int32, low, high int64) []int32 {
	p := &c.values
	if low > high || high < p.base {
		return rows[:0]
	}
	first, last := uint64(0), uint64(high-p.base)/p.step
	if low > p.base {
		first = (uint64(low-p.base)-1)/p.step + 1
	}
	if first > last || first > p.largest {
		return rows[:0]
	}
	if low > c.least || high < c.most {
		codes, width, mask, span, n := p.codes, p.width, p.mask(), last-first, 0
		for _, r := range rows {
			rows[n] = r
			passes := 0
			if load(codes, uint(r)*width)&mask-first <= span {
				passes = 1
			}
			n += passes
		}
		rows = rows[:n]
	}
	if c.nulls != nil {
		rows = slices.DeleteFunc(rows, func(r int32) bool { return c.nulls[r] })
	}
	return rows
}

// Bytes is the memory that the section holds, without the NULLs.
func (c *Ints) Bytes() int { return len(c.values.codes) }
