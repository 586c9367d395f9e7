package datetime

import (
	"bytes"
	"strconv"
	"time"
)

// The functions in this file write PostgreSQL's default styles: DateStyle ISO and IntervalStyle postgres.

// AppendDate appends 2024-01-31.
func AppendDate(dst []byte, date int64) []byte {
	if !IsFiniteDate(date) {
		return appendInfinity(dst, date)
	}
	c := CivilOfDate(date)
	return c.appendEra(c.appendDay(dst))
}

// AppendTimestamp appends 2024-01-31 10:20:30.5.
func AppendTimestamp(dst []byte, wall int64) []byte {
	if !IsFinite(wall) {
		return appendInfinity(dst, wall)
	}
	c := CivilOf(wall)
	return c.appendEra(AppendClock(append(c.appendDay(dst), ' '), c.Clock))
}

// AppendInstant appends 2024-01-31 11:20:30.5+01.
func AppendInstant(dst []byte, instant int64, zone *time.Location) []byte {
	if !IsFinite(instant) {
		return appendInfinity(dst, instant)
	}
	offset := offsetAt(instant, zone)
	c := CivilOf(instant + offset)
	dst = AppendClock(append(c.appendDay(dst), ' '), c.Clock)
	return c.appendEra(appendOffset(dst, offset/Second))
}

// AppendClock appends the magnitude of some microseconds as 10:20:30.5.
func AppendClock(dst []byte, clock int64) []byte {
	dst = append(appendPadded(dst, abs(clock/Hour), 2), ':')
	dst = append(appendPadded(dst, abs(clock%Hour/Minute), 2), ':')
	dst = appendPadded(dst, abs(clock%Minute/Second), 2)
	if fraction := abs(clock % Second); fraction != 0 {
		dst = bytes.TrimRight(appendPadded(append(dst, '.'), fraction, 6), "0")
	}
	return dst
}

// Append appends 1 year 2 mons -3 days +04:05:06.
func (v Interval) Append(dst []byte) []byte {
	start, afterNegative := len(dst), false
	begin := func(n int64) {
		if len(dst) > start {
			dst = append(dst, ' ')
		}
		if afterNegative && n > 0 {
			dst = append(dst, '+')
		}
		afterNegative = n < 0
	}
	names := [...]string{" year", " mon", " day"}
	for i, n := range [...]int64{v.Months / 12, v.Months % 12, v.Days} {
		if n == 0 {
			continue
		}
		begin(n)
		dst = append(strconv.AppendInt(dst, n, 10), names[i]...)
		if n != 1 {
			dst = append(dst, 's')
		}
	}
	if v.Micros == 0 && len(dst) > start {
		return dst
	}
	if begin(v.Micros); v.Micros < 0 {
		dst = append(dst, '-')
	}
	return AppendClock(dst, v.Micros)
}

func appendInfinity(dst []byte, sign int64) []byte {
	if sign < 0 {
		dst = append(dst, '-')
	}
	return append(dst, "infinity"...)
}

func (c Civil) appendDay(dst []byte) []byte {
	dst = append(appendPadded(dst, abs(signedYear(c.Year)), 4), '-')
	dst = append(appendPadded(dst, c.Month, 2), '-')
	return appendPadded(dst, c.Day, 2)
}

func (c Civil) appendEra(dst []byte) []byte {
	if c.Year <= 0 {
		return append(dst, " BC"...)
	}
	return dst
}

// appendOffset appends +01, +05:30 or +00:53:28.
func appendOffset(dst []byte, seconds int64) []byte {
	dst = appendPadded(append(dst, signOf(seconds)), abs(seconds)/3600, 2)
	if seconds%3600 != 0 {
		dst = appendPadded(append(dst, ':'), abs(seconds)/60%60, 2)
	}
	if seconds%60 != 0 {
		dst = appendPadded(append(dst, ':'), abs(seconds)%60, 2)
	}
	return dst
}

func signOf(n int64) byte {
	if n < 0 {
		return '-'
	}
	return '+'
}

// appendPadded appends a number with at least so many digits, and a minus before them if it is negative.
func appendPadded(dst []byte, n int64, digits int) []byte {
	if n < 0 {
		dst, n = append(dst, '-'), -n
	}
	for rest := n / 10; digits > 1; digits, rest = digits-1, rest/10 {
		if rest == 0 {
			dst = append(dst, '0')
		}
	}
	return strconv.AppendInt(dst, n, 10)
}
