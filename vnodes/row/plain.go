package row

import "encoding/binary"

// A plain row is what one INSERT without NULLs and TTL writes: it has no deletion, and all its cells are live, never
// expire, have no path and share one timestamp.

// CutPlain returns the bytes of a plain row before and after its timestamp. It reports false for any other row.
func (v View) CutPlain() (before []byte, timestamp int64, after []byte, ok bool) {
	if len(v) < 3 || v[1]&(flagDeletion|flagExpiry|flagAttributes) != 0 {
		return nil, 0, nil, false
	}
	n, size := uvarint(v[2:])
	at := 2 + size
	if n == 0 || len(v) < at+8 {
		return nil, 0, nil, false
	}
	return v[:at], int64(le.Uint64(v[at:])), v[at+8:], true
}

// PlainValue returns the value of cell i. REQUIRES: the row is plain.
func (x *Index) PlainValue(i int) []byte {
	end := x.end(i)
	return x.bodies[x.end(i-1):end:end]
}

// AppendPlain writes a plain row, as Builder would. The columns ascend, and there is at least one. The value of
// columns[i] ends at ends[i] in values.
func AppendPlain(dst []byte, timestamp int64, columns []ColumnID, ends []int, values []byte) []byte {
	flags := offsetWidth(len(values))
	if columns[len(columns)-1] > 255 {
		flags |= flagWide
	}
	dst = binary.AppendUvarint(append(dst, rowVersion, flags), uint64(len(columns)))
	dst = le.AppendUint64(dst, uint64(timestamp))
	for _, c := range columns {
		if dst = append(dst, byte(c)); flags&flagWide != 0 {
			dst = append(dst, byte(c>>8))
		}
	}
	for _, end := range ends {
		switch flags & widthMask >> widthShift {
		case 0:
			dst = append(dst, byte(end))
		case 1:
			dst = le.AppendUint16(dst, uint16(end))
		default:
			dst = le.AppendUint32(dst, uint32(end))
		}
	}
	return append(dst, values...)
}

// WithTimestamp returns a copy of a row whose cells have another timestamp. It returns nil unless they are all values or
// their tombstones, with one timestamp, and the row has no deletion.
func (v View) WithTimestamp(timestamp int64) View {
	at := v.soleTimestamp()
	if at == 0 {
		return nil
	}
	out := append(View(nil), v...)
	le.PutUint64(out[at:], uint64(timestamp))
	return out
}

// SetTimestamp is WithTimestamp in place. It reports false where that returns nil.
func (v View) SetTimestamp(timestamp int64) bool {
	at := v.soleTimestamp()
	if at != 0 {
		le.PutUint64(v[at:], uint64(timestamp))
	}
	return at != 0
}

// soleTimestamp returns the offset of the timestamp that WithTimestamp replaces, or 0.
func (v View) soleTimestamp() int {
	var x Index
	if !x.read(v) || x.n == 0 || x.deletion != NoDeletion {
		return 0
	}
	for _, attr := range x.attrs {
		if attr&attrTime != 0 || Kind(attr&attrKind) > Tombstone {
			return 0
		}
	}
	return 2 + uvarintLen(uint64(x.n))
}
