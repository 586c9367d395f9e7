package datetime

import (
	"bytes"
	"strconv"
)

// AppendISO appends P1Y2M-3DT4H5M6.5S, as PostgreSQL's IntervalStyle iso_8601 does.
func (v Interval) AppendISO(dst []byte) []byte {
	if v == (Interval{}) {
		return append(dst, "PT0S"...)
	}
	field := func(n int64, unit byte) {
		if n != 0 {
			dst = append(strconv.AppendInt(dst, n, 10), unit)
		}
	}
	dst = append(dst, 'P')
	field(v.Months/12, 'Y')
	field(v.Months%12, 'M')
	field(v.Days, 'D')
	if v.Micros != 0 {
		dst = append(dst, 'T')
	}
	field(v.Micros/Hour, 'H')
	field(v.Micros%Hour/Minute, 'M')
	micros := v.Micros % Minute
	if micros%Second == 0 {
		field(micros/Second, 'S')
		return dst
	}
	if micros < 0 {
		dst = append(dst, '-')
	}
	dst = append(strconv.AppendInt(dst, abs(micros/Second), 10), '.')
	return append(bytes.TrimRight(appendPadded(dst, abs(micros%Second), 6), "0"), 'S')
}
