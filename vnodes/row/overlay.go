package row

import (
	"encoding/binary"
	"math"
	"slices"
)

// overlay appends the merge of two fragments where one does no more than write some columns of the other anew, as an UPDATE does to a row that an INSERT made: then the row is
// copied with new values in it, and no cell is decoded. False: it is not so, and dst is as it was.
//
// REQUIRES: both are canonical (Check).
func overlay(dst []byte, a, b View) ([]byte, bool) {
	x, y := a.Index(), b.Index()
	if x.n < y.n {
		a, x, y = b, y, x
	}
	if y.attrs != nil || y.deletion != NoDeletion || y.n == 0 || y.base == x.base || y.base <= x.deletion {
		return dst, false
	}
	time := zigzag(y.base - x.base)
	grows := y.n*uvarintLen(time) + len(y.bodies)
	for i, j := 0, 0; j < y.n; i, j = i+1, j+1 {
		if i = x.skipTo(i, y.Column(j)); i == 0 || i == x.n || x.Column(i) != y.Column(j) || x.attr(i)&^attrTime != 0 || x.timestamp(i) >= y.base {
			return dst, false
		}
		grows -= x.end(i) - x.end(i-1)
	}
	return x.appendOverlaid(dst, a, &y, time, len(x.bodies)+grows), true
}

// skipTo gives the first cell from i on whose column is at or above col.
func (x *Index) skipTo(i int, col ColumnID) int {
	for i < x.n && x.Column(i) < col {
		i++
	}
	return i
}

// appendOverlaid appends the row with y's values in place of its own; time is how far these are from the row's base, bodies how many bytes all have then.
func (x *Index) appendOverlaid(dst []byte, v View, y *Index, time uint64, bodies int) []byte {
	head := uvarintLen(uint64(x.n)) + headBytes(x.flags, uint64(x.n))
	flags := x.flags&^widthMask | flagAttributes | offsetWidth(bodies)
	width := flags & widthMask >> widthShift
	dst = slices.Grow(dst, 2+head+len(x.columns)+x.n<<width+x.n+bodies)
	dst = append(append(append(dst, rowVersion, flags), v[2:2+head]...), x.columns...)
	ends := len(dst)
	attrs := ends + x.n<<width
	start := attrs + x.n
	dst = dst[:start]
	for i, j := 0, 0; i < x.n; i++ {
		attr, body := x.attr(i), x.bodies[x.end(i-1):x.end(i)]
		if j < y.n && x.Column(i) == y.Column(j) {
			dst = binary.AppendUvarint(dst, time)
			attr, body = attrTime, y.bodies[y.end(j-1):y.end(j)]
			j++
		}
		dst[attrs+i] = attr
		dst = append(dst, body...)
		putEnd(dst[ends:], width, i, len(dst)-start)
	}
	return dst
}

// AppendWith appends the row with one more live cell, which has its MaxTimestamp. It is Merge without decoding a cell.
// REQUIRES: the row has cells, and all their columns are below the new one's.
func (v View) AppendWith(dst []byte, column ColumnID, value []byte) []byte {
	var x Index
	x.Reset(v)
	var attr byte
	time := make([]byte, 0, binary.MaxVarintLen64)
	if newest := x.MaxTimestamp(); newest != x.base {
		attr, time = attrTime, binary.AppendUvarint(time, zigzag(newest-x.base))
	}
	bodies := len(x.bodies) + len(time) + len(value)
	flags := x.flags&^widthMask | offsetWidth(bodies)
	if column > math.MaxUint8 {
		flags |= flagWide
	}
	head := 2 + uvarintLen(uint64(x.n))
	dst = binary.AppendUvarint(append(dst, rowVersion, flags), uint64(x.n+1))
	dst = append(dst, v[head:head+headBytes(x.flags, uint64(x.n))]...)
	for i := range x.n + 1 {
		c := column
		if i < x.n {
			c = x.Column(i)
		}
		if dst = append(dst, byte(c)); flags&flagWide != 0 {
			dst = append(dst, byte(c>>8))
		}
	}
	ends, width := len(dst), flags&widthMask>>widthShift
	dst = append(dst, make([]byte, (x.n+1)<<width)...)
	for i := range x.n {
		putEnd(dst[ends:], width, i, x.end(i))
	}
	putEnd(dst[ends:], width, x.n, bodies)
	if x.attrs != nil { // as it is if the timestamps differ
		dst = append(append(dst, x.attrs...), attr)
	}
	return append(append(append(dst, x.bodies...), time...), value...)
}

// putEnd writes where the body of cell i ends into the table of ends.
func putEnd(ends []byte, width byte, i, end int) {
	switch width {
	case 0:
		ends[i] = byte(end)
	case 1:
		le.PutUint16(ends[2*i:], uint16(end))
	default:
		le.PutUint32(ends[4*i:], uint32(end))
	}
}
